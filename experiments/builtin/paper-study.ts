import { unitOf } from '../../core/record/columns.ts';
import {
  formatMeasure,
  type Measure,
  measureNamed,
  summaryValue,
} from '../../sim/record/measures.ts';
import { type Figure, gpuHoursFigure, moneyFigure } from '../figures/index.ts';
import type { Matrix, OptionSet } from '../matrix/matrix.ts';
import {
  type BaselineLookup,
  comparisonsOf,
  createBaselineLookup,
  groupAcrossSeeds,
  measureGroup,
  type SeedGroup,
  type SeedStatistics,
} from '../report/comparison.ts';
import { formatInterval, unfinishedWorkRemarks } from '../report/comparison-tables.ts';
import { verdictsOf } from '../report/comparison-verdicts.ts';
import { intervalTable } from '../report/default-analysis.ts';
import type { Findings, ResultTable } from '../report/findings.ts';
import { loadRun } from '../report/load-run.ts';
import { policyFigures } from '../report/run-figures.ts';
import type { Study } from '../report/study.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  savingsFigure,
  savingsRange,
  savingsTable,
  sessionSplitMatrix,
} from './session-split-savings.ts';
import {
  longTrace,
  PAPER_CLUSTER,
  paperLengthTraceEntry,
  policyEntries,
  type StudyOptions,
  seedsUpTo,
  studyCommandOf,
} from './study-workloads.ts';

const EXCERPT = 'excerpt';
const OPENING = 'opening';
const SEASON = 'season';
/**
 * Number of hosts for simulating the three-month trace: enough for the `reservation` policy's peak
 * demand. With fewer hosts that baseline would queue sessions, which would understate its cost.
 */
const SEASON_HOSTS = 240;
const SEEDS = 20;
const CUT_SEEDS = 3;
const SAVED = measureNamed('saved_gpu_hours');
/** The GPU-hours saved per policy that the NotebookOS paper reports for its 17.5-hour trace. */
const PAPER_SAVED = { notebookos: 1187.66, lcp: 1662.53 };
/** A figure matches the paper's if it differs by at most this share of it. */
const MAX_DEVIATION = 0.05;
/** The paper calls its added delay close to none, which we take to mean under a second. */
const MAX_CLOSE_MS = 1_000;
/**
 * Options that match the paper's assumptions: every cell loads and unloads its model, and any idle
 * GPU counts toward the autoscaler's spare capacity.
 */
const AS_IN_THE_PAPER: readonly OptionSet[] = [
  { label: '', config: { gpuMemory: 'reloaded', idleBufferHosts: 0 } },
];

/**
 * The `paper` study, which compares our results with those of Carver et al. (ASPLOS 2026). It runs
 * resampled 17.5-hour traces on 30 hosts of 8 GPUs, a long (season) trace for cost and margin, and
 * measures the savings for each way of splitting sessions.
 */
export function paperStudy(options: StudyOptions = {}): Study {
  const seeds = options.seeds ?? SEEDS;
  const variants = [1, 5].map((replicas) => ({
    label: `notebookos R=${replicas}`,
    policy: 'notebookos',
    config: { replicas },
  }));
  const shared = { options: AS_IN_THE_PAPER };
  const matrices: Matrix[] = [
    {
      ...shared,
      name: EXCERPT,
      traces: [paperLengthTraceEntry(options)],
      policies: [
        ...policyEntries('reservation', 'batch-fcfs', 'notebookos', 'lcp', 'gandiva'),
        ...variants,
      ],
      clusters: [PAPER_CLUSTER],
      seeds: seedsUpTo(seeds),
      resample: true,
      cells: 'first-seed',
    },
    {
      ...shared,
      name: SEASON,
      traces: [longTrace(options)],
      policies: policyEntries('reservation', 'batch-fcfs', 'notebookos', 'lcp'),
      clusters: [{ label: `${SEASON_HOSTS}x8`, config: { hosts: SEASON_HOSTS } }],
      seeds: [1],
      resample: false,
      cells: 'none',
    },
    { ...sessionSplitMatrix(options, Math.min(CUT_SEEDS, seeds)), ...shared },
  ];
  // Only a trace's first window begins with an empty cluster, and cuts no session at its start.
  if (options.trace !== undefined)
    matrices.push({
      ...matrices[0]!,
      name: OPENING,
      traces: [paperLengthTraceEntry(options, { fromHours: 0 })],
      policies: policyEntries('reservation', 'notebookos', 'lcp'),
      resample: false,
      cells: 'none',
    });
  return {
    name: 'paper',
    title: 'The figures of the paper beside ours',
    matrices,
    command: studyCommandOf('paper', options),
    conclude,
  };
}

