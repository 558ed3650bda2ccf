import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { minutesText } from '../../sim/record/measures.ts';
import { textTable } from '../../traces/files/text-table.ts';
import type { PeopleName } from '../../traces/synthesize/people.ts';
import { barsFigure } from '../figures/index.ts';
import type { Matrix } from '../matrix/matrix.ts';
import { type Group, groupsOf } from '../report/comparison.ts';
import type { Findings, Table } from '../report/findings.ts';
import type { Study } from '../report/study.ts';
import type { Interval } from '../statistics.ts';
import type { ResultRow } from '../store/result.ts';
import {
  ASSUMPTIONS,
  CULLING,
  day,
  ERRORS,
  goalText,
  heldOutSeeds,
  intervalText,
  LESSON,
  LESSON_USERS,
  LOST,
  meanOver,
  OURS,
  PLAIN,
  ramConfig,
  serverConfig,
  tieText,
  USUAL_DAYS,
  USUAL_SERVER,
} from './one-server.ts';
import { commandOf, policies, type StudyOptions } from './workloads.ts';

/** A lesson should have fewer out-of-memory errors a day than this. */
const GOAL_ERRORS = 0.1;
/** Without parking or RAM, a full class should lose at most this multiple of plain sharing's time. */
const GOAL_CRAMPED_FACTOR = 1.2;
const PART = {
  profiles: 'profiles',
  cramped: 'cramped',
  assumptions: 'assumptions',
} as const;

const AS_ASSUMED = { 'as assumed': {} };
const TIDY = { peakShare: 0, oversizedShare: 0, scriptShare: 0 };
const CRAMPED = {
  'a host with 32 GB of RAM': ramConfig(32),
  'the driver cannot park': { parking: false },
};
const VARIATIONS = {
  'full load': { cellGpuLoad: 1 },
  'no notebook moves': { stayingShare: 1 },
  'peaks up to twice the model': { peakShare: 1 },
  'culling after 10 minutes': { reclaimAfterMs: 600_000 },
  'parking four times as slow': {
    parkMs: 4_000,
    unparkMs: 4_000,
    parkGbPerS: 0.75,
    unparkGbPerS: 0.75,
  },
  'no peaks, oversized batches or scripts': TIDY,
  'the same, at full load, without parking': { ...TIDY, cellGpuLoad: 1, parking: false },
  'the same, without moves either': { ...TIDY, cellGpuLoad: 1, parking: false, stayingShare: 1 },
  ...CRAMPED,
};

type Assumptions = Readonly<Record<string, PartialConfig>>;

/** The `sharing` study: one server against plain sharing, and what the result depends on. */
export function sharingStudy(options: StudyOptions = {}): Study {
  if (options.trace !== undefined)
    throw new NbosError(
      'usage',
      'sharing: this experiment generates its own workloads',
      'Leave --trace out, or give your trace to nbos plan or nbos compare.',
    );
  const days = options.seeds ?? USUAL_DAYS;
  const matrix = (name: string, profiles: PeopleName[], sets: Assumptions): Matrix => ({
    name,
    traces: profiles.map((profile) => day(profile, profile, LESSON_USERS)),
    policies: name === PART.profiles ? policies(PLAIN, CULLING, OURS) : policies(PLAIN, OURS),
    clusters: [{ label: 'one server', config: serverConfig(USUAL_SERVER) }],
    options: Object.entries(sets).map(([label, config]) => ({ label, config })),
    seeds: heldOutSeeds(days),
    resample: true,
    cells: 'none',
    reports: ['summary.csv'],
  });
  return {
    name: 'sharing',
    title: 'One server against plain sharing',
    matrices: [
      matrix(PART.profiles, [LESSON, 'lab', 'class', 'lab-run-all', 'class-run-all'], AS_ASSUMED),
      matrix(PART.profiles, ['lab-mixed', 'class-mixed'], {
        'GPUs of 48 GB': { gpuSizeMb: 48_000 },
      }),
      matrix(PART.cramped, ['class'], CRAMPED),
      matrix(PART.assumptions, [LESSON, 'lab-run-all'], VARIATIONS),
    ],
    command: commandOf('sharing', options),
    conclude: async (rows) => conclude(rows),
  };
}

