import { existsSync } from 'node:fs';
import { basename, join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { DEFAULT_REPORTS, type ReportName } from '../../core/record/columns.ts';
import { resolvePolicy } from '../../sim/policy-file.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { refuseUnknownKeys } from '../../util/config/library-call-options.ts';
import type { PolicyDisplayNames } from '../figures/drawing/series-styles.ts';
import {
  clusterLabelOfConfig,
  type Matrix,
  policyLabel,
  SINGLE_EMPTY_OPTION_SET,
} from '../matrix/matrix.ts';
import { MAX_SEEDS } from '../matrix/size-limits.ts';
import { TraceInMemory, type TraceSpec } from '../matrix/trace-source.ts';
import { type Comparison, comparisonsOf } from '../report/comparison.ts';
import { readComparisonIndex } from '../report/comparison-index.ts';
import { differingOptions } from '../report/comparison-tables.ts';
import { analyzePolicyComparison } from '../report/default-analysis.ts';
import type { Findings, ResultTable } from '../report/findings.ts';
import { minimumHostsWarning } from '../report/minimum-hosts-warning.ts';
import { REPORT_INDEX_FILE } from '../report/report-index.ts';
import type { ResultRow } from '../store/result-row.ts';
import { runExperiment } from './runner.ts';
import { configOfScript, type ScriptRunOptions } from './script-config.ts';

/** Options of `compare`: the workload, the policies to simulate, and where to write results. */
export interface CompareOptions extends ScriptRunOptions {
  /** the workload to simulate: a loaded trace, or how to obtain one, such as `{ path }` */
  readonly trace: Trace | TraceSpec;
  /**
   * The policies to compare, each a built-in policy's name, the path of a policy file, or a policy
   * object. The first is the baseline.
   */
  readonly policies: readonly (string | Policy)[];
  /** a list of seeds, or the number of consecutive seeds starting at `config.seed`; default 1 */
  readonly seeds?: number | readonly number[] | undefined;
  /**
   * If true, each seed resamples the trace's sessions, so that confidence intervals cover variation
   * in the workload as well as in latencies.
   */
  readonly resample?: boolean | undefined;
  /** folder to write the results and the report to; if omitted, nothing is written */
  readonly out?: string | undefined;
  /** report files to keep in `out` for the first seed's runs; default: all but events.csv */
  readonly reports?: readonly ReportName[] | undefined;
  /** overwrite earlier results in `out` */
  readonly replace?: boolean | undefined;
  /** number of worker processes; the default, 0, runs all simulations in this process */
  readonly jobs?: number | undefined;
  /** the command that reproduces the comparison, shown in the report */
  readonly command?: string | undefined;
  /** a warning that the report shows under its main finding */
  readonly caveat?: string | undefined;
  /** display names of the policies in figures */
  readonly names?: PolicyDisplayNames | undefined;
  readonly signal?: AbortSignal | undefined;
  /** `done` counts finished runs plus the completed fraction of those in progress */
  readonly onProgress?: ((done: number, total: number) => void) | undefined;
  readonly onWarning?: ((warning: string) => void) | undefined;
}

const KEYS =
  'trace policies scenario ideal config seeds resample out reports replace jobs command caveat names signal onProgress onWarning';

/** The result of simulating one policy with one seed in a comparison. */
export interface ComparedRun {
  readonly policy: string;
  readonly seed: number;
  readonly summary: RunSummary;
  /** the folder with this run's reports; '' if the comparison had no `out` folder */
  readonly folder: string;
}

/** The result of `compare`: each policy's metrics, the individual runs and the files written. */
export interface ComparedPolicies extends Comparison {
  /** all runs of the comparison, ordered by policy and then by seed */
  readonly runs: readonly ComparedRun[];
  /** a table of the options whose values differ between the policies; undefined if none do */
  readonly differingOptions: ResultTable | undefined;
  /** warnings about overload and unfinished work, each prefixed with the policy's name */
  readonly warnings: readonly string[];
  readonly files: readonly string[];
}

/**
 * Simulates several policies with the same trace, cluster, options and random numbers, and compares
 * the results. Throws the errors of `runExperiment` and of the simulator.
 */
export async function compare(options: CompareOptions): Promise<ComparedPolicies> {
  const { out, replace = false, signal, jobs = 0, onProgress } = options;
  refuseUnknownKeys('compare()', options, KEYS.split(' '));
  const matrix = await matrixOf({
    ...options,
    config: configOfScript('compare()', options),
  });
  if (out !== undefined && holdsResults(out) && !replace)
    throw new NbosError(
      'file-exists',
      `${out} holds a comparison or an experiment`,
      'Name another folder, or overwrite it with --replace.',
    );
  const study = {
    name: matrix.name,
    title: `${matrix.policies.map(({ label }) => label).join(', ')} on ${matrix.traces[0]!.label}`,
    matrices: [matrix],
    command: options.command ?? 'compare() of the package notebookos',
    takesOnly: false,
    conclude: (rows: readonly ResultRow[]) => conclude(rows, options.caveat),
  };
  const told = new Set<string>();
  const warn = (warning: string): void => {
    if (!told.has(warning)) options.onWarning?.(warning);
    told.add(warning);
  };
  // With `resample`, name the seed in a warning: each seed has its own workload and its own
  // warnings.
  const warningOf = (policy: string, seed: number, text: string): string =>
    `${policy}${options.resample ? `, seed ${seed}` : ''}: ${text}`;
  const { rows, files } = await runExperiment(study, {
    out,
    replace,
    names: options.names,
    jobs,
    signal,
    onProgress,
    onWarning: (run, text) => warn(warningOf(run.policyLabel, run.seed, text)),
  });
  // The stored warnings have the same order with any number of workers. They also cover the runs
  // that were reused from `out`, which emitted none.
  const warnings = new Set(
    rows.flatMap((row) => row.warnings.map((text) => warningOf(row.policy.label, row.seed, text))),
  );
  for (const warning of warnings) warn(warning);
  const floor = minimumHostsWarning(rows);
  // The warning `floor` says that the cluster's minimum size determined the GPU-hours. Keep it out
  // of the returned `warnings`, because scripts take any entry there to mean unfinished work.
  if (floor !== '') options.onWarning?.(floor);
  const runs = rows.map(({ policy, seed, summary, folder }) => {
    return { policy: policy.label, seed, summary, folder };
  });
  return {
    ...comparisonsOf(rows)[0]!,
    runs,
    differingOptions: differingOptions(rows),
    warnings: [...warnings],
    files,
  };
}

async function conclude(rows: readonly ResultRow[], caveat = ''): Promise<Findings> {
  const findings = await analyzePolicyComparison(rows);
  const warnings = [caveat, minimumHostsWarning(rows)].filter(Boolean);
  const remarks = [...warnings.map((each) => `Warning: ${each}`), ...findings.remarks];
  return { ...findings, remarks };
}

function holdsResults(out: string): boolean {
  return readComparisonIndex(out) !== undefined || existsSync(join(out, REPORT_INDEX_FILE));
}

async function matrixOf({
  trace,
  policies,
  config = {},
  seeds,
  resample,
  reports,
}: CompareOptions) {
  const spec = 'sessions' in trace ? { atHand: new TraceInMemory(trace) } : trace;
  const labels = await labelsOf(policies);
  const matrix: Matrix = {
    name: 'compare',
    traces: [{ label: nameOf(spec), spec }],
    policies: policies.map((policy, at) => ({ label: labels[at]!, policy, config: {} })),
    clusters: [{ label: clusterLabelOfConfig(config), config }],
    options: SINGLE_EMPTY_OPTION_SET,
    seeds: seedList(seeds, config.seed ?? 1),
    resample: resample ?? false,
    cells: 'first-seed',
    reports: reports ?? DEFAULT_REPORTS,
  };
  checkPolicies(labels);
  return matrix;
}

function nameOf(spec: TraceSpec): string {
  if ('atHand' in spec) return spec.atHand.trace.name;
  return 'path' in spec ? basename(spec.path) : 'synthetic';
}

/**
 * The policies' names in tables and warnings. A policy file is labelled with its file name, or with
 * its declared `name` if another policy has the same label.
 */
function labelsOf(policies: CompareOptions['policies']): Promise<string[]> {
  const usual = policies.map((each) => (typeof each === 'string' ? policyLabel(each) : each.name));
  return Promise.all(
    policies.map(async (each, at) => {
      const label = usual[at]!;
      const isShared = usual.indexOf(label) !== usual.lastIndexOf(label);
      return isShared && typeof each === 'string' ? (await resolvePolicy(each)).policy.name : label;
    }),
  );
}

function checkPolicies(labels: readonly string[]): void {
  if (labels.length === 0) throw new NbosError('usage', 'compare: no policy is named');
  const twice = labels.find((label, at) => labels.indexOf(label) !== at);
  if (twice !== undefined)
    throw new NbosError(
      'usage',
      `compare: the policy ${twice} is named twice`,
      'List each policy once, or give your own policy another file name and `name`.',
    );
}

function seedList(seeds: number | readonly number[] = 1, from: number): readonly number[] {
  if (typeof seeds === 'object') {
    if (seeds.length === 0) throw new NbosError('usage', 'compare: no seed is given');
    return seeds;
  }
  if (!Number.isInteger(seeds) || seeds < 1 || seeds > MAX_SEEDS)
    throw new NbosError(
      'usage',
      `compare: expected a number of seeds from 1 to ${MAX_SEEDS}, found ${seeds}`,
    );
  return Array.from({ length: seeds }, (_, i) => from + i);
}
