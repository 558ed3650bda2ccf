import { unitOf } from '../../core/record/columns.ts';
import { measureNamed } from '../../sim/record/measures.ts';
import { type BarPanelData, barsFigure, type Figure } from '../figures/index.ts';
import { type Matrix, SINGLE_EMPTY_OPTION_SET } from '../matrix/matrix.ts';
import {
  createBaselineLookup,
  groupAcrossSeeds,
  measureGroup,
  type SeedGroup,
} from '../report/comparison.ts';
import { measureDisplayFormat } from '../report/default-analysis.ts';
import type { ResultTable } from '../report/findings.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  allSessionSplitRules,
  PAPER_CLUSTER,
  policyEntries,
  type SessionSplitRule,
  type StudyOptions,
  seedsUpTo,
  splitRuleLabel,
  tracesBySplitRule,
} from './study-workloads.ts';

/**
 * Name of the group of runs that tests how savings depend on where a trace's notebook sessions are
 * split and when they close.
 */
export const SESSION_SPLIT_MATRIX_NAME = 'cuts';

/** Defines the runs that measure GPU savings for each way of splitting a trace's sessions. */
export function sessionSplitMatrix(options: StudyOptions, seeds: number): Matrix {
  return {
    name: SESSION_SPLIT_MATRIX_NAME,
    traces: tracesBySplitRule(options),
    policies: policyEntries('reservation', 'notebookos', 'lcp'),
    clusters: [PAPER_CLUSTER],
    options: SINGLE_EMPTY_OPTION_SET,
    seeds: seedsUpTo(seeds),
    resample: true,
    cells: 'none',
  };
}

const SAVINGS = ['saved_gpu_hours', 'saved_share', 'saved_cost_share'];

/**
 * Builds savings.csv: each policy's savings against reservation, for each way of splitting
 * sessions.
 */
export function savingsTable(rows: readonly ResultRow[]): ResultTable {
  const { groups, partner } = cutGroups(rows);
  const lines = groups.flatMap((group) =>
    SAVINGS.map(measureNamed).map((measure) => {
      const { value, min, max } = measureGroup(group, measure, partner);
      const { mean, low, high, count } = value;
      const where = [group.trace, group.policy, measure.name, unitOf(measure.name)];
      return [...where, count, mean, low, high, min, max];
    }),
  );
  return {
    name: 'savings',
    title: 'What is saved against reservation, by where sessions are cut',
    columns: [
      'sessions',
      'policy',
      'measure',
      'unit',
      'seeds',
      'mean',
      'low',
      'high',
      'min',
      'max',
    ],
    rows: lines,
  };
}

/** The lowest and highest mean of `measure` for `policy`, over all ways of splitting sessions. */
export function savingsRange(
  rows: readonly ResultRow[],
  policy: string,
  measure: string,
): { readonly low: number; readonly high: number } {
  const { groups, partner } = cutGroups(rows);
  const means = groups
    .filter((group) => group.policy === policy)
    .map((group) => measureGroup(group, measureNamed(measure), partner).value.mean)
    .filter(Number.isFinite);
  return { low: Math.min(...means), high: Math.max(...means) };
}

export function savingsFigure(rows: readonly ResultRow[]): Figure {
  const { groups, partner } = cutGroups(rows);
  const saved = measureNamed('saved_share');
  const { unit, scale } = measureDisplayFormat(saved);
  const measure = (title: string, wanted: (cut: SessionSplitRule) => boolean): BarPanelData => ({
    title,
    unit,
    values: allSessionSplitRules()
      .filter(wanted)
      .flatMap((cut) =>
        groups
          .filter((group) => group.trace === splitRuleLabel(cut) && group.policy !== 'reservation')
          .map((group) => ({
            group: shortLabel(cut),
            policy: group.policy,
            value: scale(measureGroup(group, saved, partner).value),
          })),
      ),
  });
  return barsFigure(
    'savings',
    'GPU-hours saved against reservation, by where sessions are cut',
    'The trace does not say when a notebook was closed. Each group cuts sessions at idle gaps longer than so many hours (never: not at all) and closes them so many minutes after their last cell. Lines are 95 % confidence intervals over seeds.',
    [
      measure('Sessions keep their number of GPUs or change it', (cut) => !cut.splitOnGpuChange),
      measure('Sessions are also cut where the number of GPUs changes', (c) => c.splitOnGpuChange),
    ],
  );
}

function shortLabel({ splitGapHours, endPadMin }: SessionSplitRule): string {
  return `${splitGapHours === undefined ? 'never' : `${splitGapHours} h`} +${endPadMin}`;
}

function cutGroups(rows: readonly ResultRow[]): {
  groups: SeedGroup[];
  partner: ReturnType<typeof createBaselineLookup>;
} {
  const mine = rows.filter((row) => row.matrix === SESSION_SPLIT_MATRIX_NAME);
  const partner = createBaselineLookup(mine);
  return {
    groups: groupAcrossSeeds(mine).filter((group) => group.policy !== 'reservation'),
    partner,
  };
}
