/**
 * A change of the replay's speed: from the real time `realMs` (ms since the epoch) on, the
 * workload's clock ran `rate` times as fast as real time.
 */
export interface ReplaySpeedChange {
  readonly realMs: number;
  /** workload time in ms at which the rate changed */
  readonly atMs: number;
  readonly rate: number;
}

/** The longest delay that setTimeout accepts. */
const LONGEST_MS = 2 ** 31 - 1;

/**
 * A workload's time, in ms since its start. It can run faster than real time, change speed and
 * pause. Pending waits adjust to each change.
 */
export class WorkloadClock {
  /**
   * every change of the clock's rate, so that real times can later be converted to workload times
   */
  readonly changes: ReplaySpeedChange[] = [];
  #speed: number;
  #isPaused = false;
  #isStarted = false;
  /** workload time in ms at the last rate change, which happened at the real time `#since` */
  #base = 0;
  #since = performance.now();
  readonly #waiting = new Set<() => void>();

  /** The clock is stopped until `start`. */
  constructor(speed: number) {
    this.#speed = speed;
  }

  /** How many times as fast as real time the clock runs; 0 while paused or not yet started. */
  get rate(): number {
    return this.#isStarted && !this.#isPaused ? this.#speed : 0;
  }

  /**
   * The configured speed-up over real time. Unlike `rate`, it is not 0 while the clock is paused.
   */
  get speed(): number {
    return this.#speed;
  }

  start(): void {
    this.#change(() => {
      this.#isStarted = true;
    });
  }

  at(): number {
    return this.#base + (performance.now() - this.#since) * this.rate;
  }

  set(speed: number, isPaused: boolean): void {
    if (speed === this.#speed && isPaused === this.#isPaused) return;
    this.#change(() => {
      this.#speed = speed;
      this.#isPaused = isPaused;
    });
  }

  /** Waits until the clock is running and has reached `atMs`. Returns false if `signal` aborts. */
  until(atMs: number, signal: AbortSignal): Promise<boolean> {
    return new Promise((resolve) => {
      let timer: NodeJS.Timeout | undefined;
      const end = (): void => {
        clearTimeout(timer);
        this.#waiting.delete(check);
        signal.removeEventListener('abort', end);
        resolve(!signal.aborted);
      };
      const check = (): void => {
        clearTimeout(timer);
        const { rate } = this;
        const restMs = atMs - this.at();
        if (signal.aborted || (rate > 0 && restMs <= 0)) end();
        else if (rate > 0)
          timer = setTimeout(check, Math.min(LONGEST_MS, Math.ceil(restMs / rate)));
      };
      this.#waiting.add(check);
      signal.addEventListener('abort', end);
      check();
    });
  }

  #change(change: () => void): void {
    this.#base = this.at();
    this.#since = performance.now();
    change();
    if (!this.#isStarted) return;
    this.changes.push({ realMs: Date.now(), atMs: this.#base, rate: this.rate });
    for (const check of [...this.#waiting]) check();
  }
}
