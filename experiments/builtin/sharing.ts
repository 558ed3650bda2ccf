import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { textTable } from '../../traces/files/text-table.ts';
import type { PeopleName } from '../../traces/synthesize/people.ts';
import { barsFigure } from '../figures/index.ts';
import type { Matrix } from '../matrix/matrix.ts';
import { type Group, groupsOf } from '../report/comparison.ts';
import type { Findings, Table } from '../report/findings.ts';
import type { Study } from '../report/study.ts';
import type { Interval } from '../statistics.ts';
import type { ResultRow } from '../store/result.ts';
import { CARRIES_TEXT, type Capacity, capacityOf, capacityText } from './crowds.ts';
import {
  ASSUMPTIONS,
  CULLING,
  day,
  goalText,
  heldOutSeeds,
  intervalText,
  meanOver,
  OURS,
  PLAIN,
  ramConfig,
  serverConfig,
  USUAL_DAYS,
  USUAL_PROFILE,
  USUAL_SERVER,
} from './one-server.ts';
import { commandOf, policies, type StudyOptions } from './workloads.ts';

const GOAL_CAPACITY_FACTOR = 2;
/** Without parking or RAM, a full class should lose at most this multiple of plain sharing's time. */
const GOAL_CRAMPED_FACTOR = 1.2;
/** The share of the days that the sharing study simulates outside its search for capacity. */
const VARIED_SHARE = 0.5;
const PART = {
  capacity: 'capacity',
  profiles: 'profiles',
  cramped: 'cramped',
  assumptions: 'assumptions',
} as const;
/** The sizes of class that are tried under each policy. */
const CLASS_SIZES = { [PLAIN]: [11, 12, 13, 14, 15, 16, 17], [OURS]: [18, 20, 22, 24, 26, 28] };

const AS_ASSUMED = { 'as assumed': {} };
const BUSY_AND_BOUND = { cellGpuLoad: 1, stayingShare: 1 };
const TIDY = { peakShare: 0, oversizedShare: 0, scriptShare: 0 };
const CRAMPED = {
  'a host with 32 GB of RAM': ramConfig(32),
  'the driver cannot park': { parking: false },
};
/** The sets of simulator options under which the study searches for a server's largest class. */
const EXTREMES = {
  ...AS_ASSUMED,
  'full load, no moves': BUSY_AND_BOUND,
  'no peaks, oversized batches or scripts': TIDY,
  'all of these, and no parking': { ...BUSY_AND_BOUND, ...TIDY, parking: false },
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
    traces: profiles.map((profile) => day(profile, profile, USUAL_SERVER.users)),
    policies: name === PART.profiles ? policies(PLAIN, CULLING, OURS) : policies(PLAIN, OURS),
    clusters: [{ label: 'one server', config: serverConfig(USUAL_SERVER) }],
    options: Object.entries(sets).map(([label, config]) => ({ label, config })),
    seeds: heldOutSeeds(name === PART.capacity ? days : Math.ceil(VARIED_SHARE * days)),
    resample: true,
    cells: 'none',
    reports: ['summary.csv'],
  });
  const capacity = Object.entries(CLASS_SIZES).map(([policy, sizes]) => ({
    ...matrix(PART.capacity, [], EXTREMES),
    traces: sizes.map((users) => day(`class of ${users}`, USUAL_PROFILE, users)),
    policies: policies(policy),
  }));
  return {
    name: 'sharing',
    title: 'One server against plain sharing',
    matrices: [
      ...capacity,
      matrix(PART.profiles, ['lab', 'class', 'lab-run-all', 'class-run-all'], AS_ASSUMED),
      matrix(PART.profiles, ['lab-mixed', 'class-mixed'], {
        'GPUs of 48 GB': { gpuSizeMb: 48_000 },
      }),
      matrix(PART.cramped, ['class'], CRAMPED),
      matrix(PART.assumptions, ['lab-run-all', 'class-run-all'], VARIATIONS),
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
  const ours = groups.filter(({ policy, part }) => policy === OURS && part !== PART.capacity);
  const capacities: Table = {
    name: 'capacity',
    title: `The largest class that the server carries; under ${OURS}, only even sizes are tried`,
    isForPeople: true,
    columns: ['assumptions', OURS, PLAIN],
    rows: Object.keys(EXTREMES).map((label) => [
      label,
      ...capacitiesOf(groups, label).map(capacityText),
    ]),
  };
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
  const [mine, plain] = capacitiesOf(groups, Object.keys(AS_ASSUMED)[0]!);
  const carried = `${capacityText(mine)} against ${capacityText(plain)}`;
  return {
    finding: `One server carries a class of ${capacityText(mine)} under ${OURS}, and of ${capacityText(plain)} under ${PLAIN}.`,
    tables: [capacities, table],
    figures: [
      barsFigure(
        'lost',
        'Minutes lost per user and day',
        'Bars are means over generated days, lines their 95 % bootstrap intervals.',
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
      ...[capacities, table].flatMap((each) => [each.title, textTable(each.columns, each.rows)]),
      goalText(
        PLAIN,
        `${GOAL_CAPACITY_FACTOR} times the people`,
        carried,
        plain.max > 0 && mine.max >= GOAL_CAPACITY_FACTOR * plain.max,
      ),
      ...ours
        .filter(({ part }) => part === PART.cramped)
        .map((own) => crampedGoal(own, rivalOf(own, PLAIN)!)),
    ],
    remarks: [
      ...(unfinished > 0 ? [`Warning: ${unfinished} runs did not complete all their cells.`] : []),
      CARRIES_TEXT,
      ASSUMPTIONS,
    ],
  };
}

function lostBy({ rows }: Group): Interval {
  return meanOver(rows, 'daily_lost_minutes');
}

function errorsOf({ rows }: Group): number {
  return meanOver(rows, 'oom_errors').mean;
}

function capacitiesOf(groups: readonly Group[], label: string): [ours: Capacity, plain: Capacity] {
  const crowds = groups
    .filter(({ part, options }) => part === PART.capacity && options === label)
    // Each student opens one notebook.
    .map(({ policy, rows }) => ({
      policy,
      users: Number(rows[0]!.summary['sessions']),
      days: rows,
    }));
  return [capacityOf(crowds, OURS), capacityOf(crowds, PLAIN)];
}

function crampedGoal(own: Group, plain: Group): string {
  const factor = lostBy(own).mean / lostBy(plain).mean;
  const wanted = `${GOAL_CRAMPED_FACTOR} times the minutes lost (${own.trace}, ${own.options})`;
  return goalText(PLAIN, wanted, factor.toFixed(2), factor <= GOAL_CRAMPED_FACTOR);
}
