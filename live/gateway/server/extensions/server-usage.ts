/** The server ends this long after its last use. A page that is reloaded finds it running. */
const UNUSED_MS = 60_000;
/** A launched program counts as in use for this long after its last request or computation. */
const PROGRAM_IN_USE_MS = 300_000;
/** An unused program stays this long, like a terminal's prompt, because it may hold unsaved work. */
const PROGRAM_KEPT_MS = 86_400_000;

/**
 * What a connection to an extension server is for: a `request` or `socket` of an extension in
 * JupyterLab, or a `page` of the server's own, such as RStudio or nbgrader's formgrader.
 */
export type ServerUse = 'request' | 'socket' | 'page';

export interface ServerSurroundings {
  /** the user has JupyterLab open */
  hasLabPage: boolean;
  hasKernels: boolean;
  isDraining: boolean;
}

/** Tracks what uses an extension server, and decides when the server ends. */
export class ServerUsage {
  /** the names of the running programs of jupyter-server-proxy */
  programs: readonly string[] = [];
  readonly #now: () => number;
  readonly #open: Record<ServerUse, number> = { request: 0, socket: 0, page: 0 };
  #usedAt: number;
  #programUsedAt: number;

  constructor(now: () => number = Date.now) {
    this.#now = now;
    this.#usedAt = this.#programUsedAt = now();
  }

  async during<Result>(use: ServerUse, work: () => Promise<Result>): Promise<Result> {
    this.#open[use]++;
    try {
      return await work();
    } finally {
      this.#open[use]--;
      this.#usedAt = this.#now();
      if (use === 'page') this.#programUsedAt = this.#now();
    }
  }

  programsReported({ names, isBusy }: { names: string[]; isBusy: boolean }): void {
    this.programs = names;
    if (isBusy) this.#programUsedAt = this.#now();
  }

  /** Whether ending the server now would cut off a request, a program or a kernel. */
  hasWork(hasKernels: boolean): boolean {
    const isProgramUsed = this.#hasProgramUsedWithin(PROGRAM_IN_USE_MS);
    return hasKernels || this.#open.request + this.#open.page > 0 || isProgramUsed;
  }

  /** Call regularly. Returns true once the server should end. */
  check({ hasLabPage, hasKernels, isDraining }: ServerSurroundings): boolean {
    const hasWork = this.hasWork(hasKernels);
    if (hasLabPage || hasWork || this.#open.socket > 0) this.#usedAt = this.#now();
    if (isDraining) return !hasWork;
    return this.#now() - this.#usedAt > UNUSED_MS && !this.#hasProgramUsedWithin(PROGRAM_KEPT_MS);
  }

  #hasProgramUsedWithin(ms: number): boolean {
    return this.programs.length > 0 && this.#now() - this.#programUsedAt < ms;
  }
}
