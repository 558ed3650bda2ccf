import { basename, dirname } from 'node:path';
import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import type { Policy } from '../../core/policies/policy.ts';
import type { ReportName } from '../../core/record/columns.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { preferGivenModelSizes, SCENARIOS } from '../../sim/scenarios.ts';
import { parseConfig, readJsonFile } from '../../util/config/config.ts';
import {
  type ExperimentDefinition,
  type ExperimentFileTraceEntry,
  parseExperimentDefinition,
  parseScenario,
} from './schema.ts';
import { MAX_RUNS } from './size-limits.ts';
import type { TraceSpec } from './trace-source.ts';

/**
 * One entry of an experiment's `policies` list: a scheduling policy and the options that apply only
 * to it, as in `{ "policy": "notebookos", "replicas": 5 }`.
 */
export interface PolicyEntry {
  readonly label: string;
  /**
   * A built-in policy's name, the path of a policy file, or a policy object. An object cannot be
   * sent to worker processes, so it works only for runs in this process.
   */
  readonly policy: string | Policy;
  readonly config: PartialConfig;
}

/**
 * A labelled set of simulator options: one entry of an experiment's `clusters` or `options` list.
 */
export interface OptionSet {
  readonly label: string;
  readonly config: PartialConfig;
}

/** The `options` list of an experiment that varies no options: a single empty set. */
export const SINGLE_EMPTY_OPTION_SET: readonly OptionSet[] = [{ label: '', config: {} }];

/** One entry of an experiment's `traces` list: how to obtain the workload, and its label. */
export interface TraceEntry {
  readonly label: string;
  readonly spec: TraceSpec;
}

/** Which runs keep cells.csv, by far the largest report: none, those of the first seed, or all. */
export type CellReportRetention = 'none' | 'first-seed' | 'all';

/**
 * Defines an experiment's runs: one per combination of trace, policy, cluster, options and seed.
 */
export interface Matrix {
  readonly name: string;
  readonly traces: readonly TraceEntry[];
  readonly policies: readonly PolicyEntry[];
  readonly clusters: readonly OptionSet[];
  readonly options: readonly OptionSet[];
  readonly seeds: readonly number[];
  /**
   * If true, each seed samples its own sessions, so that confidence intervals cover variation in
   * the workload as well as in latencies.
   */
  readonly resample: boolean;
  readonly cells: CellReportRetention;
  /**
   * The CSV reports that the runs with the first seed write. Default: summary.csv and timeline.csv,
   * plus cells.csv unless `cells` is 'none'.
   */
  readonly reports?: readonly ReportName[] | undefined;
}

/** The parameters of one run of an experiment: its trace, policy, cluster, options and seed. */
export interface MatrixPoint {
  readonly matrix: string;
  readonly trace: TraceEntry;
  readonly policy: PolicyEntry;
  readonly cluster: OptionSet;
  readonly options: OptionSet;
  readonly seed: number;
  readonly resample: boolean;
  readonly reports: readonly ReportName[];
}

/**
 * Reads and checks an experiment file. Relative paths in it are relative to the file. Throws
 * `file-not-found`, `file-corrupt`, `experiment-invalid`, `config-unknown-key`, `config-bad-value`.
 */
export function readExperiment(path: string): Matrix {
  return parseExperiment(readJsonFile(path), path, dirname(path));
}

/**
 * Validates the parsed JSON of an experiment. `where` names its source in errors, and relative
 * paths are resolved against the folder `base`.
 */
export function parseExperiment(value: unknown, where: string, base: string): Matrix {
  const shape = parseExperimentDefinition(value, where, base);
  refuseMixedScenarios(shape, where);
  const everywhere = shape.scenario && { scenario: shape.scenario };
  const seeds =
    typeof shape.seeds === 'number'
      ? Array.from({ length: shape.seeds }, (_, i) => i + 1)
      : shape.seeds;
  const matrix: Matrix = {
    name: shape.name,
    traces: distinct(shape.traces.flatMap(traceEntries), `${where}: traces`),
    policies: distinct(
      shape.policies.map((entry, i) => policyEntry(entry, `${where}: policies[${i}]`)),
      `${where}: policies`,
    ),
    clusters: distinct(
      shape.clusters.map((set, i) =>
        optionSet({ ...everywhere, ...set }, `${where}: clusters[${i}]`, true),
      ),
      `${where}: clusters`,
    ),
    options: distinct(
      shape.options.map((set, i) => optionSet(set, `${where}: options[${i}]`)),
      `${where}: options`,
    ),
    seeds,
    resample: shape.resample,
    cells: shape.cells,
  };
  countMatrixRuns([matrix]);
  return matrix;
}

