import { NbosError } from '../../core/errors.ts';
import type { PolicyDisplayNames } from '../figures/drawing/series-styles.ts';
import {
  distinctRunsOf,
  type PlannedPoint,
  type PlannedRun,
  planMatrices,
} from '../matrix/plan.ts';
import { removeComparisonFiles } from '../report/comparison-index.ts';
import { analyzePolicyComparison } from '../report/default-analysis.ts';
import { readReportIndex } from '../report/report-index.ts';
import type { Study } from '../report/study.ts';
import { writeExperimentResults } from '../report/write-results.ts';
import { checkExperimentManifest, writeExperimentManifest } from '../store/manifest.ts';
import type { ResultRow, RunOutcome } from '../store/result-row.ts';
import { FolderStore, MemoryStore, type ResultStore } from '../store/result-store.ts';
import { longestFirst } from './longest-first.ts';
import { runInProcess } from './perform-run.ts';
import { runsOfShard, type Shard } from './shard.ts';
import { causeOf, deserializeError, type SerializedError } from './worker-loop.ts';
import { MAX_TIMEOUT_MS, type PoolOptions, runPool, workerScript } from './worker-pool.ts';

/**
 * Options of `runExperiment`: where to store results, and which runs to do in how many processes.
 */
export interface ExperimentOptions {
  /**
   * Folder for the results, created if needed and shared by all shards; if omitted, nothing is
   * written.
   */
  readonly out?: string | undefined;
  /**
   * number of worker processes; 0 runs in this process, as in-memory traces and policies require
   */
  readonly jobs?: number | undefined;
  /** if true, delete stored runs in `out` that are not part of this experiment once it finishes */
  readonly replace?: boolean | undefined;
  /** fail unless this same experiment was already started in `out` */
  readonly resume?: boolean | undefined;
  readonly shard?: Shard | undefined;
  /** simulate only the run whose key (as `nbos experiment show` lists it) starts with this text */
  readonly only?: string | undefined;
  /** timeout for each run in a worker process; default one hour */
  readonly timeoutMs?: number | undefined;
  /** display names of the policies in figures */
  readonly names?: PolicyDisplayNames | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly onProgress?: ((done: number, total: number) => void) | undefined;
  readonly onWarning?: ((run: PlannedRun, text: string) => void) | undefined;
  /** the script that worker processes execute; default: worker.ts, which runs the simulator */
  readonly worker?: URL | undefined;
}

/** The result of `runExperiment`: how many runs are done and, once all are, their results. */
export interface ExperimentOutcome {
  /** number of distinct simulation runs in the whole experiment, across all shards */
  readonly runs: number;
  /** number of runs that this call of `runExperiment` simulated */
  readonly performed: number;
  /** number of runs that were skipped because their results were already stored */
  readonly reused: number;
  /** number of the experiment's runs that have no result yet, such as those of other shards */
  readonly missing: number;
  /** paths of the tables, figures and report written; empty until every run has a result */
  readonly files: readonly string[];
  /**
   * Each run's result, by trace, policy, cluster, options and seed; empty until all runs have
   * results.
   */
  readonly rows: readonly ResultRow[];
  /** lines of text that summarize the experiment's results, for printing in the terminal */
  readonly remarks: readonly string[];
}

const HOUR_MS = 3_600_000;
/** Abort after this many failed runs, since the rest would probably fail too. */
const MAX_FAILURES = 5;

/**
 * Simulates those runs of an experiment that have no stored result yet. Once every run has a
 * result, writes results.csv, tables, figures and report.html. These files are identical regardless
 * of the number of workers, shards and interruptions.
 *
 * Throws `experiment-failed` (with the command that repeats the run), `interrupted`,
 * `run-mismatch`, `file-corrupt`, `format-version`, `file-unwritable` and the errors of
 * `planMatrices`.
 */
