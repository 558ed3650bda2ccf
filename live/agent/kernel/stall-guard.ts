import type { StartedProcess } from './place.ts';
import type { RuntimeOptions, Watched } from './runtime.ts';

/** How long a process stays paused after a stall, for the agent to learn if its cell was aborted. */
const CATCH_UP_MS = 3_000;

/** Keeps one process under the host's watchdog while it runs cells, and resumes it after a stall. */
export class StallGuard implements Watched {
  readonly #process: StartedProcess;
  readonly #options: RuntimeOptions;
  readonly #mustStayPaused: () => boolean;
  #isArmed = false;
  #resumption: NodeJS.Timeout | undefined;

  constructor(process: StartedProcess, options: RuntimeOptions, mustStayPaused: () => boolean) {
    this.#process = process;
    this.#options = options;
    this.#mustStayPaused = mustStayPaused;
  }

  get address(): Watched['address'] {
    return this.#process.address;
  }

  cellBegins(): void {
    if (!this.#isArmed) this.heartbeat(true);
  }

  /** Call several times per `orphanMs`. */
  heartbeat(hasCell: boolean): void {
    const { watchdog, orphanMs } = this.#options;
    if (hasCell || this.#isArmed) watchdog?.pauseAfter(this, hasCell ? orphanMs : 0);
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
    clearTimeout(this.#resumption);
    this.#options.watchdog?.forget(this);
  }
}