/** A scenario sets only some options, so a second one on top of it would give a blend of both. */
function refuseMixedScenarios(shape: ExperimentDefinition, where: string): void {
  const names = (set: string | object): boolean => typeof set === 'object' && 'scenario' in set;
  const places = [
    shape.clusters.some(names) ? 'in clusters' : shape.scenario && 'for the whole file',
    shape.policies.some(names) && 'in policies',
    shape.options.some(names) && 'in options',
  ].filter(Boolean);
  if (places.length > 1)
    throw new NbosError(
      'experiment-invalid',
      `${where}: scenario is given ${places.join(' and ')}, but a run has only one`,
      'Give it in one of these places.',
    );
}

/** Counts the runs of these experiment matrices. Throws `experiment-invalid` above MAX_RUNS. */
export function countMatrixRuns(matrices: readonly Matrix[]): number {
  let total = 0;
  for (const m of matrices) {
    const { traces, policies, clusters, options, seeds } = m;
    total += traces.length * policies.length * clusters.length * options.length * seeds.length;
  }
  if (total > MAX_RUNS)
    throw new NbosError(
      'experiment-invalid',
      `the product has ${total} runs; at most ${MAX_RUNS} are taken`,
      'Leave out values of a dimension, or split the experiment.',
    );
  return total;
}

/**
 * Lists all combinations of a matrix: seeds vary fastest, then options, clusters, policies, traces.
 */
export function matrixPoints(matrix: Matrix): MatrixPoint[] {
  const points: MatrixPoint[] = [];
  for (const trace of matrix.traces)
    for (const policy of matrix.policies)
      for (const cluster of matrix.clusters)
        for (const options of matrix.options)
          for (const seed of matrix.seeds) {
            points.push({
              matrix: matrix.name,
              trace,
              policy,
              cluster,
              options,
              seed,
              resample: matrix.resample,
              reports: reportsOf(matrix, seed === matrix.seeds[0]),
            });
          }
  return points;
}

const REPORTS_KEPT: readonly ReportName[] = ['summary.csv', 'timeline.csv'];

function reportsOf({ cells, reports }: Matrix, isFirstSeed: boolean): readonly ReportName[] {
  if (reports !== undefined && isFirstSeed) return reports;
  const keeps = cells === 'all' || (cells === 'first-seed' && isFirstSeed);
  return keeps ? [...REPORTS_KEPT, 'cells.csv'] : REPORTS_KEPT;
}

function policyEntry(entry: string | Record<string, unknown>, where: string): PolicyEntry {
  if (typeof entry === 'string') return { label: policyLabel(entry), policy: entry, config: {} };
  const { policy, label, ...rest } = entry;
  const config = optionsOf(rest, where);
  const name = String(policy);
  const own =
    typeof label === 'string' ? label : `${policyLabel(name)} ${formatOptionSet(rest)}`.trim();
  return { label: own, policy: name, config };
}

/**
 * Validates a set of options. `"ideal": true` is short for the options that turn all latencies off,
 * and `scenario` for those of a scenario. The set's other options override both.
 */
function optionsOf(set: Record<string, unknown>, where: string): PartialConfig {
  const { ideal, scenario, ...rest } = set;
  if (ideal !== undefined && typeof ideal !== 'boolean')
    throw new NbosError('config-bad-value', `${where}: ideal: expected true or false`);
  const assumed = SCENARIOS[parseScenario(scenario, where) ?? 'paper'];
  return {
    ...assumed,
    ...(ideal ? ZERO_OVERHEAD_OPTIONS : {}),
    ...preferGivenModelSizes(parseConfig(rest, where)),
  };
}

/** The label in reports of a policy given by name or path. */
export function policyLabel(policy: string): string {
  return basename(policy).replace(/\.[cm]?[jt]s$/, '');
}

