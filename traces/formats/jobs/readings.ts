/** Which units of submissions and run times make sense of a table's plain numbers. Pure. */

const SECOND_MS = 1_000;
const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
export const DAY_MS = 86_400_000;
/** Units that programs write, in the order in which they are believed. */
const USUAL_UNITS = [SECOND_MS, 1, 1e-3, 1e-6];

/** No cluster's log is longer, and in none do half of the jobs run longer. */
export const LONGEST_SPAN_MS = 3_653 * DAY_MS;
export const LONGEST_MEDIAN_MS = 14 * DAY_MS;
/** An ordinary log is at least so long, with such a median run time and so many jobs at once. */
const ORDINARY = { spanMs: HOUR_MS, medianMs: 30 * SECOND_MS, load: 0.1 };
/** From so many jobs on, it means something that a table is not ordinary. */
const TELLING_COUNT = 100;
/** Logs in seconds have a higher median run time, unless their jobs are requests to a service. */
const SHORTEST_MEDIAN_MS = 10 * SECOND_MS;

/** Ms of the units of both columns; 1 for a column that is in ms already. */
export interface Reading {
  readonly submitMs: number;
  readonly durationMs: number;
}

/** A table's times, as its columns have them. */
export interface Figures {
  readonly count: number;
  readonly first: number;
  readonly span: number;
  readonly median: number;
  readonly sum: number;
  readonly hasFractions: boolean;
}

/** What is known before the figures are looked at: ms of a unit, or undefined where it is open. */
export interface Known {
  readonly submitMs: number | undefined;
  /** 'same': run times are differences of moments */
  readonly durationMs: number | 'same' | undefined;
  /** submissions are ms or less since 1970; such programs mostly write run times in ms too */
  readonly isFine: boolean;
}

/** Ms of the unit of moments since 1970; undefined for numbers that count from the log's start. */
export function epochUnit(first: number): number | undefined {
  const [from, to] = [Date.UTC(2001, 0), Date.UTC(2100, 0)];
  return USUAL_UNITS.find((unitMs) => first * unitMs >= from && first * unitMs < to);
}

/** Whether the submissions are a spreadsheet's dates, days since 1900, of the years 2001 to 2064. */
export function areSerialDates({ first, span, hasFractions }: Figures): boolean {
  return (
    hasFractions && first >= 36_892 && first + span < 60_000 && span * DAY_MS <= LONGEST_SPAN_MS
  );
}

/** The readings that make sense, the likeliest first. More than one: only the user can tell. */
export function plausibleReadings(figures: Figures, known: Known): Reading[] {
  const all = candidates(figures, known);
  const longestMedianMs = known.isFine ? DAY_MS : LONGEST_MEDIAN_MS;
  const possible = all.filter(
    ({ submitMs, durationMs }) =>
      (known.submitMs !== undefined || figures.span * submitMs <= LONGEST_SPAN_MS) &&
      (known.durationMs !== undefined || figures.median * durationMs <= longestMedianMs),
  );
  const [likeliest = all[0]!, ...others] = possible;
  const isDoubtful = figures.count >= TELLING_COUNT && !isOrdinary(figures, likeliest);
  const rivals = others.filter((other) => {
    const isAlike = known.submitMs !== undefined || other.submitMs === other.durationMs;
    return (isAlike || isDoubtful) && isOrdinary(figures, other);
  });
  return [likeliest, ...rivals, ...coarserReadings(figures, known, likeliest)];
}

/** Columns of one table mostly share a unit, so those readings come first. */
function candidates(figures: Figures, { submitMs, durationMs }: Known): Reading[] {
  const submits = submitMs === undefined ? USUAL_UNITS : [submitMs];
  const isInDays = submitMs === DAY_MS && figures.median < 1;
  const durations =
    typeof durationMs === 'number' ? [durationMs] : isInDays ? [DAY_MS] : USUAL_UNITS;
  if (durationMs === 'same') return submits.map((ms) => ({ submitMs: ms, durationMs: ms }));
  const pairs = submits.flatMap((a) => durations.map((b) => ({ submitMs: a, durationMs: b })));
  if (submits.length === 1 || durations.length === 1) return pairs;
  const differs = (reading: Reading): number => Number(reading.submitMs !== reading.durationMs);
  return pairs.sort((a, b) => differs(a) - differs(b));
}

function isOrdinary({ span, median, sum }: Figures, { submitMs, durationMs }: Reading): boolean {
  return (
    span * submitMs >= ORDINARY.spanMs &&
    median * durationMs >= ORDINARY.medianMs &&
    sum * durationMs >= ORDINARY.load * span * submitMs
  );
}

/** Minutes and hours, where the jobs would be over in seconds. */
function coarserReadings(figures: Figures, known: Known, likeliest: Reading): Reading[] {
  const isOpen = known.durationMs === undefined || (known.durationMs === 'same' && !known.submitMs);
  const isShort = figures.median > 0 && figures.median * SECOND_MS < SHORTEST_MEDIAN_MS;
  if (!isOpen || !isShort || likeliest.durationMs !== SECOND_MS) return [];
  if (figures.count < TELLING_COUNT) return [];
  return [MINUTE_MS, HOUR_MS]
    .map((ms) => ({ submitMs: known.submitMs ?? ms, durationMs: ms }))
    .filter((reading) => figures.span * reading.submitMs <= LONGEST_SPAN_MS)
    .filter((reading) => isOrdinary(figures, reading));
}