async function conclude(rows: readonly ResultRow[]): Promise<Findings> {
  const main = rows.filter((row) => row.matrix === EXCERPT);
  const comparisons = comparisonsOf(main);
  const claims = measuredClaims(rows);
  const ranges = ['notebookos', 'lcp'].map((policy) => {
    const range = (measure: string): string => {
      const { low, high } = savingsRange(rows, policy, measure);
      return `${formatMeasure(low, measure)} to ${formatMeasure(high, measure)}`;
    };
    return `${policy} saves ${range('saved_gpu_hours')} GPU-hours (${range('saved_share')}) against reservation in 17.5 h, depending on where sessions are cut.`;
  });
  const lines = claims.map(({ claim, intervals }) => {
    const ours = formatInterval(intervals.value, claim.measure.name);
    return `${claim.figure}: paper ${paperText(claim, true)}, ours ${ours}`;
  });
  return {
    finding: findingOf(claims),
    verdicts: verdictsOf(comparisons),
    tables: [claimTable(claims), savingsTable(rows), intervalTable(comparisons)],
    figures: [
      ...(await policyFigures(main.filter((row) => !row.policy.label.includes('=')))),
      ...(await seasonFigures(rows.filter((row) => row.matrix === SEASON))),
      savingsFigure(rows),
    ],
    remarks: [...ranges, ...unfinishedWorkRemarks(comparisonsOf(rows, []))],
    lines,
  };
}

interface Claim {
  readonly figure: string;
  readonly part: string;
  readonly policy: string;
  readonly measure: Measure;
  /** the policy by whose value, with the same seed, the measure is divided */
  readonly dividedBy?: string;
  /** the value that the paper reports, in the unit of `measure`; undefined if it reports none */
  readonly paper: number | undefined;
  /** the qualifier with which the paper states the number */
  readonly about: '' | 'up to' | 'close to' | 'more than';
}

const IDLE: Measure = {
  name: 'idle_share',
  label: 'reserved GPU time without a cell',
  of: (run) => 1 - summaryValue(run, 'oracle_gpu_hours') / summaryValue(run, 'demanded_gpu_hours'),
};

const SLOWER: Measure = {
  name: 'delay_p50_above_reservation_ms',
  label: 'median delay above that of reservation',
  of: (run, baseline) => summaryValue(run, 'delay_p50_ms') - summaryValue(baseline, 'delay_p50_ms'),
};

/** A policy's saving against reservation, as a multiple of another policy's saving. */
const SAVING_RATIO: Measure = { ...SAVED, name: 'saving_multiple', label: 'ratio of two savings' };

const CLAIMS: readonly Claim[] = [
  claim('Executions that got GPUs immediately', 'notebookos', 'immediate_share', 0.896),
  claim('Executions that reused the executor', 'notebookos', 'reuse_share', 0.8945),
  ...savingClaims(EXCERPT, '17.5 h'),
  ...savingClaims(OPENING, 'the first 17.5 h'),
  costClaim("Provider's cost below reservation's, 17.5 h", EXCERPT),
  costClaim("Provider's cost below reservation's, season", SEASON),
  claim('Median delay above that of reservation', 'notebookos', SLOWER, 0, 'close to'),
  claim('Reserved GPU time without a cell', 'reservation', IDLE, 0.81, 'more than'),
  claim('Immediately, 1 replica', 'notebookos R=1', 'immediate_share', undefined),
  claim('Immediately, 5 replicas', 'notebookos R=5', 'immediate_share', undefined),
];

function claim(
  figure: string,
  policy: string,
  measure: string | Measure,
  paper: number | undefined,
  about: Claim['about'] = '',
): Claim {
  const what = typeof measure === 'string' ? measureNamed(measure) : measure;
  return { figure, part: EXCERPT, policy, measure: what, paper, about };
}

