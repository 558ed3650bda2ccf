/** The longest time that a stopping agent spends saving variables, after any handover. */
export const MAX_LAST_SAVE_MS = 150_000;

/**
 * The longest time that an agent needs after any handover to save variables and end its kernels.
 * The agent then exits by itself, so whatever stops it needs no limit of its own.
 */
export const MAX_STOP_MS = MAX_LAST_SAVE_MS + 30_000;
