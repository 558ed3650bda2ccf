/** Aborted by the first Ctrl-C or SIGTERM. Long operations listen to it, clean up and stop. */
export const interruptController = new AbortController();
