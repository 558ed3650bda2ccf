import { resolveRecordedConfig } from '../../core/config/config.ts';
import type { Config } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { type MemoryTotals, memoryTotals } from '../../core/gpus/usage.ts';
import { HistoryReader, timeOfLine } from '../../core/record/history/reader.ts';
import { recordedGpuUsage } from '../../core/record/history/recorded-usage.ts';
import { pastSessionsOf } from '../../core/record/history/run-record.ts';
import { JOURNAL_VERSION, type JournalLine, type JournalStart } from '../../core/record/journal.ts';
import { lacksGpuMemory, measuredGpuMemoryOf } from '../../sim/recorded/gpu-memory.ts';
import { ActivityCollector } from './activity-from-history.ts';
import type { HistorySegment } from './chart-series.ts';
import { ClusterViewBuilder, openCellRow } from './cluster-view.ts';
import { GpuTimeSampler } from './gpu-time-samples.ts';
import type { DashboardView } from './view-types.ts';

/** One journal part, as far as the dashboard has read its lines. */
export class LoadedJournalPart {
  /** ms since the epoch at which the part's clock is 0 */
  readonly epochMs: number;
  /** name of the policy, or path of its file */
  readonly policy: string;
  readonly config: Config;
  readonly #history = new HistoryReader();
  readonly #activity = new ActivityCollector(this.#history);
  /** undefined until the part's `history` line */
  #samples: GpuTimeSampler | undefined;
  #hostsUp = 0;
  #mostHosts = 0;
  /** the rows of timeline.csv, for a run that has kept no single cells */
  readonly #needed: { at: number; oracleGpus: number }[] = [];

  /** @throws NbosError format-version */
  constructor({ v, epochMs, policy, config }: JournalStart) {
    if (v > JOURNAL_VERSION)
      throw new NbosError(
        'format-version',
        'this page is older than the gateway',
        'Reload the page.',
      );
    this.epochMs = epochMs;
    this.policy = policy;
    this.config = resolveRecordedConfig(config);
  }

  /** The time of the latest line, in ms since `epochMs`. */
  get at(): number {
    return this.#history.at;
  }

  /** @throws NbosError journal-invalid */
  take(line: JournalLine): void {
    const history = this.#history;
    const at = timeOfLine(line);
    if (at !== undefined) this.#samples?.before(at);
    const { counts } = history.totals;
    if (line.t === 'totals' && counts)
      this.#needed.push({ at: line.at, oracleGpus: counts.oracleGpus });
    const update = history.take(line);
    if (update !== undefined) this.#activity.take(update);
    if (line.t === 'history') {
      this.#samples ??= new GpuTimeSampler(line.at, {
        gpuTimeAt: (time) => history.gpuTimeAt(time),
        memory: () => this.#memory(),
      });
      this.#hostsUp = [...history.hosts.values()].filter(isUp).length;
    } else if (update?.kind === 'host')
      this.#hostsUp += Number(isUp(update.after)) - Number(isUp(update.before));
    this.#mostHosts = Math.max(this.#mostHosts, this.#hostsUp, counts ? counts.hosts : 0);
  }

  #memory(): MemoryTotals | undefined {
    const history = this.#history;
    return history.source?.tracksMemory
      ? memoryTotals(recordedGpuUsage(history, history.at))
      : undefined;
  }

  /** The cluster at the time `at`, in ms since `epochMs`, which must not precede the latest line. */
  view(at: number, isPast: boolean): DashboardView {
    return new ClusterViewBuilder(this.#history, this.epochMs, at).view(
      isPast,
      this.#activity.recent(),
    );
  }

  /** The data for the chart, the lists of cells and the what-if, up to the time `until`. */
  stretch(until = this.at): HistorySegment {
    const history = this.#history;
    const samples = this.#samples;
    const hosts = [...history.hosts.values()];
    return {
      epochMs: this.epochMs,
      isSimulated: history.source?.isSimulated,
      cells: history.ended,
      active: history.allOpenCells().map((cell) => openCellRow(history, cell, until)),
      hostNames: history.hostNames,
      hostSizes: hosts.map(({ sizesMb }) => ({
        gpus: sizesMb.length,
        gpuSizesMb: sizesMb.filter((mb) => mb > 0),
      })),
      sharedMemory: measuredGpuMemoryOf(history, this.config),
      lacksMemory: lacksGpuMemory(history, this.config),
      mostHosts: this.#mostHosts,
      sessions: pastSessionsOf(history),
      samples: samples === undefined ? [] : [...samples.list, samples.upTo(until)],
      needed: history.source?.unrecorded?.includes('notebooks') ? this.#needed : [],
    };
  }
}

function isUp(host: { readonly upAt: number; readonly endAt: number } | undefined): boolean {
  return host !== undefined && host.upAt !== -1 && host.endAt === -1;
}
