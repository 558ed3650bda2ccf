/** The longest time that a stopping agent spends saving variables, after any handover. */
export const MAX_LAST_SAVE_MS = 150_000;

/**
 * The longest time that an agent needs after any handover to save variables and end its kernels.
 * Docker, systemd and Kubernetes must wait this long before they kill the agent or its kernels.
 */
export const MAX_STOP_MS = MAX_LAST_SAVE_MS + 30_000;
