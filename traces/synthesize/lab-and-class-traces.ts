import {
  defaultResourcesForGpus,
  type ResourceVector,
  resourceVector,
} from '../../core/state/resources.ts';
import type { Trace } from '../native/trace.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import { normalQuantile, seededGenerator, type UniformGenerator } from '../random.ts';
import { drawBatchRunTimesMs, drawPauseMs } from './colab-cell-times.ts';

/**
 * Generates people who work in notebooks, cell by cell. "JuNE" is the study of Titov et al. (arXiv
 * 2507.15831). Every parameter without a source is an assumption. Published results depend on these
 * values: add a profile instead of changing one.
 */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

type Range = readonly [minMs: number, maxMs: number];
type LogNormal = readonly [medianMs: number, sigma: number];

/** Run time of a cell. The mean of 6 s is JuNE's; the distribution is an assumption. */
const RUN: LogNormal = [350, 2.4];
/** Pause after a cell. With the mean of 40 s, cells run 13 % of the time, as in JuNE. */
const PAUSE: LogNormal = [15_000, 1.4];
/** Every cell that runs longer than this needs a GPU. */
const SHORT_MS = 10_000;
/** Makes 61 % of all cells need no GPU. In 50 public notebooks, 62 % showed no sign of one. */
const SHORT_WITHOUT_GPU_SHARE = 2 / 3;
/**
 * Makes 35 % of the cells of the profiles with Run All need no GPU. The helper's check let that
 * share of 1,061 cells of public notebooks run without one.
 */
const RUN_ALL_SHORT_WITHOUT_GPU_SHARE = 0.44;
/** Sizes of models, each with the share of the sessions whose model is at most that large. */
const MIXED_MODELS = [
  [40, 1_000],
  [75, 5_000],
  [90, 14_000],
  [100, 30_000],
] as const;
const BEFORE_FIRST_CELL: Range = [MINUTE_MS, 5 * MINUTE_MS];
const BREAK: Range = [20 * MINUTE_MS, 90 * MINUTE_MS];
/** A student's pause is this many times the lesson's, drawn anew for each pause. */
const PACE: readonly [min: number, max: number] = [0.5, 1.5];
const TRAINING: Range = [HOUR_MS, 8 * HOUR_MS];
const CLOSED_AFTER_MS = 10 * MINUTE_MS;
const LEFT_OPEN_MS = 10 * HOUR_MS;
const WITH_GPU = defaultResourcesForGpus(1000);
const WITHOUT_GPU = resourceVector(500, 4000, 0, 0);

/** How people spend a day. A visit is one user's work on one day, in one notebook. */
interface Habits {
  /** share of the days on which a user comes */
  readonly attendance: number;
  /** time from the start of the day to the start of a visit */
  readonly arrival: Range;
  readonly visit: Range;
  readonly longestCellMs: number;
  /** mean number of breaks for each hour of pauses */
  readonly breaksPerHour: number;
  /** share of the visits that end by starting a long training */
  readonly trainingShare: number;
  /** share of the visits after which the user leaves the notebook open */
  readonly leftOpenShare: number;
}

const HABITS = {
  lab: {
    attendance: 0.6,
    arrival: [0, 7 * HOUR_MS],
    visit: [HOUR_MS, 7 * HOUR_MS],
    longestCellMs: 2 * HOUR_MS,
    breaksPerHour: 0.5,
    trainingShare: 0.2,
    leftOpenShare: 0.3,
  },
  class: {
    attendance: 1,
    arrival: [0, 10 * MINUTE_MS],
    visit: [90 * MINUTE_MS, 90 * MINUTE_MS],
    longestCellMs: 15 * MINUTE_MS,
    breaksPerHour: 0,
    trainingShare: 0,
    leftOpenShare: 0,
  },
} as const satisfies Record<string, Habits>;

/** Generates the cells that a user submits from `fromMs` until leaving at `leavesMs`. */
type Work = (
  request: PeopleRequest,
  fromMs: number,
  leavesMs: number,
  uniform: UniformGenerator,
) => Cell[];

