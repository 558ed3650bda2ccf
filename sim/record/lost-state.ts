/**
 * Counts how often users return to a kernel that was stopped without saving its variables, and the
 * cost of recomputing them. The recomputation is not simulated.
 */
export class LostStateCounter {
  losses = 0;
  /** GPU time needed to recompute the lost variables, in thousandths of a GPU times ms */
  rerunGpuMs = 0;
  readonly #longestMs: number;
  /**
   * for each session: the GPU time, in thousandths of a GPU times ms, to recompute its kernel's
   * variables
   */
  readonly #work = new Map<number, number>();
  readonly #stopped = new Set<number>();

  /**
   * @param longestMs run time above which a cell is assumed to have saved its result to a file, so
   * that the cell need not run again
   */
  constructor(longestMs: number) {
    this.#longestMs = longestMs;
  }

  completed(session: number, durationMs: number, gpuMillis: number): void {
    const again = durationMs <= this.#longestMs ? durationMs * gpuMillis : 0;
    this.#work.set(session, (this.#work.get(session) ?? 0) + again);
  }

  stopped(session: number): void {
    if (this.#work.has(session)) this.#stopped.add(session);
  }

  /**
   * Counts a loss if a cell is submitted to a stopped kernel. Variables that the user never comes
   * back for do not count as lost.
   */
  submitted(session: number): void {
    if (!this.#stopped.delete(session)) return;
    this.losses++;
    this.rerunGpuMs += this.#work.get(session)!;
    this.#work.delete(session);
  }
}
