import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { unitOf } from '../../core/record/columns.ts';
import { hasHistoryLines } from '../../core/record/history/convert-old-part.ts';
import {
  formatMeasure,
  isLowerBoundMeasure,
  MEASURES,
  type Measure,
} from '../../sim/record/measures.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { type MeasuredGpuMemory, missingGpuMemoryText } from '../../sim/recorded/gpu-memory.ts';
import { mergeRecordings, type RecordedWork } from '../../sim/recorded/merge-recordings.ts';
import {
  recordedWorkToTrace,
  type TraceWithOptions,
} from '../../sim/recorded/recording-to-trace.ts';
import type { WhatIfBasis } from '../../sim/recorded/what-if-input.ts';
import { buildRunConfig, mergeOptions, nonDefaultOptions } from '../../sim/run-config.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { quantileSorted, sortedCopy } from '../../traces/native/quantiles.ts';
import { readRun } from '../../traces/runs/run-folder.ts';
import { textTable } from '../../util/text/text-table.ts';
import {
  fewParkingSamplesWarnings,
  fittedLatencies,
  noTransferTimeOptions,
} from './fitted-latencies.ts';
import { stepSamplesFromHistory, summaryFromHistory } from './metrics-from-history.ts';
import {
  type JournalPart,
  joinLastRunParts,
  journalPartHistory,
  journalPartPolicy,
  readJournal,
  whyReplayDiverges,
} from './read-journal.ts';
import { capReplicasToFittingHosts, gpuMemoryOfPart, peakClusterOptions } from './recorded-site.ts';
import { readHistoryFromReports } from './run-history.ts';
import { collectStepDurations, type StepDurationSamples } from './step-duration-samples.ts';
import { summarizeLiveRun } from './write-run.ts';

/** One metric, such as the median delay, compared between a live run and its simulations. */
export interface ComparedMetric {
  readonly name: string;
  readonly label: string;
  /** the measure's value in the live run; NaN if the run has no data for it */
  readonly live: number;
  /** the measure's median over the simulations, one per seed */
  readonly simulated: number;
  /** the metric's lowest value among the simulations, one per seed */
  readonly low: number;
  /** the metric's highest value among the simulations, one per seed */
  readonly high: number;
  /** the simulator's error for this metric: the simulated median minus the live value */
  readonly error: number;
  /** the simulator's error as a fraction of the live value; NaN if the live value is 0 */
  readonly relative: number;
}

/** How closely simulations match a recorded live run: the result of `nbos fidelity`. */
export interface FidelityReport {
  /** whether replaying the journal through the scheduler reproduced the live run's decisions */
  readonly isSame: boolean;
  readonly compared: number;
  readonly events: number;
  /**
   * Text for the user on why replaying the recorded events did not reproduce the live run's
   * scheduling decisions; '' if it did.
   */
  readonly note: string;
  /** how the simulated site differs from the live one, and which fitted times are uncertain */
  readonly warnings: readonly string[];
  readonly fitted: PartialConfig;
  readonly seeds: number;
  readonly headlines: readonly ComparedMetric[];
  /**
   * Cross-validation results: the simulator's latencies are fitted to half of the sessions, and
   * metrics such as delays are compared on the other half. Empty if there are too few sessions or
   * cells.
   */
  readonly heldOut: readonly ComparedMetric[];
  readonly live: RunSummary;
  /** summary of the simulation with the first seed */
  readonly simulated: RunSummary;
}