function conclude(rows: readonly ResultRow[]): Findings {
  const groups = groupsOf(rows);
  const rivalOf = ({ part, trace, options }: Group, policy: string): Group | undefined =>
    groups.find(
      (each) =>
        each.policy === policy &&
        each.part === part &&
        each.trace === trace &&
        each.options === options,
    );
  const ours = groups.filter(({ policy }) => policy === OURS);
  const table: Table = {
    name: 'sharing',
    title: 'Minutes lost per user and day, and out-of-memory errors per day',
    isForPeople: true,
    columns: ['workload', 'days', OURS, PLAIN, CULLING, `errors, ${OURS}`, `errors, ${PLAIN}`],
    rows: ours.map((own) => [
      `${own.trace}, ${own.options}`,
      own.rows.length,
      ...[OURS, PLAIN, CULLING].map((policy) => {
        const rival = rivalOf(own, policy);
        return rival === undefined ? '-' : intervalText(lostBy(rival));
      }),
      ...[own, rivalOf(own, PLAIN)!].map((each) => errorsOf(each).toFixed(2)),
    ]),
  };
  const unfinished = rows.filter(({ summary }) => summary['completed'] !== summary['cells']).length;
  const lesson = ours.find(({ part, trace }) => part === PART.profiles && trace === LESSON)!;
  const plain = rivalOf(lesson, PLAIN)!;
  const errors = `${errorsOf(lesson).toFixed(2)} errors a day against ${errorsOf(plain).toFixed(2)}${tieText(lesson.rows, plain.rows, ERRORS)}`;
  const minutes = `${minutesText(lostBy(lesson).mean)} minutes lost against ${minutesText(lostBy(plain).mean)}${tieText(lesson.rows, plain.rows, LOST)}`;
  return {
    finding: `A lesson of ${LESSON_USERS} under ${OURS} and ${PLAIN}: ${errors}, and ${minutes}.`,
    tables: [table],
    figures: [
      barsFigure(
        'lost',
        'Minutes lost per user and day',
        'Bars are means over generated days, lines their 95 % intervals.',
        ours
          .filter(({ part }) => part === PART.profiles)
          .map((own) => ({
            title: own.trace,
            unit: 'minutes lost per user and day',
            values: [OURS, PLAIN, CULLING].map((policy) => ({
              group: policy,
              policy,
              value: lostBy(rivalOf(own, policy)!),
            })),
          })),
      ),
    ],
    lines: [
      table.title,
      textTable(table.columns, table.rows),
      goalText(
        PLAIN,
        `on a lesson, under ${GOAL_ERRORS} errors a day and fewer minutes lost`,
        `${errors}, and ${minutes}`,
        errorsOf(lesson) < GOAL_ERRORS && lostBy(lesson).mean < lostBy(plain).mean,
      ),
      ...ours
        .filter(({ part }) => part === PART.cramped)
        .map((own) => crampedGoal(own, rivalOf(own, PLAIN)!)),
    ],
    remarks: [
      ...(unfinished > 0 ? [`Warning: ${unfinished} runs did not complete all their cells.`] : []),
      ASSUMPTIONS,
    ],
  };
}

function lostBy({ rows }: Group): Interval {
  return meanOver(rows, LOST);
}

function errorsOf({ rows }: Group): number {
  return meanOver(rows, ERRORS).mean;
}

function crampedGoal(own: Group, plain: Group): string {
  const factor = lostBy(own).mean / lostBy(plain).mean;
  const wanted = `${GOAL_CRAMPED_FACTOR} times the minutes lost (${own.trace}, ${own.options})`;
  return goalText(PLAIN, wanted, factor.toFixed(2), factor <= GOAL_CRAMPED_FACTOR);
}
