import { formatDuration } from '../../core/config/duration.ts';
import { existingGpuMillis, subscriptionRatio } from '../../core/state/cluster-totals.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import { gpusRoundedUpToHosts, type IdealGpuUsage } from '../../traces/inspect/ideal-gpu-usage.ts';
import type { CsvWriter } from '../../util/files/csv.ts';

/**
 * Writes timeline.csv at regular intervals. Each row shows the cluster just before the row's time.
 */
export class TimelineWriter {
  private next = 0;
  private readonly writer: CsvWriter;
  private readonly askedMs: number;
  private readonly maxRows: number;
  private intervalMs: number;
  private readonly oracle: IdealGpuUsage;
  private readonly endMs: number;
  private step = -1;

  /**
   * Rows are written up to `endMs`, even if the run ends earlier. The interval is the smallest
   * multiple of `askedMs` that needs at most `maxRows` rows.
   */
  constructor(
    writer: CsvWriter,
    askedMs: number,
    oracle: IdealGpuUsage,
    endMs: number,
    maxRows = Number.POSITIVE_INFINITY,
  ) {
    this.writer = writer;
    this.askedMs = askedMs;
    this.maxRows = maxRows;
    this.intervalMs = askedMs * (Math.floor(endMs / askedMs / maxRows) + 1);
    this.oracle = oracle;
    this.endMs = endMs;
  }

  /** Writes the rows of timeline.csv that are due at or before the time `at`. */
  before(at: number, state: SchedulerState | undefined): void {
    while (this.next <= at) {
      if (state !== undefined) this.sample(this.next, state);
      // The run may outlast the trace indefinitely. Beyond `maxRows`, double the interval after
      // each further tenth of that many rows.
      const beyond = this.writer.rows - this.maxRows;
      if (beyond > 0 && beyond % Math.ceil(this.maxRows / 10) === 0) this.intervalMs *= 2;
      this.next += this.intervalMs;
    }
  }

  /** Returns a warning if the interval between rows had to be made longer than requested. */
  warnings(): string[] {
    if (this.intervalMs === this.askedMs) return [];
    return [
      `timeline.csv has rows up to ${formatDuration(this.intervalMs)} apart instead of ` +
        `${formatDuration(this.askedMs)}, because the run needs more than timelineRows ` +
        `(${this.maxRows}); all other results are exact`,
    ];
  }

  finish(state: SchedulerState | undefined): void {
    this.before(this.endMs, state);
  }

  private oracleGpuMillis(at: number): number {
    const { timesMs, gpuMillis } = this.oracle;
    while (this.step + 1 < timesMs.length && timesMs[this.step + 1]! <= at) this.step++;
    return this.step === -1 ? 0 : gpuMillis[this.step]!;
  }

  private sample(at: number, state: SchedulerState): void {
    const { totals, config } = state;
    const oracle = this.oracleGpuMillis(at);
    const gpus = Math.max(1, state.hostTypes[0]!.gpus);
    const row = [
      at,
      totals.hosts,
      state.pending.length,
      existingGpuMillis(totals) / 1000,
      totals.allocatedGpuMillis / 1000,
      totals.boundGpuMillis / 1000,
      totals.demandedGpuMillis / 1000,
      totals.subscribedGpuMillis / 1000,
      subscriptionRatio(totals, config.replicas),
      state.scaling.limit,
      totals.sessionsOpen,
      totals.running,
      state.queue.size,
      state.placementQueue.size,
      totals.poolContainers,
      oracle / 1000,
      gpusRoundedUpToHosts(oracle, gpus) / gpus,
    ];
    this.writer.row(row);
  }
}
