import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import type {
  PlayerOrders,
  ReplayProgressReport,
  SessionTimelineRow,
} from '../../protocol/api/workload-types.ts';
import type { AdminClient } from '../admin-client.ts';
import type { WorkloadClock } from './clock.ts';
import type { ReplayProgress } from './progress.ts';

const EVERY_MS = 1_000;
/** How long progress reports may fail, as during a gateway restart, before the replay stops. */
const AWAY_MS = 60_000;
const OUTCOME_TRIES = 3;

export interface ReporterOptions {
  client: AdminClient;
  /** name of the workload */
  name: string;
  /** name of the trace */
  trace: string;
  clock: WorkloadClock;
  progress: ReplayProgress;
  /** Called when the workload must stop, with the reason. */
  onStop: (error: NbosError) => void;
}

/**
 * Reports a workload's progress to the gateway every second, and applies the speed, pause and stop
 * commands in the response.
 */
export class ProgressReporter {
  readonly #options: ReporterOptions;
  readonly #end = new AbortController();
  /** JSON of each session's timeline row as last sent to the gateway, by session id */
  readonly #sent = new Map<string, string>();
  #running: Promise<void> = Promise.resolve();

  constructor(options: ReporterOptions) {
    this.#options = options;
  }

  get name(): string {
    return this.#options.name;
  }

  /**
   * Sends the first progress report, which registers the workload's name with the gateway.
   * @throws NbosError change-refused if a workload with this name is already running
   */
  register(): Promise<PlayerOrders> {
    return this.#report({ isFirst: true });
  }

  /**
   * Applies the speed and pause state from the gateway's first response, then reports until `end`.
   */
  follow(orders: PlayerOrders): void {
    this.#obey(orders);
    this.#running = this.#repeat();
  }

  /**
   * Stops the periodic reports and sends the replay's outcome, without which the gateway shows the
   * workload as failed. It tries several times, because the gateway may have closed an idle
   * connection while this process was busy writing the reports.
   */
  async end(outcome: ReplayProgressReport['outcome']): Promise<void> {
    this.#end.abort();
    await this.#running;
    for (let tries = 0; tries < OUTCOME_TRIES; tries++) {
      const error = await this.#report({ outcome }).then(
        () => undefined,
        (error: NbosError) => error,
      );
      if (error?.code !== 'gateway-unreachable') return;
      await sleep(EVERY_MS);
    }
  }

  async #repeat(): Promise<void> {
    const { signal } = this.#end;
    for (let heard = performance.now(); !signal.aborted;) {
      await sleep(EVERY_MS, undefined, { signal }).catch(() => undefined);
      if (signal.aborted) return;
      try {
        this.#obey(await this.#report({}));
        heard = performance.now();
      } catch (error) {
        const isAway = (error as NbosError).code !== 'change-refused';
        if (isAway && performance.now() - heard < AWAY_MS) continue;
        this.#options.onStop(error as NbosError);
        return;
      }
    }
  }

  async #report(more: Partial<ReplayProgressReport>): Promise<PlayerOrders> {
    const { client, name, trace, clock, progress } = this.#options;
    const changed = progress.rows().filter(([id, row]) => this.#sent.get(id) !== text(row));
    const body: ReplayProgressReport = {
      player: `${hostname()}/${process.pid}`,
      isFirst: false,
      trace,
      speed: clock.speed,
      atMs: Math.round(clock.at()),
      played: progress.played(),
      notes: progress.notes,
      endMs: progress.endMs,
      cells: progress.cells,
      sessions: progress.sessions,
      live: progress.live(),
      simulated: progress.simulated,
      rows: Object.fromEntries(changed),
      ...more,
    };
    const path = `/nbos/workloads/${encodeURIComponent(name)}/report`;
    const orders = await client.json<PlayerOrders>(path, { method: 'POST', body });
    for (const [id, row] of changed) this.#sent.set(id, text(row));
    // The gateway has restarted, so send all rows with the next report.
    if (orders.rows < this.#sent.size) this.#sent.clear();
    for (const [id, host] of Object.entries(orders.hosts)) progress.ranOn(id, host);
    return orders;
  }

  #obey({ speed, isPaused, isStopped }: PlayerOrders): void {
    const { clock, onStop } = this.#options;
    clock.set(speed, isPaused);
    if (isStopped) onStop(new NbosError('interrupted', 'the workload was stopped'));
  }
}

function text(row: SessionTimelineRow): string {
  return JSON.stringify(row);
}
