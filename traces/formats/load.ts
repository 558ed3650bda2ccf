import { basename } from 'node:path';
import type { HostType } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { refuseUnknownKeys } from '../../util/config/library-call-options.ts';
import { type OnProgress, pathKindOf } from '../../util/files/input.ts';
import { ImportNoteList } from '../native/import-notes.ts';
import { fitToHosts } from '../native/oversized-sessions.ts';
import type { ImportNote, Trace } from '../native/trace.ts';
import { scaleArrivals, splitSessions } from '../native/trace-transforms.ts';
import { type CountedRowError, RowError, RowErrorList } from '../tables/row-errors.ts';
import type { RecordedSite } from './dcgm-hardware.ts';
import { detectFormat } from './detect.ts';
import {
  type ImportOptionName,
  type ImportOptions,
  resolveImportOptions,
  type TraceFormat,
} from './import-options.ts';
import type { ImportContext } from './importer.ts';
import { IMPORTERS } from './index.ts';
import { JOB_FORMATS } from './jobs/known-formats.ts';
import { JOB_METRIC_LABELS_BY_FORMAT, jobsToMeasuredSessions } from './jobs-with-gpu-metrics.ts';

const MS_PER_HOUR = 3_600_000;
const ADDED_COLUMNS = /^((memory|gpu_memory|gpu_load|nodes|partition|time_limit)=[^,]*(,|$))*$/;

/** Options of `loadTrace`. IMPORT_OPTIONS explains the inherited import options. */
export interface LoadOptions extends Partial<ImportOptions> {
  /** format of the trace file; the default, 'auto', detects it from the file's content */
  readonly format?: TraceFormat | 'auto';
  /**
   * Host types of the cluster to simulate. The option `oversize` decides what happens to a cell
   * that is too large for all of them. Default: the hosts that the import finds, or else no limit.
   */
  readonly hostTypes?: readonly HostType[] | undefined;
  /** the trace's name, if the file states none; default: the file name without its extension */
  readonly name?: string;
  /** where the trace's data comes from, if the file does not say; printed in reports */
  readonly source?: string;
  /** the licence of the trace's data, if the file states none */
  readonly licence?: string;
  readonly onProgress?: OnProgress | undefined;
  /** receives the errors of unreadable rows; by default, --bad-rows decides if they abort */
  readonly faults?: RowErrorList;
}

/** The result of `loadTrace`: the trace, the format it was read in, and the import's warnings. */
export interface LoadedTrace {
  readonly trace: Trace;
  readonly format: TraceFormat;
  /** notes on the data that the import dropped, changed or found suspicious */
  readonly notes: ImportNote[];
  /** the recorded cluster's servers and GPU models, as found in the --gpu-metrics file */
  readonly site?: RecordedSite | undefined;
  /** random seed with which the trace was generated, if the source file states one */
  readonly seed?: number | undefined;
  /** host types of the cluster on which the trace was recorded, if the imported files list them */
  readonly hostTypes?: readonly HostType[] | undefined;
}

/**
 * Reads a trace of any format, compressed or not. Splits sessions, scales their arrivals and
 * handles oversized cells according to the options.
 * @throws NbosError that names file, row and column or option
 */
