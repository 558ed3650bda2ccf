import { AUTO } from '../../core/policies/auto.ts';
import { counted } from '../../core/text.ts';
import { minutesText, summaryValue } from '../../sim/record/measures.ts';
import { textTable } from '../../traces/files/text-table.ts';
import { barsFigure, type Figure, type MapField, mapFigure } from '../figures/index.ts';
import { type Group, groupsOf } from '../report/comparison.ts';
import type { Findings, Table } from '../report/findings.ts';
import { bootstrapInterval, type Interval } from '../statistics.ts';
import type { ResultRow } from '../store/result.ts';

export const BASELINE = 'culling-saved';
export const OURS = AUTO.name;
/** The names of the study's matrices. */
export const PART = { map: 'map', rivals: 'rivals', servers: 'servers' } as const;

/** A policy loses where it has more than this multiple of another's waiting or cost. */
const LOSS = 1.2;
const GOAL_WAIT_SHARE = 0.1;
const GOAL_SERVER_SHARE = 0.5;
const SIZED_MINUTES = 2;

/** One policy's means over the seeds at one point. */
interface Result extends Group {
  readonly wait: Interval;
  readonly worst: Interval;
  readonly gpuHours: number;
}

/** The results of all policies with one workload, cluster and model size. */
interface Point {
  readonly all: readonly Result[];
  readonly ours: Result;
  readonly base: Result;
}

function resultOf(group: Group): Result {
  const over = (column: string): Interval =>
    bootstrapInterval(group.rows.map(({ summary }) => summaryValue(summary, column)));
  return {
    ...group,
    wait: over('daily_wait_minutes'),
    worst: over('worst_user_daily_wait_minutes'),
    gpuHours: over('paid_gpu_hours').mean,
  };
}

function placeOf({ cluster, trace, options }: Group): string {
  return `${cluster}, ${trace}, ${options}`;
}

function pointsOf(results: readonly Result[], part: string): Point[] {
  const own = results.filter((each) => each.part === part);
  return own
    .filter(({ policy }) => policy === OURS)
    .map((ours) => {
      const all = own.filter((each) => placeOf(each) === placeOf(ours));
      return { all, ours, base: all.find(({ policy }) => policy === BASELINE)! };
    });
}

function isLoss({ ours, base }: Point): boolean {
  return ours.wait.mean > LOSS * base.wait.mean || ours.gpuHours > LOSS * base.gpuHours;
}

/** The tables, figures and goals of the study `map`. `about` describes its clusters. */
export function concludeMap(rows: readonly ResultRow[], about: string): Findings {
  const results = groupsOf(rows).map(resultOf);
  const [map, rivals] = [pointsOf(results, PART.map), pointsOf(results, PART.rivals)];
  const { ours, base } = rivals[0]!;
  const tables = [rivalTable(rivals), pointTable(map)];
  const losses = map.filter(isLoss);
  const sized = fewestServers(pointsOf(results, PART.servers));
  const share = ours.wait.mean / base.wait.mean;
  const unfinished = rows.filter(({ summary }) => summary['completed'] !== summary['cells']).length;
  return {
    finding: `In a ${ours.trace} on ${ours.cluster}, a user waits ${minutesText(ours.wait.mean)} minutes a day under ${OURS}, against ${minutesText(base.wait.mean)} under ${BASELINE}. ${OURS} loses at ${losses.length} of the map's ${map.length} points.`,
    tables: [...tables, exactTable(results)],
    figures: [
      mapFigure(
        'Who waits least',
        `The numbers are the minutes waited per user and day under ${OURS} and under ${BASELINE}. Policies within ${LOSS} times the least waiting count as equal. A frame marks where ${OURS} has more than ${LOSS} times the waiting or cost of ${BASELINE}. ${about}`,
        map.map(fieldOf),
      ),
      rivalFigure(rivals),
    ],
    lines: [
      ...tables.flatMap(({ title, columns, rows: shown }) => [title, textTable(columns, shown)]),
      goal(
        `${GOAL_WAIT_SHARE} of the waiting in the ${ours.trace}`,
        share.toFixed(3),
        share <= GOAL_WAIT_SHARE,
      ),
      goal(
        `${GOAL_SERVER_SHARE} of the servers`,
        sized.share.toFixed(2),
        sized.share <= GOAL_SERVER_SHARE,
      ),
      goal(
        `no point above ${LOSS} times the waiting or cost`,
        `${losses.length} above`,
        losses.length === 0,
      ),
    ],
    remarks: [
      ...(unfinished > 0 ? [`Warning: ${unfinished} runs did not complete all their cells.`] : []),
      sized.text,
      `Means over ${counted(ours.rows.length, 'generated day')}, with 95 % bootstrap intervals. Waiting includes suspension. ${OURS} ${AUTO.summary}.`,
      'Simulated users wait as long as it takes, and never free a GPU by hand. Plain sharing of GPUs without a scheduler is not modelled. The times to park and restore a model are guesses.',
    ],
  };
}

