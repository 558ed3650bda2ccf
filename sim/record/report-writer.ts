import type { Config } from '../../core/config/options.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { DEFAULT_REPORTS, type ReportName } from '../../core/record/columns.ts';
import { GpuUsageSampler } from '../../core/record/gpus-csv-rows.ts';
import type { IdealGpuUsage } from '../../traces/inspect/ideal-gpu-usage.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { RunFolder } from '../../traces/runs/run-folder.ts';
import type { CsvWriter } from '../../util/files/csv.ts';
import {
  type FinishedSimulation,
  writeHosts,
  writeSessions,
  writeSummary,
} from './end-of-run-files.ts';
import type { RecorderCsvWriters } from './recorder.ts';
import type { RunSummary } from './summary.ts';
import { TimelineWriter } from './timeline.ts';

/** The inputs of a simulation run, and where its reports are written. */
export interface OutputOptions {
  readonly trace: Trace;
  readonly policy: Policy;
  /** the full configuration; the caller must already have applied the policy's defaults */
  readonly config: Config;
  /** path of the folder for the run's reports; if omitted, no files are written */
  readonly out?: string | undefined;
  readonly reports?: readonly ReportName[] | undefined;
  /** whether to overwrite a finished run that is already in the folder `out` */
  readonly replace?: boolean;
  /** extra fields for run.json that describe how to repeat the run */
  readonly provenance?: Readonly<Record<string, unknown>>;
  /** Opens one more file in the run's folder, which is closed together with the reports. */
  readonly openExtraFile?: (folder: RunFolder) => { close(): void };
}

/** Writes one run's reports to its output folder. Does nothing if the option `out` is not set. */
export class SimulationReportWriter {
  private readonly options: OutputOptions;
  /** the configuration that is simulated, whose hosts may be larger than those of `options` */
  private config: Config;
  private readonly wanted: ReadonlySet<ReportName>;
  private readonly folder: RunFolder | undefined;
  private streams: { close(): void }[] = [];

  /** @throws NbosError file-exists, file-unwritable */
  constructor(options: OutputOptions) {
    this.options = options;
    this.config = options.config;
    this.wanted = new Set(options.reports ?? DEFAULT_REPORTS);
    if (options.out === undefined) return;
    this.folder = RunFolder.create(options.out, { replace: options.replace ?? false });
  }

  private csv(name: ReportName): CsvWriter | undefined {
    return this.wanted.has(name) ? this.folder?.csv(name) : undefined;
  }

  /** Opens the reports that are written while the run goes on. */
  open(config: Config, oracle: IdealGpuUsage, traceEndMs: number): RecorderCsvWriters {
    this.config = config;
    const cells = this.csv('cells.csv');
    const events = this.csv('events.csv');
    const rows = this.csv('timeline.csv');
    const gpuRows = this.csv('gpus.csv');
    const gpus =
      gpuRows && new GpuUsageSampler((row) => gpuRows.row(row), config.timelineMs, traceEndMs);
    const extra = this.folder && this.options.openExtraFile?.(this.folder);
    this.streams = [cells, events, rows, gpuRows, extra].filter((writer) => writer !== undefined);
    const timeline =
      rows && new TimelineWriter(rows, config.timelineMs, oracle, traceEndMs, config.timelineRows);
    return { cells, events, timeline, gpus };
  }

  /** Closes the streamed reports and writes the remaining ones. */
  close(run: FinishedSimulation, summary: RunSummary): void {
    for (const writer of this.streams) writer.close();
    writeSessions(this.csv('sessions.csv'), run);
    writeHosts(this.csv('hosts.csv'), run);
    writeSummary(this.csv('summary.csv'), summary);
  }

  /** Writes run.json, which makes the folder a finished run. */
  finish(outcome: Readonly<Record<string, unknown>>): void {
    const { trace, policy, provenance } = this.options;
    this.folder?.finish({
      ...provenance,
      trace: {
        name: trace.name,
        hash: trace.hash,
        cells: trace.cells.count,
        originMs: trace.originMs,
      },
      policy: policy.name,
      config: this.config,
      reports: [...this.wanted],
      ...outcome,
    });
  }

  /** Deletes the partial output of a run that failed or was interrupted. */
  abort(): void {
    this.folder?.abort();
  }
}