export async function loadTrace(path: string, options: LoadOptions = {}): Promise<LoadedTrace> {
  const { format = 'auto', hostTypes, name, source, licence, onProgress, ...rest } = options;
  const { faults = new RowErrorList(rest.badRows === 'drop'), ...given } = rest;
  const resolved = resolveImportOptions(given as Partial<Record<ImportOptionName, never>>);
  refuseUnknownKeys('loadTrace()', given, [...Object.keys(resolved), 'format']);
  pathKindOf(path);
  // --columns normally selects the generic 'columns' format. If it names only ADDED_COLUMNS, keep
  // the given or detected format, and add those columns to it.
  const named = ADDED_COLUMNS.test(resolved.columns) ? format : 'columns';
  const found = named === 'auto' ? await detectFormat(path, resolved.jsonList) : named;
  const told = resolved.columns === '' || Object.hasOwn(JOB_FORMATS, found) ? found : 'columns';
  const labels = resolved.gpuMetrics === '' ? undefined : JOB_METRIC_LABELS_BY_FORMAT[told];
  if (labels !== undefined && !['auto', 'jobs'].includes(resolved.sessions))
    throw new NbosError(
      'usage',
      '--sessions: with --gpu-metrics each job is a session',
      'Leave it out.',
    );
  if (labels !== undefined && resolved.estimates === 'limits')
    throw new NbosError(
      'usage',
      '--estimates limits: with --gpu-metrics a job becomes several cells, which have no time limit',
      'Leave out one of the two flags.',
    );
  if (resolved.gpuMetrics !== '' && told !== 'jupyterhub' && labels === undefined)
    throw new NbosError(
      'usage',
      `--gpu-metrics: expected JupyterHub's event log, Slurm's jobs or Kubernetes' pods, and ${path} has the format ${told}`,
    );
  const notes = new ImportNoteList();
  const file = IMPORTERS[told].isAnonymous ? told : basename(path);
  const context: ImportContext = {
    path,
    name: name ?? file.replace(/(\.(csv|tsv|txt|jsonl?|parquet|swf))?(\.(gz|zip|xz|zst))?$/, ''),
    source: source ?? `${file}, ${told} format`,
    licence: licence ?? 'not stated',
    options: resolved,
    notes,
    faults,
    onProgress,
  };
  const logged = await IMPORTERS[told].read(context).catch((error) => {
    throw emptied(error, context);
  });
  const imported = labels ? await jobsToMeasuredSessions(context, logged.trace, labels) : logged;
  let { trace } = imported;
  refuseUnmetOptions(trace, context, told);
  const bad = resolved.badRows === 'drop' ? faults.list() : [];
  const rows = bad.reduce((sum, { count }) => sum + count, 0);
  if (rows > 0) notes.add('work-unread', 'rows that cannot be read', bad[0]!.first, rows);
  notes.concerns('work-unread', 'dropped', 'unknown');
  notes.weigh(trace);
  if (resolved.badRows !== 'drop') refuseDemandChanges(notes, faults);
  trace = scaleArrivals(cut(trace, resolved), resolved.arrivalRate);
  const hosts = hostTypes ?? imported.hostTypes;
  if (hosts !== undefined && hosts.length > 0)
    trace = fitToHosts(trace, hosts, resolved.oversize, notes);
  const { seed, hostTypes: recorded, site } = imported;
  return {
    trace,
    format: told,
    notes: [...notes.list(), ...bad.map(droppedNote)],
    seed,
    hostTypes: recorded,
    site: site && resolved.arrivalRate !== 1 ? { ...site, spanMs: trace.endMs } : site,
  };
}

/** --partitions and --estimates must not pass without effect on a source that lacks their column. */
function refuseUnmetOptions(
  { sessions, cells }: Trace,
  { path, options }: ImportContext,
  format: TraceFormat,
): void {
  const refuse = (flag: string, what: string, sacctField: string, field: string): never => {
    const hint =
      format === 'native'
        ? `Import the log again with ${flag}.`
        : `Export ${sacctField} from Slurm, or name the column of a table of jobs with --columns ${field}.`;
    throw new NbosError('usage', `${flag}: no job of ${path} has ${what}`, hint);
  };
  if (options.partitions && sessions.partition === undefined)
    refuse('--partitions', 'a partition', 'Partition', 'partition=COLUMN');
  if (options.estimates === 'limits' && cells.estimateMs === undefined)
    refuse('--estimates limits', 'a time limit', 'Timelimit', 'time_limit=COLUMN:UNIT');
}

/** A trace that asks for other GPU time than its source would mislead every study of it. */
function refuseDemandChanges(notes: ImportNoteList, faults: RowErrorList): void {
  for (const { code, message, first } of notes.demandChanges()) {
    const hint =
      'This changes the demand for GPUs. Correct the export, or accept that with --bad-rows drop.';
    faults.take(new RowError('trace-bad-value', first, message, code, hint));
  }
}

/** If every row was rejected, reports the first row's error instead of just "empty". */
function emptied(error: unknown, { path, faults }: ImportContext): unknown {
  const [fault] = faults.list();
  if (!(error instanceof NbosError && error.code === 'trace-empty') || !fault) return error;
  const { message, first, hint } = fault;
  return new NbosError('trace-empty', `${path}: no row can be read; ${first}: ${message}`, hint);
}

function droppedNote({ message, count, first }: CountedRowError): ImportNote {
  return { code: 'bad-rows-dropped', message: `rows left out: ${message}`, count, first };
}

function cut(trace: Trace, options: ImportOptions): Trace {
  const { splitGapHours, splitOnGpuChange, startPadMs, endPadMs } = options;
  if (splitGapHours === 0 && !splitOnGpuChange) return trace;
  return splitSessions(trace, {
    ...(splitGapHours > 0 ? { gapMs: splitGapHours * MS_PER_HOUR } : {}),
    onGpuChange: splitOnGpuChange,
    startPadMs,
    endPadMs,
  });
}