export async function runExperiment(
  study: Study,
  options: ExperimentOptions,
): Promise<ExperimentOutcome> {
  const points = await planMatrices(study.matrices);
  const runs = distinctRunsOf(points);
  const { out, resume = false } = options;
  const mark = { name: study.name, runs: points.map((point) => point.run.key) };
  const resumed =
    out !== undefined || resume ? checkExperimentManifest(out ?? '', mark, resume) : [];
  // Reading report.json throws if the file is damaged, foreign or from a newer release. Find that
  // out now, rather than after all runs have finished.
  if (out !== undefined) readReportIndex(out);
  const store = out === undefined ? new MemoryStore() : new FolderStore(out);
  if (out !== undefined) writeExperimentManifest(out, mark);
  try {
    const share = options.only ? chosen(runs, options.only) : runsOfShard(runs, options.shard);
    const lacking = share.filter((run) => !store.has(run.key));
    await perform(study, lacking, store, options);
    const missing = runs.filter((run) => !store.has(run.key)).length;
    const counts = {
      runs: runs.length,
      performed: lacking.length,
      reused: share.length - lacking.length,
      missing,
    };
    if (missing > 0) return { ...counts, files: [], rows: [], remarks: resumed };
    const rows = points.map((point) => rowOf(point, store));
    const findings = await (study.conclude ?? analyzePolicyComparison)(rows);
    if (options.replace && store instanceof FolderStore) {
      store.keepOnly(new Set(runs.map(({ key }) => key)));
      removeComparisonFiles(out!);
    }
    const files =
      out === undefined ? [] : writeExperimentResults(study, rows, findings, out, options.names);
    const remarks = [
      resumed,
      findings.lines ?? [],
      findings.finding ?? [],
      findings.remarks,
    ].flat();
    return { ...counts, files, rows, remarks };
  } finally {
    store.dispose();
  }
}

function rowOf({ run, ...point }: PlannedPoint, store: ResultStore): ResultRow {
  const { summary, notes, noteFacts, warnings, timings } = store.read(run.key);
  const outcome = { summary, notes, noteFacts, warnings, timings };
  const { key, config } = run;
  return { ...point, key, config, ...outcome, folder: store.folder(key) };
}

async function perform(
  study: Study,
  runs: readonly PlannedRun[],
  store: ResultStore,
  options: ExperimentOptions,
): Promise<void> {
  const failures: { run: PlannedRun; error: SerializedError }[] = [];
  const { jobs = 1 } = options;
  // A comparison behaves alike with and without workers: it has no timeout, and ends with the first
  // error.
  const isComparison = study.takesOnly === false;
  const pool: PoolOptions<PlannedRun, RunOutcome> = {
    jobs,
    timeoutMs: options.timeoutMs ?? (isComparison ? MAX_TIMEOUT_MS : HOUR_MS),
    forwardsOutput: isComparison,
    worker: options.worker ?? workerScript(import.meta.url),
    signal: options.signal,
    orderOf: (run) => ({ run, folder: store.temporary(run.key) }),
    onDone: ({ key, title }, outcome) => store.keep({ key, title, ...outcome }),
    onFailure: (run, error) => {
      failures.push({ run, error });
      return !isComparison && failures.length < MAX_FAILURES;
    },
    onProgress: options.onProgress,
    onWarning: options.onWarning,
  };
  try {
    await (jobs === 0
      ? runInProcess(runs, pool)
      : runPool(jobs > 1 ? longestFirst(runs) : runs, pool));
  } catch (error) {
    const isKept = (error as NbosError).code === 'interrupted' && options.out !== undefined;
    throw isKept ? interrupted() : error;
  }
  const first = failures[0];
  if (first === undefined) return;
  if (isComparison && first.error.code !== '') throw deserializeError(first.error);
  const more = failures.length > 1 ? ` (and ${failures.length - 1} more runs failed)` : '';
  const only = isComparison ? '' : ` --out ${options.out} --only ${first.run.key}`;
  throw new NbosError(
    'experiment-failed',
    `${failureText(first.run, first.error)}${more}`,
    `Repeat it: ${study.command}${only}`,
    causeOf(first.error),
  );
}

function interrupted(): NbosError {
  return new NbosError('interrupted', 'finished runs are kept', 'Run the same command to resume.');
}

function failureText(run: PlannedRun, { code, message, hint, stack }: SerializedError): string {
  const trace = stack === '' ? '' : `\n${stack}`;
  const what = code === '' || code === 'experiment-failed' ? message : `${code}: ${message}`;
  return `${run.title}: ${what}${hint === '' ? '' : `. ${hint}`}${trace}`;
}

function chosen(runs: readonly PlannedRun[], key: string): PlannedRun[] {
  const found = runs.filter((run) => run.key.startsWith(key));
  if (found.length === 1) return found;
  throw new NbosError(
    'usage',
    `--only ${key}: ${found.length} runs of the experiment have such a key`,
    '`nbos experiment show` lists the keys.',
  );
}
