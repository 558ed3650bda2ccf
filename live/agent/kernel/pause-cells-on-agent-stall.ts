import { PeriodicTimer } from '../../../util/async/periodic.ts';
import type { StartedProcess } from './launcher.ts';
import type { RuntimeOptions, WatchedProcess } from './runtime.ts';

/** How long a process stays paused after a stall, for the agent to learn if its cell was aborted. */
const CATCH_UP_MS = 3_000;

/** Keeps one process under the host's watchdog while it runs cells, and resumes it after a stall. */
export class StallGuard implements WatchedProcess {
  readonly #process: StartedProcess;
  readonly #options: RuntimeOptions;
  readonly #mustStayPaused: () => boolean;
  #isArmed = false;
  #pauseMs: number;
  /** Renews the watchdog's order for a cell that must pause sooner than after `orphanMs`. */
  #renewal: PeriodicTimer | undefined;
  #resumption: NodeJS.Timeout | undefined;

  constructor(process: StartedProcess, options: RuntimeOptions, mustStayPaused: () => boolean) {
    this.#process = process;
    this.#options = options;
    this.#pauseMs = options.orphanMs;
    this.#mustStayPaused = mustStayPaused;
  }

  get address(): WatchedProcess['address'] {
    return this.#process.address;
  }

  cellBegins(maxStallMs = Number.POSITIVE_INFINITY): void {
    const { orphanMs } = this.#options;
    const pauseMs = Math.min(orphanMs, maxStallMs);
    if (this.#isArmed && pauseMs === this.#pauseMs) return;
    this.#pauseMs = pauseMs;
    this.#renewal?.stop();
    if (pauseMs < orphanMs)
      this.#renewal = new PeriodicTimer(pauseMs / 3, () => this.heartbeat(true)).unref();
    this.heartbeat(true);
  }

  /** Call several times per `orphanMs`. */
  heartbeat(hasCell: boolean): void {
    const { watchdog } = this.#options;
    if (!hasCell) this.#renewal?.stop();
    if (hasCell || this.#isArmed) watchdog?.pauseAfter(this, hasCell ? this.#pauseMs : 0);
    this.#isArmed = hasCell;
  }

  onPaused(): void {
    // Pause again, because `resume` undoes only the agent's own pauses.
    this.#process.pause();
    clearTimeout(this.#resumption);
    this.#resumption = setTimeout(() => {
      if (!this.#mustStayPaused()) this.#process.resume();
    }, CATCH_UP_MS);
  }

  stop(): void {
    this.#renewal?.stop();
    clearTimeout(this.#resumption);
    this.#options.watchdog?.forget(this);
  }
}