/** Options of `measureFidelity`, which compares a live run with simulations of its workload. */
export interface FidelityOptions {
  /** number of simulations, each with its own random latencies */
  readonly seeds: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Compares a live run with new simulations of its workload, under latencies fitted from the run.
 * @throws NbosError file-not-found, run-incomplete, journal-invalid, trace-empty; as
 * `resolvePolicy` when the policy's file is gone, since nothing can be simulated then
 */
export async function measureFidelity(
  folder: string,
  { seeds, signal }: FidelityOptions,
): Promise<FidelityReport> {
  const live = await readLiveRun(folder);
  const { part, why, measured } = live;
  const run: RecordedRun = { ...live, seeds, signal };
  const warnings = [...live.warnings];
  const isOwn = (session: number): boolean => !live.otherSessions.includes(session);
  const own = why === '' && live.otherSessions.length > 0 ? isOwn : undefined;
  const summary = measured.summary(own);
  const samples = measured.samples();
  const fitted = fittedLatencies(samples);
  warnings.push(...fewParkingSamplesWarnings(samples));
  const simulated = await simulations(run, fitted, own && inSimulation(run, own));
  const headlines = headlinesOf(MEASURES, summary, simulated);
  const heldOut = await heldOutOf(run);
  const events = part.events.length;
  const note =
    why === ''
      ? ''
      : `Live figures and latencies are from the record alone, because ${why}. The simulations ` +
        "use this version's scheduler, so an error can come from its decisions too.";
  const checked = { isSame: why === '', compared: why === '' ? events : 0, events, note, warnings };
  return { ...checked, fitted, seeds, headlines, heldOut, live: summary, simulated: simulated[0]! };
}

/**
 * The workload and options with which `measureFidelity` simulates a live run, as the basis of a
 * what-if. @throws NbosError as `measureFidelity`
 */
export async function loadLiveWhatIfBasis(folder: string): Promise<WhatIfBasis> {
  const live = await readLiveRun(folder);
  const { part, trace, measured, note } = live;
  const options = optionsOf(live, fittedLatencies(measured.samples()));
  const { policy, epochMs } = part.start;
  return { trace, options, policy, epochMs, recorded: measured.summary(), ...(note && { note }) };
}

/** A live run, with its workload as the simulator's input. */
interface LiveRun extends TraceWithOptions {
  readonly part: JournalPart;
  /** why this scheduler does not repeat the run's decisions; '' if it does */
  readonly why: string;
  readonly measured: Measured;
  readonly memory: MeasuredGpuMemory | undefined;
  readonly warnings: readonly string[];
  /** says for which period the journal has no GPU memory; it is among the warnings too */
  readonly note: string | undefined;
  /** the sessions of the site that a replay has not played; they compete, but are not measured */
  readonly otherSessions: readonly number[];
}

async function readLiveRun(folder: string): Promise<LiveRun> {
  const { otherSessions = [] } = Object(readRun(folder)['live']);
  const { part } = joinLastRunParts(await readJournal(folder));
  const name = folder.split('/').filter(Boolean).at(-1) ?? 'live';
  const why = whyReplayDiverges(part);
  const { memory, missing } = gpuMemoryOfPart(part);
  const note = missingGpuMemoryText(missing ? [missing] : []);
  const measured = why === '' ? repeated(part, name, memory) : await recorded(folder, part, memory);
  const workload = recordedWorkToTrace(measured.work, name);
  if (workload === undefined)
    throw new NbosError('trace-empty', `${folder}: nobody ran a cell`, 'Replay a trace first.');
  const { trace, options } = workload;
  const site = part.config.fixed ? peakClusterOptions(part) : {};
  const cluster = capReplicasToFittingHosts(site, trace);
  const warnings =
    cluster.replicas === site.replicas
      ? []
      : [
          `all kernels are simulated with replicas=${cluster.replicas}, because no more hosts can hold the largest one`,
        ];
  return {
    trace,
    options: { ...options, ...cluster },
    part,
    why,
    measured,
    memory,
    warnings: note === undefined ? warnings : [...warnings, note],
    note,
    otherSessions,
  };
}

/**
 * The workload, summary metrics and step durations of a live run. Each method takes an optional
 * filter, `counts`, that selects the sessions to include.
 */
interface Measured {
  readonly work: RecordedWork;
  summary(counts?: (session: number) => boolean): RunSummary;
  samples(counts?: (session: number) => boolean): StepDurationSamples;
}

/**
 * Measures a live run by replaying its journal through the scheduler. A replay also times the steps
 * that no cell waited for, such as starting containers for the prewarm pool.
 */
function repeated(
  part: JournalPart,
  name: string,
  memory: MeasuredGpuMemory | undefined,
): Measured {
  const work = mergeRecordings([{ ...journalPartHistory(part), gpuMemoryMb: memory?.sessionMb }]);
  return {
    work,
    summary: (counts) => summarizeLiveRun(part, work, name, { counts }).summary,
    samples: (counts) => collectStepDurations(part, counts),
  };
}

async function recorded(
  folder: string,
  part: JournalPart,
  memory: MeasuredGpuMemory | undefined,
): Promise<Measured> {
  const reports = await readHistoryFromReports(folder);
  const readsReports = !hasHistoryLines(part.start) && reports.hasCells && reports.hosts.length > 0;
  const history = readsReports ? reports : journalPartHistory(part);
  return {
    work: mergeRecordings([{ ...history, gpuMemoryMb: memory?.sessionMb }]),
    summary: (counts) =>
      (counts === undefined ? reports.summary : undefined) ?? summaryFromHistory(history, counts),
    samples: (counts) => stepSamplesFromHistory(history, counts),
  };
}

interface RecordedRun extends LiveRun, FidelityOptions {}

/** The options that make the simulator behave like the live run's site. */
function optionsOf({ part, memory, options }: LiveRun, fitted: PartialConfig): PartialConfig {
  const policy = part.policy instanceof NbosError ? undefined : part.policy;
  const asLive: PartialConfig = {
    untilMs: 0,
    releaseAfter: 'commit',
    latencySeed: 0,
    // A `cards-kept` event says that an idle kernel process still occupies a GPU. If the live run
    // has none, CUDA never started, so simulate kernels that free their GPUs after each cell.
    ...(memory || part.events.some(({ kind }) => kind === 'cards-kept')
      ? {}
      : { gpuMemory: 'reloaded' }),
    ...(memory && { ...memory.config, ...noTransferTimeOptions(fitted), cellGpuLoad: 0 }),
  };
  return mergeOptions(nonDefaultOptions(part.config, policy), fitted, asLive, options);
}

/** Simulates the live run's workload once per seed, with the latencies fitted from that run. */
async function simulations(
  run: RecordedRun,
  fitted: PartialConfig,
  counts?: (session: number) => boolean,
): Promise<RunSummary[]> {
  const { part, memory, seeds, signal } = run;
  const policy = journalPartPolicy(part);
  // A recorded run time includes the slowdown by neighbours, which must not be added again.
  const { cells } = run.trace;
  const utilizationPct = memory ? new Uint8Array(cells.count) : cells.utilizationPct;
  const trace = { ...run.trace, cells: { ...cells, utilizationPct } };
  const summaries: RunSummary[] = [];
  // Vary only the latency seed: the scheduler's own random choices stay as in the live run.
  for (let latencySeed = 0; latencySeed < seeds; latencySeed++) {
    const config = buildRunConfig(policy, optionsOf(run, fitted), { latencySeed });
    summaries.push((await simulateToFolder({ trace, policy, config, counts, signal })).summary);
  }
  return summaries;
}

/**
 * Matches the summary.csv columns that are statistics over cells, such as delay percentiles. Only
 * these can be compared for a subset of the sessions.
 */
const OF_CELLS = /^(delay|tct)_(p\d+|mean)_ms$|^(immediate|reuse)_share$/;

/**
 * Cross-validation: of every four sessions, the first two are used to fit latencies, and the cells
 * of the other two are compared.
 */
async function heldOutOf(run: RecordedRun): Promise<ComparedMetric[]> {
  const { measured } = run;
  const numbers = [...measured.work.sessions.keys()];
  const held = new Set(numbers.filter((_, index) => index % 4 >= 2));
  const samples = measured.samples((session) => !held.has(session));
  if (held.size === 0 || samples.requestHop.length === 0) return [];
  const live = measured.summary((session) => held.has(session));
  const isHeld = inSimulation(run, (session) => held.has(session));
  const simulated = await simulations(run, fittedLatencies(samples), isHeld);
  return headlinesOf(
    MEASURES.filter(({ name: measure }) => OF_CELLS.test(measure)),
    live,
    simulated,
  );
}

/** Converts a filter of the live run's sessions to the numbers that they have in a simulation. */
function inSimulation(
  { measured, trace }: LiveRun,
  counts: (session: number) => boolean,
): (session: number) => boolean {
  const chosen = [...measured.work.sessions.values()].filter(({ session }) => counts(session));
  const ids = new Set(chosen.map(({ id }) => id));
  return (session) => ids.has(trace.sessions.ids[session]!);
}

/** Rare events on shared GPUs. Each is compared if the live run or a simulation has any. */
const OF_SHARING = ['parkings', 'restarts', 'suspensions', 'oom_errors'];

/**
 * Compares live and simulated values of the given metrics. Skips savings against another policy,
 * other rare events, and metrics based on the lower bound of GPU-hours, which depends on the trace
 * alone.
 */
function headlinesOf(
  measures: readonly Measure[],
  live: RunSummary,
  simulated: readonly RunSummary[],
): ComparedMetric[] {
  return measures
    .filter(
      ({ name, needsSameWork, isRare }) =>
        !needsSameWork && (!isRare || OF_SHARING.includes(name)) && !isLowerBoundMeasure(name),
    )
    .map((measure) => headlineOf(measure, live, simulated))
    .filter((each) => !OF_SHARING.includes(each.name) || each.live > 0 || each.high > 0);
}

function headlineOf(
  { name, label, of }: Measure,
  live: RunSummary,
  simulated: readonly RunSummary[],
): ComparedMetric {
  const was = of(live);
  const all = sortedCopy(Float64Array.from(simulated, (run) => of(run)).filter(Number.isFinite));
  const is = quantileSorted(all, 0.5);
  const error = is - was;
  const relative = was === 0 ? Number.NaN : error / was;
  const range = { low: quantileSorted(all, 0), high: quantileSorted(all, 1) };
  return { name, label, live: was, simulated: is, ...range, error, relative };
}

/**
 * Formats live against simulated measures as text tables, and says whether replaying the journal
 * reproduced the live run.
 */
export function fidelityText(fidelity: FidelityReport): string {
  const { isSame, compared, events, note, seeds, headlines, heldOut } = fidelity;
  const others =
    heldOut.length === 0
      ? ''
      : `\nlatencies fitted from half of the sessions, cells of the others:\n${shownTable(heldOut)}`;
  const checked = `${compared} of ${events} recorded events compared`;
  const verdict = isSame ? `${checked}: the same effects as in the live run` : note;
  const many = `simulated: median, least and most of ${seeds} seeds`;
  const warnings = fidelity.warnings.map((each) => `warning: ${each}\n`).join('');
  return `${shownTable(headlines)}${others}\n${many}\n${verdict}\n${fidelitySummaryText(headlines)}\n${warnings}`;
}

export const FIDELITY_COLUMN_HEADERS = ['measure', 'live', 'simulated', 'over seeds', 'error'];

export function fidelityRows(headlines: readonly ComparedMetric[]): string[][] {
  return headlines.map(({ name, label, live, simulated, low, high, error, relative }) => [
    label,
    formatMeasure(live, name),
    formatMeasure(simulated, name),
    `${formatMeasure(low, name)} … ${formatMeasure(high, name)}`,
    shownError(error, relative, name),
  ]);
}

function shownTable(headlines: readonly ComparedMetric[]): string {
  return textTable(FIDELITY_COLUMN_HEADERS, fidelityRows(headlines), { right: [1, 2, 3, 4] });
}

/**
 * A simulated metric counts as accurate if it is within this fraction of the live value, because
 * repeated live runs differ from each other by about as much.
 */
const CLOSE = 0.1;
const MAX_NAMED = 3;

/**
 * Says in words how many simulated metrics are close to the live run's, and which are furthest off.
 */
export function fidelitySummaryText(headlines: readonly ComparedMetric[]): string {
  const distance = ({ name, error, relative }: ComparedMetric): number =>
    Math.abs(unitOf(name) === 'share' || !Number.isFinite(relative) ? error : relative);
  const told = headlines.filter((each) => Number.isFinite(each.error));
  const far = told
    .filter((each) => distance(each) > CLOSE)
    .sort((a, b) => distance(b) - distance(a));
  const close = `The simulator is within 10 % of the live run in ${told.length - far.length} of `;
  // A difference that the rounding hides is too small to be named.
  const visible = far.filter(
    ({ name, live, simulated }) => formatMeasure(live, name) !== formatMeasure(simulated, name),
  );
  const named = visible.slice(0, MAX_NAMED).map(({ label, name, live, simulated }) => {
    const [was, is] = [formatMeasure(live, name), formatMeasure(simulated, name)];
    return `${label} (${was} live, ${is} simulated)`;
  });
  const rest = named.length === 0 ? '' : ` Furthest off: ${named.join(', ')}.`;
  return `${close}${told.length} measures.${rest}`;
}

function shownError(error: number, relative: number, name: string): string {
  if (!Number.isFinite(error)) return '-';
  const sign = error < 0 ? '-' : '+';
  if (unitOf(name) === 'share') return `${sign}${Math.abs(100 * error).toFixed(1)} points`;
  const size = `${sign}${formatMeasure(Math.abs(error), name)}`;
  if (!Number.isFinite(relative)) return size;
  return `${size} (${sign}${Math.abs(100 * relative).toFixed(1)} %)`;
}
