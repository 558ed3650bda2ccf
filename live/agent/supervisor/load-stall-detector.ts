import type { KernelRuntime, LoadProgress } from '../kernel/runtime.ts';

/** Interval of polling a process that loads variables. A longer load is also shown to the user. */
const ASK_MS = 1_000;
/**
 * Valid module names. They are checked because user code supplies them and heartbeats carry them.
 */
const MODULE_NAME = /^[\p{L}\p{N}_.-]{1,200}$/u;

/**
 * Watches one process while it loads variables, to tell a slow load from a stalled one. The process
 * makes progress while it computes, and while it imports a module: an import may wait for a network
 * file system or a download without using the CPU.
 */
export class LoadStallDetector {
  readonly #runtime: KernelRuntime;
  readonly #stallMs: number;
  readonly #now: () => number;
  readonly #startedAt: number;
  #progressAt: number;
  #tickedAt: number;
  /**
   * When to ask the process for its loading progress next. Undefined while an answer is pending.
   */
  #askAt: number | undefined;
  #last: LoadProgress | undefined;

  constructor(runtime: KernelRuntime, stallMs: number, now: () => number) {
    this.#runtime = runtime;
    this.#stallMs = stallMs;
    this.#now = now;
    this.#startedAt = now();
    this.#progressAt = this.#startedAt;
    this.#tickedAt = this.#startedAt;
    this.#askAt = this.#nextQuestion();
  }

  get isStalled(): boolean {
    return this.#now() - this.#progressAt >= this.#stallMs;
  }

  /** Whether loading the variables has taken long enough to tell the user about it. */
  get isSlow(): boolean {
    return this.#now() - this.#startedAt >= ASK_MS;
  }

  get isImporting(): boolean {
    return this.#last?.importing !== undefined;
  }

  /** The module that the process is importing, '' for none. */
  get module(): string {
    const name = this.#last?.importing ?? '';
    return MODULE_NAME.test(name) ? name : '';
  }

  /** What the process is doing, as text for users. */
  get activity(): string {
    const { module } = this;
    return module === '' ? 'loading variables' : `loading variables (importing ${module})`;
  }

  tick(awaitsGpuMemory: boolean): void {
    // Do not blame the process for time in which the agent was stalled, and asked nothing.
    this.#progressAt += Math.max(0, this.#now() - this.#tickedAt - ASK_MS);
    this.#tickedAt = this.#now();
    // Python cannot answer while it loads an extension module, so assume the import continues.
    if (this.isImporting || awaitsGpuMemory) this.#progressAt = this.#now();
    if (this.#askAt === undefined || this.#now() < this.#askAt) return;
    this.#askAt = undefined;
    void this.#ask();
  }

  async #ask(): Promise<void> {
    // An unanswered poll counts as no progress, so `isStalled` eventually becomes true.
    const progress = await this.#runtime.progress?.().catch(() => undefined);
    this.#askAt = this.#nextQuestion();
    if (progress === undefined) return;
    if (progress.cpuMs !== this.#last?.cpuMs) this.#progressAt = this.#now();
    this.#last = progress;
  }

  #nextQuestion(): number {
    return this.#now() + Math.min(ASK_MS, this.#stallMs / 4);
  }
}
