import type { UniformGenerator } from '../random.ts';
import type { SessionCellCounts } from './cell-counts.ts';
import type { CellTimes } from './session-lifetimes.ts';

/**
 * Index of a synthetic trace's first Saturday. Day 0 is a Tuesday, because both AdobeTrace files
 * begin on Tuesday, 1 June 2021.
 */
const FIRST_WEEKEND_DAY = 4;
const DAY_MIN = 1440;
const CANDIDATES = 4;

/** Limits and preferences for choosing the start times of synthetic sessions. */
export interface StartTimeConstraints {
  /** earliest minute of the trace at which a session may submit its first cell */
  readonly earliestMin: number;
  /** minute of the trace by which every session's last cell must have ended */
  readonly spanMin: number;
  /** how strongly weekdays are preferred, to reproduce the published traces' weekly pattern */
  readonly weekdayPreference: number;
  /**
   * How strongly sessions cluster at the trace's ends; 1 is an arcsine distribution, 0.5 nearly
   * even.
   */
  readonly edgePreference: number;
}

/**
 * Chooses the minute of each session's first submission, so that the session fits into the trace.
 * One of a few random candidates is picked; a candidate that puts more of the session's cells on
 * weekends is less likely.
 */
export function drawStartTimes(
  times: CellTimes,
  sizes: SessionCellCounts,
  lives: Float64Array,
  room: StartTimeConstraints,
  uniform: UniformGenerator,
): Float64Array {
  const starts = new Float64Array(lives.length);
  for (let s = 0; s < lives.length; s++) {
    const slack = Math.max(0, room.spanMin - room.earliestMin - lives[s]!);
    let chosen = 0;
    let total = 0;
    for (let k = 0; k < CANDIDATES; k++) {
      const place = placeInSlack(uniform(), room.edgePreference);
      const start = room.earliestMin + Math.floor(place * (slack + 1));
      const odds = Math.exp(-room.weekdayPreference * weekendShare(times, sizes, s, start));
      total += odds;
      if (uniform() * total < odds) chosen = start;
    }
    starts[s] = chosen;
  }
  return starts;
}

/**
 * Maps the uniform random number `u` to a session's start position, from 0 (earliest possible) to 1
 * (latest possible). A higher `preference` favours both extremes. This imitates real traces, in
 * which many sessions are cut off by the start or end of the recording. Uniform positions would
 * leave the first and last days half empty.
 */
function placeInSlack(u: number, preference: number): number {
  const low = Math.sin((Math.PI / 2) * u) ** (2 * preference);
  const high = Math.cos((Math.PI / 2) * u) ** (2 * preference);
  return Math.min(low / (low + high), 1 - Number.EPSILON);
}

function weekendShare(
  times: CellTimes,
  sizes: SessionCellCounts,
  s: number,
  start: number,
): number {
  let minute = start;
  let weekend = 0;
  for (let c = sizes.firstCell[s]!; c < sizes.firstCell[s + 1]!; c++) {
    if (isWeekend(minute)) weekend++;
    minute += times.duration[c]! + times.think[c]!;
  }
  return weekend / sizes.cells[s]!;
}

/** Whether a minute of the trace falls on a Saturday or Sunday. */
export function isWeekend(minute: number): boolean {
  const day = Math.floor(minute / DAY_MIN) % 7;
  return day === FIRST_WEEKEND_DAY || day === FIRST_WEEKEND_DAY + 1;
}
