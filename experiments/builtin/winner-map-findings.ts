import { AUTO_POLICY_DESCRIPTION } from '../../core/auto-policy.ts';
import { minBy } from '../../core/min-by.ts';
import { pluralize } from '../../core/number-text.ts';
import { minutesText, summaryValue } from '../../sim/record/measures.ts';
import { textTable } from '../../util/text/text-table.ts';
import { barsFigure, type Figure, type WinnerMapCell, winnerMapFigure } from '../figures/index.ts';
import { groupAcrossSeeds, type SeedGroup } from '../report/comparison.ts';
import type { Findings, ResultTable } from '../report/findings.ts';
import { type ConfidenceInterval, tInterval } from '../statistics.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  ASSUMPTIONS_TEXT,
  CULLING_POLICY_NAME,
  EVALUATED_POLICY_NAME,
  goalOutcomeText,
  LOST_MINUTES_COLUMN,
  meanOverDays,
  minutesIntervalText,
  PLAIN_POLICY_NAME,
  tieSuffix,
} from './one-server-setup.ts';

/** The names of the study's matrices. */
export const MAP_MATRIX_NAMES = { map: 'map', rivals: 'rivals', servers: 'servers' } as const;

/** A policy loses where it has more than this multiple of another's lost time or cost. */
const LOSS = 1.2;
const SIZED_MINUTES = 2;

/** One policy's means over the seeds at one point. */
interface Result extends SeedGroup {
  readonly lost: ConfidenceInterval;
  readonly gpuHours: number;
}

/** The results of all policies with one workload, cluster and model size. */
interface Point {
  readonly all: readonly Result[];
  readonly ours: Result;
  /** the better of the two rivals */
  readonly base: Result;
}

function resultOf(group: SeedGroup): Result {
  const { rows } = group;
  return {
    ...group,
    lost: meanOverDays(rows, LOST_MINUTES_COLUMN),
    gpuHours: meanOverDays(rows, 'paid_gpu_hours').mean,
  };
}

function placeOf({ cluster, trace, options }: SeedGroup): string {
  return `${cluster}, ${trace}, ${options}`;
}

function pointsOf(results: readonly Result[], part: string): Point[] {
  const own = results.filter((each) => each.part === part);
  return own
    .filter(({ policy }) => policy === EVALUATED_POLICY_NAME)
    .map((ours) => {
      const all = own.filter((each) => placeOf(each) === placeOf(ours));
      const rivals = all.filter(
        ({ policy }) => policy === CULLING_POLICY_NAME || policy === PLAIN_POLICY_NAME,
      );
      return { all, ours, base: minBy(rivals, ({ lost }) => [lost.mean])! };
    });
}

/**
 * Whether `column` is more than LOSS times the rival's value, judged by the 95 % confidence
 * interval of the differences between days with the same seed.
 */
function exceeds(own: Result, rival: Result, column: string): boolean {
  const excess = own.rows.map(({ seed, summary }) => {
    const sameDay = rival.rows.find((row) => row.seed === seed)!;
    return summaryValue(summary, column) - LOSS * summaryValue(sameDay.summary, column);
  });
  return tInterval(excess).low > 0;
}

function isLoss({ ours, base }: Point): boolean {
  return exceeds(ours, base, LOST_MINUTES_COLUMN) || exceeds(ours, base, 'paid_gpu_hours');
}

/** The tables, figures and goals of the study `map`. `about` describes its clusters. */
export function analyzeMapStudy(rows: readonly ResultRow[], about: string): Findings {
  const results = groupAcrossSeeds(rows).map(resultOf);
  const [map, rivals] = [
    pointsOf(results, MAP_MATRIX_NAMES.map),
    pointsOf(results, MAP_MATRIX_NAMES.rivals),
  ];
  const { ours, base } = rivals[0]!;
  const tables = [rivalTable(rivals), pointTable(map)];
  const losses = map.filter(isLoss);
  const fixedLosses = losses.filter((each) => each.ours.rows[0]!.config.fixed).length;
  const unfinished = rows.filter(({ summary }) => summary['completed'] !== summary['cells']).length;
  return {
    finding: `In a ${ours.trace} on ${ours.cluster}, a user loses ${minutesText(ours.lost.mean)} minutes a day under ${EVALUATED_POLICY_NAME}, against ${minutesText(base.lost.mean)} under ${base.policy}${tieSuffix(ours.rows, base.rows, LOST_MINUTES_COLUMN)}. The intervals show ${EVALUATED_POLICY_NAME} to be worse than the better rival at ${losses.length} of the map's ${map.length} points.`,
    tables: [...tables, exactTable(results)],
    figures: [
      winnerMapFigure(
        'Who loses least',
        `Columns give the size of a model and of a GPU. The numbers are the minutes lost per user and day under ${EVALUATED_POLICY_NAME} and under the better of ${PLAIN_POLICY_NAME} and ${CULLING_POLICY_NAME}. Policies within ${LOSS} times the least loss count as equal. A frame marks where ${EVALUATED_POLICY_NAME} has more than ${LOSS} times that rival's loss or cost. A difference counts only if its 95 % interval supports it, so few days give many ties. ${about}`,
        map.map(fieldOf),
      ),
      rivalFigure(rivals),
    ],
    lines: [
      ...tables.flatMap(({ title, columns, rows: shown }) => [title, textTable(columns, shown)]),
      goalOutcomeText(
        'the better rival',
        `no point with fixed hosts above ${LOSS} times its minutes lost`,
        `${fixedLosses} above`,
        fixedLosses === 0,
      ),
    ],
    remarks: [
      ...(unfinished > 0 ? [`Warning: ${unfinished} runs did not complete all their cells.`] : []),
      fewestServers(pointsOf(results, MAP_MATRIX_NAMES.servers)),
      `Means over ${pluralize(ours.rows.length, 'generated day')}, with 95 % intervals. ${EVALUATED_POLICY_NAME} ${AUTO_POLICY_DESCRIPTION.summary}.`,
      ASSUMPTIONS_TEXT,
    ],
  };
}

