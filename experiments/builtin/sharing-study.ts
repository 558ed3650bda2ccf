import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { minutesText } from '../../sim/record/measures.ts';
import type { PeopleProfileName } from '../../traces/synthesize/lab-and-class-traces.ts';
import { textTable } from '../../util/text/text-table.ts';
import { barsFigure } from '../figures/index.ts';
import type { Matrix } from '../matrix/matrix.ts';
import { groupAcrossSeeds, type SeedGroup } from '../report/comparison.ts';
import type { Findings, ResultTable } from '../report/findings.ts';
import type { Study } from '../report/study.ts';
import type { ConfidenceInterval } from '../statistics.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  ASSUMPTIONS_TEXT,
  CLASS_PROFILE_NAME,
  CLASS_USER_COUNT,
  CULLING_POLICY_NAME,
  DEFAULT_DAY_COUNT,
  DEFAULT_SERVER,
  dayTraceEntry,
  EVALUATED_POLICY_NAME,
  goalOutcomeText,
  heldOutSeeds,
  LOST_MINUTES_COLUMN,
  meanOverDays,
  minutesIntervalText,
  OOM_ERRORS_COLUMN,
  PLAIN_POLICY_NAME,
  parkingConfigForRam,
  serverConfig,
  tieSuffix,
} from './one-server-setup.ts';
import { policyEntries, type StudyOptions, studyCommandOf } from './study-workloads.ts';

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
  'a host with 32 GB of RAM': parkingConfigForRam(32),
  'the driver cannot park': { parking: false },
};
const VARIATIONS = {
  'full load': { cellGpuLoad: 1 },
  'no notebook moves': { stayingShare: 1 },
  'peaks up to twice the model': { peakShare: 1 },
  'culling after 10 minutes': { reclaimAfterMs: 600_000 },
  'parking four times as slow': {
    parkMs: 12_000,
    unparkMs: 12_000,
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
  const days = options.seeds ?? DEFAULT_DAY_COUNT;
  const matrix = (name: string, profiles: PeopleProfileName[], sets: Assumptions): Matrix => ({
    name,
    traces: profiles.map((profile) => dayTraceEntry(profile, profile, CLASS_USER_COUNT)),
    policies:
      name === PART.profiles
        ? policyEntries(PLAIN_POLICY_NAME, CULLING_POLICY_NAME, EVALUATED_POLICY_NAME)
        : policyEntries(PLAIN_POLICY_NAME, EVALUATED_POLICY_NAME),
    clusters: [{ label: 'one server', config: serverConfig(DEFAULT_SERVER) }],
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
      matrix(
        PART.profiles,
        [CLASS_PROFILE_NAME, 'lab', 'class', 'lab-run-all', 'class-run-all'],
        AS_ASSUMED,
      ),
      matrix(PART.profiles, ['lab-mixed', 'class-mixed'], {
        'GPUs of 48 GB': { gpuSizeMb: 48_000 },
      }),
      matrix(PART.cramped, ['class'], CRAMPED),
      matrix(PART.assumptions, [CLASS_PROFILE_NAME, 'lab-run-all'], VARIATIONS),
    ],
    command: studyCommandOf('sharing', options),
    conclude: async (rows) => conclude(rows),
  };
}

function conclude(rows: readonly ResultRow[]): Findings {
  const groups = groupAcrossSeeds(rows);
  const rivalOf = ({ part, trace, options }: SeedGroup, policy: string): SeedGroup | undefined =>
    groups.find(
      (each) =>
        each.policy === policy &&
        each.part === part &&
        each.trace === trace &&
        each.options === options,
    );
  const ours = groups.filter(({ policy }) => policy === EVALUATED_POLICY_NAME);
  const table: ResultTable = {
    name: 'sharing',
    title: 'Minutes lost per user and day, and out-of-memory errors per day',
    isForPeople: true,
    columns: [
      'workload',
      'days',
      EVALUATED_POLICY_NAME,
      PLAIN_POLICY_NAME,
      CULLING_POLICY_NAME,
      `errors, ${EVALUATED_POLICY_NAME}`,
      `errors, ${PLAIN_POLICY_NAME}`,
    ],
    rows: ours.map((own) => [
      `${own.trace}, ${own.options}`,
      own.rows.length,
      ...[EVALUATED_POLICY_NAME, PLAIN_POLICY_NAME, CULLING_POLICY_NAME].map((policy) => {
        const rival = rivalOf(own, policy);
        return rival === undefined ? '-' : minutesIntervalText(lostBy(rival));
      }),
      ...[own, rivalOf(own, PLAIN_POLICY_NAME)!].map((each) => errorsOf(each).toFixed(2)),
    ]),
  };
  const unfinished = rows.filter(({ summary }) => summary['completed'] !== summary['cells']).length;
  const lesson = ours.find(
    ({ part, trace }) => part === PART.profiles && trace === CLASS_PROFILE_NAME,
  )!;
  const plain = rivalOf(lesson, PLAIN_POLICY_NAME)!;
  const errors = `${errorsOf(lesson).toFixed(2)} errors a day against ${errorsOf(plain).toFixed(2)}${tieSuffix(lesson.rows, plain.rows, OOM_ERRORS_COLUMN)}`;
  const minutes = `${minutesText(lostBy(lesson).mean)} minutes lost against ${minutesText(lostBy(plain).mean)}${tieSuffix(lesson.rows, plain.rows, LOST_MINUTES_COLUMN)}`;
  return {
    finding: `A lesson of ${CLASS_USER_COUNT} under ${EVALUATED_POLICY_NAME} and ${PLAIN_POLICY_NAME}: ${errors}, and ${minutes}.`,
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
            values: [EVALUATED_POLICY_NAME, PLAIN_POLICY_NAME, CULLING_POLICY_NAME].map(
              (policy) => ({
                group: policy,
                policy,
                value: lostBy(rivalOf(own, policy)!),
              }),
            ),
          })),
      ),
    ],
    lines: [
      table.title,
      textTable(table.columns, table.rows),
      goalOutcomeText(
        PLAIN_POLICY_NAME,
        `on a lesson, under ${GOAL_ERRORS} errors a day and fewer minutes lost`,
        `${errors}, and ${minutes}`,
        errorsOf(lesson) < GOAL_ERRORS && lostBy(lesson).mean < lostBy(plain).mean,
      ),
      ...ours
        .filter(({ part }) => part === PART.cramped)
        .map((own) => crampedGoal(own, rivalOf(own, PLAIN_POLICY_NAME)!)),
    ],
    remarks: [
      ...(unfinished > 0 ? [`Warning: ${unfinished} runs did not complete all their cells.`] : []),
      ASSUMPTIONS_TEXT,
    ],
  };
}

function lostBy({ rows }: SeedGroup): ConfidenceInterval {
  return meanOverDays(rows, LOST_MINUTES_COLUMN);
}

function errorsOf({ rows }: SeedGroup): number {
  return meanOverDays(rows, OOM_ERRORS_COLUMN).mean;
}

function crampedGoal(own: SeedGroup, plain: SeedGroup): string {
  const factor = lostBy(own).mean / lostBy(plain).mean;
  const wanted = `${GOAL_CRAMPED_FACTOR} times the minutes lost (${own.trace}, ${own.options})`;
  return goalOutcomeText(
    PLAIN_POLICY_NAME,
    wanted,
    factor.toFixed(2),
    factor <= GOAL_CRAMPED_FACTOR,
  );
}
