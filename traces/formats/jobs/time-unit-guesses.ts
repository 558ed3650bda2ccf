/** Infers plausible units for a table's unitless submit times and run times. No I/O. */

const SECOND_MS = 1_000;
const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
export const DAY_MS = 86_400_000;
/** Seconds, milliseconds, microseconds and nanoseconds, each in ms: the likeliest unit first. */
const USUAL_UNITS = [SECOND_MS, 1, 1e-3, 1e-6];

/** A guessed time unit is implausible if it makes a job log span more than this (ten years). */
export const MAX_PLAUSIBLE_LOG_SPAN_MS = 3_653 * DAY_MS;
/** A guessed time unit is implausible if it makes the median job run longer than this. */
export const MAX_PLAUSIBLE_MEDIAN_RUN_MS = 14 * DAY_MS;
/**
 * Lower limits for a typical job log, used to judge a guessed time unit: the log's time span, its
 * median run time, and the mean number of jobs running at once (`load`).
 */
const ORDINARY = { spanMs: HOUR_MS, medianMs: 30 * SECOND_MS, load: 0.1 };
/**
 * Minimum number of jobs for questioning a guessed time unit because the jobs look unusually short
 * or sparse. In a smaller table, such jobs may be chance.
 */
const TELLING_COUNT = 100;
/**
 * If run times read as seconds have a median below this, they may really be minutes or hours. Only
 * logs of requests to a service have such short jobs.
 */
const SHORTEST_MEDIAN_MS = 10 * SECOND_MS;

/**
 * A choice of time units for a job table: the factors that convert its submit times and its run
 * times to ms. For example, 1000 means that the column is in seconds.
 */
export interface TimeUnitChoice {
  readonly submitMs: number;
  readonly durationMs: number;
}

/**
 * Statistics of a job table before its times are converted to ms: the first submit time, the span
 * of the submit times, and the median and sum of the run times.
 */
export interface RawTimeStatistics {
  readonly count: number;
  readonly first: number;
  readonly span: number;
  readonly median: number;
  readonly sum: number;
  readonly hasFractions: boolean;
}

/**
 * What is already known about a job table's time units. Each unit is given as its length in ms, or
 * is undefined if it must be inferred from the values.
 */
export interface KnownTimeUnits {
  readonly submitMs: number | undefined;
  /**
   * Factor that converts the table's run times to ms. 'same' if run times are computed as end minus
   * start, and so have the same unit as the timestamps.
   */
  readonly durationMs: number | 'same' | undefined;
  /**
   * True if the submit times are Unix timestamps in ms or a finer unit, which suggests that the run
   * times are in ms too.
   */
  readonly isFine: boolean;
  /** the unit in which the file writes its submit times, if they are numbers of a known unit */
  readonly stampMs: number | undefined;
}

/**
 * Infers the unit of a Unix timestamp from its size, and returns the unit's length in ms. Undefined
 * if no usual unit gives a date from 2001 to 2099, as for an offset from a log's start.
 */
export function inferTimestampUnitMs(first: number): number | undefined {
  const [from, to] = [Date.UTC(2001, 0), Date.UTC(2100, 0)];
  return USUAL_UNITS.find((unitMs) => first * unitMs >= from && first * unitMs < to);
}

/** Whether the submit times look like spreadsheet dates (days since 1900) from 2001 to 2064. */
export function areSpreadsheetDates({ first, span, hasFractions }: RawTimeStatistics): boolean {
  return (
    hasFractions &&
    first >= 36_892 &&
    first + span < 60_000 &&
    span * DAY_MS <= MAX_PLAUSIBLE_LOG_SPAN_MS
  );
}

/**
 * The plausible pairs of units for a table's submit times and run times, most likely first. If
 * there are several, the user must choose.
 */
export function plausibleTimeUnits(
  figures: RawTimeStatistics,
  known: KnownTimeUnits,
): TimeUnitChoice[] {
  const all = candidates(figures, known);
  const longestMedianMs = known.isFine ? DAY_MS : MAX_PLAUSIBLE_MEDIAN_RUN_MS;
  const possible = all.filter(
    ({ submitMs, durationMs }) =>
      (known.submitMs !== undefined || figures.span * submitMs <= MAX_PLAUSIBLE_LOG_SPAN_MS) &&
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
function candidates(
  figures: RawTimeStatistics,
  { submitMs, durationMs }: KnownTimeUnits,
): TimeUnitChoice[] {
  const submits = submitMs === undefined ? USUAL_UNITS : [submitMs];
  const isInDays = submitMs === DAY_MS && figures.median < 1;
  const durations =
    typeof durationMs === 'number' ? [durationMs] : isInDays ? [DAY_MS] : USUAL_UNITS;
  if (durationMs === 'same') return submits.map((ms) => ({ submitMs: ms, durationMs: ms }));
  const pairs = submits.flatMap((a) => durations.map((b) => ({ submitMs: a, durationMs: b })));
  if (submits.length === 1 || durations.length === 1) return pairs;
  const differs = (reading: TimeUnitChoice): number =>
    Number(reading.submitMs !== reading.durationMs);
  return pairs.sort((a, b) => differs(a) - differs(b));
}

function isOrdinary(
  { span, median, sum }: RawTimeStatistics,
  { submitMs, durationMs }: TimeUnitChoice,
): boolean {
  return (
    span * submitMs >= ORDINARY.spanMs &&
    median * durationMs >= ORDINARY.medianMs &&
    sum * durationMs >= ORDINARY.load * span * submitMs
  );
}

/** Proposes minutes and hours if, read as seconds, the jobs would be implausibly short. */
function coarserReadings(
  figures: RawTimeStatistics,
  known: KnownTimeUnits,
  likeliest: TimeUnitChoice,
): TimeUnitChoice[] {
  const isOpen = known.durationMs === undefined || (known.durationMs === 'same' && !known.submitMs);
  const isShort = figures.median > 0 && figures.median * SECOND_MS < SHORTEST_MEDIAN_MS;
  if (!isOpen || !isShort || likeliest.durationMs !== SECOND_MS) return [];
  if (figures.count < TELLING_COUNT) return [];
  return [MINUTE_MS, HOUR_MS]
    .map((ms) => ({ submitMs: known.submitMs ?? ms, durationMs: ms }))
    .filter((reading) => figures.span * reading.submitMs <= MAX_PLAUSIBLE_LOG_SPAN_MS)
    .filter((reading) => isOrdinary(figures, reading));
}
