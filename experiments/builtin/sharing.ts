import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { minutesText } from '../../sim/record/measures.ts';
import { textTable } from '../../traces/files/text-table.ts';
import type { PeopleName } from '../../traces/synthesize/people.ts';
import { barsFigure } from '../figures/index.ts';
import type { Matrix, OptionSet } from '../matrix/matrix.ts';
import { type Group, groupsOf } from '../report/comparison.ts';
import type { Findings, Table } from '../report/findings.ts';
import type { Study } from '../report/study.ts';
import type { Interval } from '../statistics.ts';
import type { ResultRow } from '../store/result.ts';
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
  USUAL_SERVER,
} from './one-server.ts';
import { commandOf, policies, type StudyOptions } from './workloads.ts';

const GOAL_LOST_SHARE = 0.5;
const GOAL_ERROR_SHARE = 0.1;
/** The variations run on this part of the days. */
const VARIED_SHARE = 0.2;
const PART = { goals: 'goals', profiles: 'profiles', assumptions: 'assumptions' } as const;

const AS_ASSUMED: OptionSet = { label: 'as assumed', config: {} };
const VARIATIONS: Readonly<Record<string, PartialConfig>> = {
  'a cell uses 40 % of a GPU': { cellGpuLoad: 0.4 },
  'switching costs nothing': { switchingShare: 0 },
  'no peaks': { peakShare: 0 },
  'peaks up to twice the model': { peakShare: 1 },
  'full size in the first cell': { growthCells: 1 },
  'an error costs 5 minutes': { oomRetryMs: 300_000 },
  'culling after 10 minutes': { reclaimAfterMs: 600_000 },
  'disk of 1,000 MB/s': { storeWriteMbPerS: 1_000 },
  'parking four times as slow': {
    parkMs: 4_000,
    unparkMs: 4_000,
    parkGbPerS: 0.75,
    unparkGbPerS: 0.75,
  },
  'a host with 64 GB of RAM': ramConfig(64),
  'a host with 32 GB of RAM': ramConfig(32),
  'the driver cannot park': { parking: false },
  'half of the notebooks cannot move': { pinnedShare: 0.5 },
};

/** The `sharing` study: one server against plain sharing, and what the result depends on. */
export function sharingStudy(options: StudyOptions = {}): Study {
  if (options.trace !== undefined)
    throw new NbosError(
      'usage',
      'sharing: this experiment generates its own workloads',
      'Leave --trace out, or give your trace to nbos plan or nbos compare.',
    );
  const days = options.seeds ?? USUAL_DAYS;
  const matrix = (name: string, profiles: PeopleName[], sets: OptionSet[]): Matrix => ({
    name,
    traces: profiles.map((profile) => day(profile, profile, USUAL_SERVER.users)),
    policies: name === PART.assumptions ? policies(PLAIN, OURS) : policies(PLAIN, CULLING, OURS),
    clusters: [{ label: 'one server', config: serverConfig(USUAL_SERVER) }],
    options: sets,
    seeds: heldOutSeeds(name === PART.goals ? days : Math.ceil(VARIED_SHARE * days)),
    resample: true,
    cells: 'none',
    reports: ['summary.csv'],
  });
  const varied = Object.entries(VARIATIONS).map(([label, config]) => ({ label, config }));
  const largeGpus = { label: 'GPUs of 48 GB', config: { gpuSizeMb: 48_000 } };
  return {
    name: 'sharing',
    title: 'One server against plain sharing',
    matrices: [
      matrix(PART.goals, ['lab', 'class'], [AS_ASSUMED]),
      matrix(PART.profiles, ['lab-run-all', 'class-run-all'], [AS_ASSUMED]),
      matrix(PART.profiles, ['lab-mixed', 'class-mixed'], [largeGpus]),
      matrix(PART.assumptions, ['lab', 'class'], [AS_ASSUMED, ...varied]),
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
  const goals = ours.filter(({ part }) => part === PART.goals);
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
  const first = goals[0]!;
  return {
    finding: `In a ${first.trace} on one server, a user loses ${minutesText(lostBy(first).mean)} minutes a day under ${OURS}, against ${minutesText(lostBy(rivalOf(first, PLAIN)!).mean)} under ${PLAIN}.`,
    tables: [table],
    figures: [
      barsFigure(
        'lost',
        'Minutes lost per user and day',
        'Bars are means over generated days, lines their 95 % bootstrap intervals.',
        goals.map((own) => ({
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
      ...goals.flatMap((own) => goalsOf(own, rivalOf(own, PLAIN)!)),
    ],
    remarks: [
      ...(unfinished > 0 ? [`Warning: ${unfinished} runs did not complete all their cells.`] : []),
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

function goalsOf(own: Group, plain: Group): string[] {
  const goal = (share: number, what: string, mine: number, theirs: number): string =>
    goalText(
      PLAIN,
      `${share} of the ${what} in the ${own.trace}`,
      theirs > 0 ? (mine / theirs).toFixed(3) : `${mine} against 0`,
      mine <= share * theirs,
    );
  return [
    goal(GOAL_LOST_SHARE, 'minutes lost', lostBy(own).mean, lostBy(plain).mean),
    goal(GOAL_ERROR_SHARE, 'out-of-memory errors', errorsOf(own), errorsOf(plain)),
  ];
}
