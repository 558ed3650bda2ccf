/** How long a stopping agent saves variables, after any handover. */
export const MAX_LAST_SAVE_MS = 150_000;

/**
 * How long an agent may need to stop, after any handover: it saves variables, and ends its kernels.
 * Docker, systemd and Kubernetes must wait so long before they kill the agent or its kernels.
 */
export const MAX_STOP_MS = MAX_LAST_SAVE_MS + 30_000;