function optionSet(set: Record<string, unknown>, where: string, cluster = false): OptionSet {
  const { label, ...rest } = set;
  const config = optionsOf(rest, where);
  if (typeof label === 'string') return { label, config };
  return { label: cluster ? clusterLabel(rest) : formatOptionSet(rest), config };
}

interface ClusterSize {
  readonly hosts?: number | undefined;
  readonly gpusPerHost?: number | undefined;
  readonly hostTypes?: readonly { readonly gpus: number; readonly maxHosts?: number }[] | undefined;
}

/** Hosts times their GPUs, such as `30x8` or `4x8+2x4`. Host types are filled in their order. */
function sizeLabel({ hosts, gpusPerHost = 8, hostTypes = [] }: ClusterSize): string {
  if (hosts === undefined) return 'default';
  const countByGpus = new Map<number, number>();
  let unfilled = hosts;
  for (const { gpus, maxHosts = hosts } of hostTypes) {
    const count = Math.min(unfilled, maxHosts);
    if (count > 0) countByGpus.set(gpus, (countByGpus.get(gpus) ?? 0) + count);
    unfilled -= count;
  }
  if (countByGpus.size === 0) return `${hosts}x${gpusPerHost}`;
  return Array.from(countByGpus, ([gpus, count]) => `${count}x${gpus}`).join('+');
}

/** The label of a run's cluster, without the run's other options. */
export function clusterLabelOfConfig(config: PartialConfig): string {
  return config.fixed ? `${sizeLabel(config)} fixed` : sizeLabel(config);
}

/** The label of an experiment's cluster in reports, such as `30x8 fixed`. */
function clusterLabel(set: Readonly<Record<string, unknown>>): string {
  const { hosts, gpusPerHost, fixed, ...rest } = set;
  const size = sizeLabel({ hosts, gpusPerHost, hostTypes: rest['hostTypes'] } as ClusterSize);
  return [size, fixed === true ? 'fixed' : '', formatOptionSet(rest)].filter(Boolean).join(' ');
}

/**
 * Formats options as `key=value key=value`, with objects as JSON: the default label of an option
 * set.
 */
export function formatOptionSet(set: Readonly<Record<string, unknown>>): string {
  return Object.entries(set)
    .map(([key, value]) => `${key}=${typeof value === 'object' ? JSON.stringify(value) : value}`)
    .join(' ');
}

function traceEntries(
  { spec, arrivalRates }: ExperimentFileTraceEntry,
  index: number,
  all: readonly ExperimentFileTraceEntry[],
): TraceEntry[] {
  const label = spec.label ?? traceLabel(spec, index, all);
  if (arrivalRates.length === 0) return [{ label, spec }];
  return arrivalRates.map((arrivalRate) => ({
    label: `${label} ${formatOptionSet({ arrivalRate })}`,
    spec: { ...spec, arrivalRate },
  }));
}

/** The label that a trace shares with its copies at other arrival rates. */
export function labelWithoutRate({ label, spec: { arrivalRate } }: TraceEntry): string {
  return label.replace(` ${formatOptionSet({ arrivalRate })}`, '');
}

/** How a file is read belongs into its label only if another entry has a file of that name. */
function traceLabel(
  spec: TraceSpec,
  index: number,
  all: readonly ExperimentFileTraceEntry[],
): string {
  if ('path' in spec) {
    const { path, ...rest } = spec;
    const alike = all.filter(
      (each) => 'path' in each.spec && basename(each.spec.path) === basename(path),
    );
    const shown = Object.entries(rest).filter(([key]) => key !== 'import' || alike.length > 1);
    const extra = formatOptionSet(Object.fromEntries(shown));
    return [basename(path), extra].filter(Boolean).join(' ');
  }
  const name = 'demo' in spec ? 'demo' : 'synthetic';
  return index === 0 ? name : `${name}-${index + 1}`;
}

function distinct<T extends { readonly label: string }>(entries: T[], where: string): T[] {
  const seen = new Set<string>();
  for (const { label } of entries) {
    if (seen.has(label))
      throw new NbosError(
        'experiment-invalid',
        `${where}: "${label}" appears twice`,
        'Remove one, or give each a "label" of its own.',
      );
    seen.add(label);
  }
  return entries;
}