/** The smallest of the tried clusters on which users lose little. `points` ascend by size. */
function fewestServers(points: readonly Point[]): string {
  const hostsOf = ({ ours }: Point): number => ours.rows[0]!.config.hosts;
  const fewest = (name: string): string => {
    const found = points.find(({ all }) =>
      all.some(({ policy, lost }) => policy === name && lost.mean <= SIZED_MINUTES),
    );
    if (found === undefined) return `more than ${hostsOf(points.at(-1)!)}`;
    return `${found === points[0] ? 'at most ' : ''}${hostsOf(found)}`;
  };
  return `For ${SIZED_MINUTES} minutes lost per user and day, a ${points[0]!.ours.trace} needs ${fewest(EVALUATED_POLICY_NAME)} servers under ${EVALUATED_POLICY_NAME}, ${fewest(PLAIN_POLICY_NAME)} under ${PLAIN_POLICY_NAME}, and ${fewest(CULLING_POLICY_NAME)} under ${CULLING_POLICY_NAME}.`;
}

function costText({ gpuHours }: Result, base: Result): string {
  return `${(gpuHours / base.gpuHours).toFixed(2)}×`;
}

function fieldOf(point: Point): WinnerMapCell {
  const { all, ours, base } = point;
  const { gpuSizeMb, stateMedianMb } = ours.rows[0]!.config;
  const leader = minBy(all, ({ lost }) => [lost.mean])!;
  const best = all.filter((each) => !exceeds(each, leader, LOST_MINUTES_COLUMN));
  const isTie = best.includes(ours) && best.includes(base);
  return {
    panel: `${ours.trace}: minutes a day, ${EVALUATED_POLICY_NAME} vs the better rival`,
    row: ours.cluster,
    column: gpuSizeMb === 0 ? ours.options : `${stateMedianMb / 1000} on ${gpuSizeMb / 1000} GB`,
    winner: isTie
      ? undefined
      : ([ours, base].find((each) => best.includes(each)) ?? best[0]!).policy,
    lines: [
      `${minutesText(ours.lost.mean)} vs ${minutesText(base.lost.mean)}`,
      ...(ours.rows[0]!.config.fixed ? [] : [`cost ${costText(ours, base)}`]),
    ],
    isFramed: isLoss(point),
  };
}

function rivalFigure(points: readonly Point[]): Figure {
  return barsFigure(
    'rivals',
    'Minutes lost per user and day',
    `${CULLING_POLICY_NAME} stops a kernel after 30 idle minutes, unless its name gives another time. With "imports", a restarted kernel first imports its libraries. Under culling, the time to make lost variables again is not counted.`,
    points.map(({ all, ours }) => ({
      title: `A ${ours.trace} on ${ours.cluster}, ${ours.options}`,
      unit: 'minutes lost per user and day',
      values: all.map(({ policy, lost }) => ({ group: policy, policy, value: lost })),
    })),
  );
}

function rivalTable(points: readonly Point[]): ResultTable {
  return {
    name: 'rivals',
    title: `Minutes lost per user and day on ${points[0]!.ours.cluster}`,
    isForPeople: true,
    columns: ['policy', ...points.flatMap(({ ours }) => [ours.trace, 'worst-off user'])],
    rows: points[0]!.all.map(({ policy }, at) => [
      policy,
      ...points.flatMap(({ all }) => [
        minutesIntervalText(all[at]!.lost),
        minutesText(meanOverDays(all[at]!.rows, 'worst_user_daily_lost_minutes').mean),
      ]),
    ]),
  };
}

function pointTable(points: readonly Point[]): ResultTable {
  const policies = [...new Set(points.flatMap(({ all }) => all.map(({ policy }) => policy)))];
  return {
    name: 'points',
    title: 'Minutes lost per user and day (and cost against the better rival) at each point',
    isForPeople: true,
    columns: ['point', ...policies, `${EVALUATED_POLICY_NAME} loses`],
    rows: points.map((point) => [
      placeOf(point.ours),
      ...policies.map((name) => {
        const result = point.all.find(({ policy }) => policy === name);
        return result ? `${minutesText(result.lost.mean)} (${costText(result, point.base)})` : '-';
      }),
      isLoss(point) ? 'yes' : '',
    ]),
  };
}

function exactTable(results: readonly Result[]): ResultTable {
  const names = ['part', 'cluster', 'trace', 'options', 'policy'] as const;
  return {
    name: 'map',
    title: 'All means, with 95 % intervals',
    columns: [
      ...names,
      'daily_wait_minutes',
      'low_daily_wait_minutes',
      'high_daily_wait_minutes',
      'worst_user_daily_wait_minutes',
      'paid_gpu_hours',
      'daily_lost_minutes',
      'low_daily_lost_minutes',
      'high_daily_lost_minutes',
      'oom_errors',
      'gpu_size_mb',
    ],
    rows: results.map(({ lost, gpuHours, rows, ...group }) => [
      ...names.map((name) => group[name]),
      ...boundsOf(meanOverDays(rows, 'daily_wait_minutes')),
      meanOverDays(rows, 'worst_user_daily_wait_minutes').mean,
      gpuHours,
      ...boundsOf(lost),
      meanOverDays(rows, 'oom_errors').mean,
      rows[0]!.config.gpuSizeMb,
    ]),
  };
}

function boundsOf({ mean, low, high }: ConfidenceInterval): number[] {
  return [mean, low, high];
}
