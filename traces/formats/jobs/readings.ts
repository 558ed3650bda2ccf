/** Infers plausible units for a table's unitless submit times and run times. No I/O. */

const SECOND_MS = 1_000;
const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
export const DAY_MS = 86_400_000;
/** Seconds, milliseconds, microseconds and nanoseconds, each in ms: the likeliest unit first. */
const USUAL_UNITS = [SECOND_MS, 1, 1e-3, 1e-6];

/** Plausibility limits for the time span of a log, and for its median run time. */
export const LONGEST_SPAN_MS = 3_653 * DAY_MS;
export const LONGEST_MEDIAN_MS = 14 * DAY_MS;
/** Minimum span, median run time and mean number of concurrent jobs of an ordinary log. */
const ORDINARY = { spanMs: HOUR_MS, medianMs: 30 * SECOND_MS, load: 0.1 };
/**
 * With fewer jobs than this, unusual times in a table are no evidence of a wrongly guessed unit.
 */
const TELLING_COUNT = 100;
/**
 * If run times read as seconds have a median below this, they may really be minutes or hours. Only
 * logs of requests to a service have such short jobs.
 */
const SHORTEST_MEDIAN_MS = 10 * SECOND_MS;

/** One interpretation of a table: ms per unit of each column. 1 for a column already in ms. */
export interface Reading {
  readonly submitMs: number;
  readonly durationMs: number;
}

/** Statistics of a table's times, in the columns' own units. */
export interface Figures {
  readonly count: number;
  readonly first: number;
  readonly span: number;
  readonly median: number;
  readonly sum: number;
  readonly hasFractions: boolean;
}

/** The units known in advance, in ms per unit; undefined where the unit must be inferred. */
export interface Known {
  readonly submitMs: number | undefined;
  /** ms per unit of run time; 'same' if run times are end minus start, in the timestamps' unit */
  readonly durationMs: number | 'same' | undefined;
  /** submit times are epoch timestamps in ms or finer; run times are then usually in ms too */
  readonly isFine: boolean;
  /** the unit in which the file writes its submit times, if they are numbers of a known unit */
  readonly stampMs: number | undefined;
}

/** The unit in ms of an epoch timestamp; undefined for an offset from the start of the log. */
export function epochUnit(first: number): number | undefined {
  const [from, to] = [Date.UTC(2001, 0), Date.UTC(2100, 0)];
  return USUAL_UNITS.find((unitMs) => first * unitMs >= from && first * unitMs < to);
}

/** Whether the submit times look like spreadsheet dates (days since 1900) from 2001 to 2064. */
export function areSerialDates({ first, span, hasFractions }: Figures): boolean {
  return (
    hasFractions && first >= 36_892 && first + span < 60_000 && span * DAY_MS <= LONGEST_SPAN_MS
  );
}

/**
 * The plausible pairs of units for a table's submit times and run times, most likely first. If
 * there are several, the user must choose.
 */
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
    // Run times in the same unit as the timestamps are always plausible if the median job then
    // lasts at least a second, even if the cluster would be nearly idle.
    if (other.durationMs === known.stampMs && figures.median * other.durationMs >= SECOND_MS)
      return true;
    const isAlike = known.submitMs !== undefined || other.submitMs === other.durationMs;
    return (isAlike || isDoubtful) && isOrdinary(figures, other);
  });
  return [likeliest, ...rivals, ...coarserReadings(figures, known, likeliest)];
}

/**
 * All possible pairs of units for submit times and run times. Pairs of equal units come first,
 * because the columns of one table usually share a unit.
 */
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

/** Proposes minutes and hours if, read as seconds, the jobs would be implausibly short. */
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