interface PeopleProfile {
  /** With the same `place` and seed, users arrive and leave at the same times in every profile. */
  readonly place: keyof typeof HABITS;
  readonly work: Work;
  /** whether the trace gives each session its own GPU memory */
  readonly hasSizes: boolean;
  /** set if everybody works through the same notebook, which `work` generates once a day */
  readonly isLesson?: true;
}

export const PEOPLE_PROFILE_NAMES = [
  'lab',
  'class',
  'lab-run-all',
  'class-run-all',
  'lab-mixed',
  'class-mixed',
  'class-lesson',
] as const;

export type PeopleProfileName = (typeof PEOPLE_PROFILE_NAMES)[number];

/** The profiles of people at work, by name. */
const PEOPLE: Readonly<Record<PeopleProfileName, PeopleProfile>> = {
  lab: { place: 'lab', work: cellByCell, hasSizes: false },
  class: { place: 'class', work: cellByCell, hasSizes: false },
  'lab-run-all': { place: 'lab', work: withRunAll, hasSizes: false },
  'class-run-all': { place: 'class', work: withRunAll, hasSizes: false },
  'lab-mixed': { place: 'lab', work: withRunAll, hasSizes: true },
  'class-mixed': { place: 'class', work: withRunAll, hasSizes: true },
  'class-lesson': { place: 'class', work: withRunAll, hasSizes: false, isLesson: true },
};

export function isPeopleProfileName(name: string): name is PeopleProfileName {
  return Object.hasOwn(PEOPLE, name);
}

interface PeopleRequest {
  readonly profile: PeopleProfileName;
  readonly users: number;
  readonly days: number;
  readonly seed: number;
  readonly gapFactor: number;
  readonly runFactor: number;
}

interface Cell {
  readonly submitMs: number;
  readonly durationMs: number;
  readonly shape: Readonly<ResourceVector>;
}

/** Each visit has its own random stream, so more users or days leave the other visits unchanged. */
export function synthesizeLabOrClassTrace(request: PeopleRequest): Trace {
  const { profile, users, days, seed } = request;
  const { place, hasSizes, isLesson } = PEOPLE[profile];
  const habits: Habits = HABITS[place];
  const builder = new TraceBuilder();
  for (let user = 1; user <= users; user++)
    for (let day = 1; day <= days; day++) {
      const id = `u${user}-${day}`;
      const uniform = seededGenerator(seed, `${place}/${id}`);
      // The first visit always takes place, so that no trace is empty.
      if (uniform() >= habits.attendance && (user > 1 || day > 1)) continue;
      const startMs = (day - 1) * DAY_MS + within(habits.arrival, uniform);
      const openMs = uniform() < habits.leftOpenShare ? LEFT_OPEN_MS : CLOSED_AFTER_MS;
      const cells = isLesson
        ? followLesson(request, day, startMs, uniform)
        : cellsOfVisit(request, startMs, uniform);
      const endMs = endOf(cells) + openMs;
      const gpuMemoryMb = hasSizes ? drawModelMb(seededGenerator(seed, `model/${id}`)) : undefined;
      const name = isLesson ? `student${user}` : `u${user}`;
      const session = builder.addSession({
        id: `${name}-${day}`,
        user: name,
        startMs,
        endMs,
        shape: WITH_GPU,
        gpuMemoryMb,
      });
      for (const cell of cells) builder.addCell({ session, ...cell });
    }
  return builder.build({
    name: `${profile}-${days}d-${users}-${seed}`,
    source: `synthetic, profile ${profile}, ${users} users, ${days} d, seed ${seed}`,
  });
}

function cellsOfVisit(request: PeopleRequest, startMs: number, uniform: UniformGenerator): Cell[] {
  const { place, work } = PEOPLE[request.profile];
  const habits: Habits = HABITS[place];
  const leavesMs = startMs + within(habits.visit, uniform);
  const trainingMs = uniform() < habits.trainingShare ? within(TRAINING, uniform) : 0;
  const cells = work(request, startMs + within(BEFORE_FIRST_CELL, uniform), leavesMs, uniform);
  if (trainingMs > 0)
    cells.push({ submitMs: endOf(cells) + MINUTE_MS, durationMs: trainingMs, shape: WITH_GPU });
  return cells;
}