function goal(wanted: string, found: string, isMet: boolean): string {
  return `Goal against ${BASELINE}: ${wanted}. Found: ${found}, ${isMet ? 'met' : 'MISSED'}.`;
}

/** The smallest of the tried clusters on which users wait little. `points` ascend by size. */
function fewestServers(points: readonly Point[]): { text: string; share: number } {
  const hostsOf = ({ ours }: Point): number => ours.rows[0]!.config.hosts;
  const fewest = (side: 'ours' | 'base'): { hosts: number; text: string } => {
    const found = points.find((point) => point[side].wait.mean <= SIZED_MINUTES);
    if (found === undefined)
      return { hosts: Number.NaN, text: `more than ${hostsOf(points.at(-1)!)}` };
    return {
      hosts: hostsOf(found),
      text: `${found === points[0] ? 'at most ' : ''}${hostsOf(found)}`,
    };
  };
  const [ours, base] = [fewest('ours'), fewest('base')];
  return {
    text: `For ${SIZED_MINUTES} minutes of waiting per user and day, a ${points[0]!.ours.trace} needs ${ours.text} servers under ${OURS}, and ${base.text} under ${BASELINE}.`,
    share: ours.hosts / base.hosts,
  };
}

function costText({ gpuHours }: Result, base: Result): string {
  return `${(gpuHours / base.gpuHours).toFixed(2)}×`;
}

function fieldOf(point: Point): MapField {
  const { all, ours, base } = point;
  const least = Math.min(...all.map(({ wait }) => wait.mean));
  const best = all.filter(({ wait }) => wait.mean <= LOSS * least);
  const isTie = best.includes(ours) && best.includes(base);
  return {
    panel: `${ours.trace}: minutes a day, ${OURS} vs ${BASELINE}`,
    row: ours.cluster,
    column: ours.options,
    winner: isTie
      ? undefined
      : ([ours, base].find((each) => best.includes(each)) ?? best[0]!).policy,
    lines: [
      `${minutesText(ours.wait.mean)} vs ${minutesText(base.wait.mean)}`,
      ...(ours.rows[0]!.config.fixed ? [] : [`cost ${costText(ours, base)}`]),
    ],
    isFramed: isLoss(point),
  };
}

function rivalFigure(points: readonly Point[]): Figure {
  return barsFigure(
    'rivals',
    'Minutes waited per user and day',
    `${BASELINE} stops a kernel after 30 idle minutes, unless its name gives another time. With "imports", a restarted kernel first imports its libraries. Under culling, the time to make lost variables again is not counted.`,
    points.map(({ all, ours }) => ({
      title: `A ${ours.trace} on ${ours.cluster}, ${ours.options}`,
      unit: 'minutes waited per user and day',
      values: all.map(({ policy, wait }) => ({ group: policy, policy, value: wait })),
    })),
  );
}

function intervalText({ mean, low, high, count }: Interval): string {
  return minutesText(mean) + (count > 1 ? ` [${minutesText(low)}, ${minutesText(high)}]` : '');
}

function rivalTable(points: readonly Point[]): Table {
  return {
    name: 'rivals',
    title: `Minutes waited per user and day on ${points[0]!.ours.cluster}`,
    isForPeople: true,
    columns: ['policy', ...points.flatMap(({ ours }) => [ours.trace, 'worst-off user'])],
    rows: points[0]!.all.map(({ policy }, at) => [
      policy,
      ...points.flatMap(({ all }) => [
        intervalText(all[at]!.wait),
        minutesText(all[at]!.worst.mean),
      ]),
    ]),
  };
}

function pointTable(points: readonly Point[]): Table {
  return {
    name: 'points',
    title: `Minutes waited per user and day (and cost against ${BASELINE}) at each point`,
    isForPeople: true,
    columns: ['point', ...points[0]!.all.map(({ policy }) => policy), `${OURS} loses`],
    rows: points.map((point) => [
      placeOf(point.ours),
      ...point.all.map(
        (each) =>
          minutesText(each.wait.mean) +
          (each === point.base ? '' : ` (${costText(each, point.base)})`),
      ),
      isLoss(point) ? 'yes' : '',
    ]),
  };
}

function exactTable(results: readonly Result[]): Table {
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
    ],
    rows: results.map(({ wait, worst, gpuHours, ...group }) => [
      ...names.map((name) => group[name]),
      wait.mean,
      wait.low,
      wait.high,
      worst.mean,
      gpuHours,
    ]),
  };
}