function savingClaims(part: string, period: string): Claim[] {
  const { notebookos, lcp } = PAPER_SAVED;
  const ratio = Number((lcp / notebookos).toFixed(2));
  return [
    claim(`GPU-hours saved in ${period}, notebookos`, 'notebookos', SAVED, notebookos),
    claim(`GPU-hours saved in ${period}, lcp`, 'lcp', SAVED, lcp),
    {
      ...claim(`Saving of lcp / notebookos in ${period}`, 'lcp', SAVING_RATIO, ratio),
      dividedBy: 'notebookos',
    },
  ].map((each) => ({ ...each, part }));
}

function costClaim(figure: string, part: string): Claim {
  return { ...claim(figure, 'notebookos', 'saved_cost_share', 0.6987, 'up to'), part };
}

function paperText({ paper, about, measure }: Claim, isForPeople: boolean): string {
  if (paper === undefined) return '-';
  return `${about} ${isForPeople ? formatMeasure(paper, measure.name) : paper}`.trim();
}

interface MeasuredClaim {
  readonly claim: Claim;
  readonly intervals: SeedStatistics;
}

function measuredClaims(rows: readonly ResultRow[]): MeasuredClaim[] {
  const partner = createBaselineLookup(rows);
  const groups = groupAcrossSeeds(rows);
  return CLAIMS.flatMap((each) => {
    const [group, divisor] = [each.policy, each.dividedBy].map((name) =>
      groups.find(({ part, policy }) => part === each.part && policy === name),
    );
    if (group === undefined) return [];
    const measure = divisor ? quotientOf(each.measure, divisor, partner) : each.measure;
    return [{ claim: each, intervals: measureGroup(group, measure, partner) }];
  });
}

/** Divides a run's value by that of the run of `divisor` which has the same baseline. */
function quotientOf(measure: Measure, divisor: SeedGroup, partner: BaselineLookup): Measure {
  const divisors = new Map(
    divisor.rows.map((row) => [partner(row), measure.of(row.summary, partner(row))]),
  );
  return { ...measure, of: (run, baseline) => measure.of(run, baseline) / divisors.get(baseline)! };
}

/** Says which of the paper's figures we reproduce, and which we do not. */
function findingOf(claims: readonly MeasuredClaim[]): string {
  const stated = claims.filter(({ claim: each }) => each.paper !== undefined);
  const listOf = (wanted: boolean): string =>
    stated
      .filter((each) => isMatch(each) === wanted)
      .map(({ claim: each, intervals }) => {
        const ours = formatMeasure(intervals.value.mean, each.measure.name);
        return `${each.figure} (ours ${ours}, paper ${paperText(each, true)})`;
      })
      .join('; ') || 'nothing';
  return `Matches the paper within ${100 * MAX_DEVIATION} %: ${listOf(true)}. Does not match: ${listOf(false)}.`;
}

function isMatch({ claim: { paper = 0, about }, intervals: { value } }: MeasuredClaim): boolean {
  if (about === 'close to') return Math.abs(value.mean - paper) <= MAX_CLOSE_MS;
  if (about === 'more than' && value.mean > paper) return true;
  return Math.abs(value.mean / paper - 1) <= MAX_DEVIATION;
}

/** Builds paper.csv, in which each row compares a number from the paper with our result. */
function claimTable(claims: readonly MeasuredClaim[]): ResultTable {
  return {
    name: 'paper',
    title: 'The figures of the paper beside ours (means over seeds, 95 % confidence intervals)',
    columns: ['figure', 'policy', 'unit', 'paper', 'seeds', 'ours', 'low', 'high', 'min', 'max'],
    rows: claims.map(({ claim: each, intervals: { value, min, max } }) => [
      each.figure,
      each.policy,
      unitOf(each.measure.name),
      paperText(each, false),
      value.count,
      value.mean,
      value.low,
      value.high,
      min,
      max,
    ]),
  };
}

async function seasonFigures(rows: readonly ResultRow[]): Promise<Figure[]> {
  const runs = [];
  for (const row of rows) runs.push(await loadRun(row.folder, row.policy.label));
  if (runs.length === 0) return [];
  return [gpuHoursFigure(runs), moneyFigure(runs)].map((figure) => ({
    ...figure,
    name: `season-${figure.name}`,
    title: `A season: ${figure.title}`,
  }));
}