/** A student runs all cells of the day's lesson, with pauses of their own. */
function followLesson(
  request: PeopleRequest,
  day: number,
  startMs: number,
  uniform: UniformGenerator,
): Cell[] {
  const lesson = cellsOfVisit(request, 0, seededGenerator(request.seed, `lesson/${day}`));
  const cells: Cell[] = [];
  let endMs = startMs + within(BEFORE_FIRST_CELL, uniform);
  let lessonMs = lesson[0]!.submitMs;
  for (const cell of lesson) {
    const pauseMs = cell.submitMs - lessonMs;
    cells.push({
      ...cell,
      submitMs: endMs + within([PACE[0] * pauseMs, PACE[1] * pauseMs], uniform),
    });
    endMs = endOf(cells);
    lessonMs = cell.submitMs + cell.durationMs;
  }
  return cells;
}

/** The user runs one cell at a time, and pauses after each. */
function cellByCell(
  request: PeopleRequest,
  fromMs: number,
  leavesMs: number,
  uniform: UniformGenerator,
): Cell[] {
  const { breaksPerHour } = HABITS[PEOPLE[request.profile].place];
  const cells: Cell[] = [];
  for (let submitMs = fromMs; submitMs < leavesMs;) {
    const drawnMs = logNormal(RUN, uniform);
    cells.push(cellOf(request, submitMs, drawnMs, uniform() < SHORT_WITHOUT_GPU_SHARE));
    const pauseMs = Math.round(request.gapFactor * logNormal(PAUSE, uniform));
    const takesBreak = uniform() < (breaksPerHour * pauseMs) / HOUR_MS;
    submitMs = endOf(cells) + pauseMs + (takesBreak ? within(BREAK, uniform) : 0);
  }
  return cells;
}

/** The user runs batches of cells. The measured pauses between batches already include breaks. */
function withRunAll(
  request: PeopleRequest,
  fromMs: number,
  leavesMs: number,
  uniform: UniformGenerator,
): Cell[] {
  const cells: Cell[] = [];
  for (let submitMs = fromMs; submitMs < leavesMs;) {
    for (const drawnMs of drawBatchRunTimesMs(uniform)) {
      cells.push(cellOf(request, submitMs, drawnMs, uniform() < RUN_ALL_SHORT_WITHOUT_GPU_SHARE));
      submitMs = endOf(cells);
    }
    submitMs += Math.round(request.gapFactor * drawPauseMs(uniform));
  }
  return cells;
}

function cellOf(
  request: PeopleRequest,
  submitMs: number,
  drawnMs: number,
  mayLackGpu: boolean,
): Cell {
  const { longestCellMs } = HABITS[PEOPLE[request.profile].place];
  const needsGpu = !mayLackGpu || drawnMs > SHORT_MS;
  const runMs = needsGpu ? request.runFactor * drawnMs : drawnMs;
  const durationMs = Math.ceil(Math.min(runMs, longestCellMs));
  return { submitMs, durationMs, shape: needsGpu ? WITH_GPU : WITHOUT_GPU };
}

function drawModelMb(uniform: UniformGenerator): number {
  const percent = 100 * uniform();
  return MIXED_MODELS.find(([upToPercent]) => percent < upToPercent)![1];
}

function endOf(cells: readonly Cell[]): number {
  const { submitMs, durationMs } = cells.at(-1)!;
  return submitMs + durationMs;
}

function within([minMs, maxMs]: Range, uniform: UniformGenerator): number {
  return Math.round(minMs + (maxMs - minMs) * uniform());
}

function logNormal([medianMs, sigma]: LogNormal, uniform: UniformGenerator): number {
  return medianMs * Math.exp(sigma * normalQuantile(uniform()));
}
