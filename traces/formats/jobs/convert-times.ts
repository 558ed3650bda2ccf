import { NbosError } from '../../../core/errors.ts';
import type { Header } from '../../tables/header.ts';
import { readTable } from '../../tables/table.ts';
import type { ImportContext } from '../importer.ts';
import { type FieldColumns, formatColumnsFlag, TIME_UNITS } from './columns.ts';
import { guessColumns } from './guess-columns.ts';
import type { JobRows } from './job-rows.ts';
import type { JobFormat } from './known-formats.ts';
import type { TableOfJobs } from './read.ts';
import { TimeColumnParser } from './time-column-parser.ts';
import {
  areSpreadsheetDates,
  DAY_MS,
  inferTimestampUnitMs,
  MAX_PLAUSIBLE_LOG_SPAN_MS,
  MAX_PLAUSIBLE_MEDIAN_RUN_MS,
  plausibleTimeUnits,
  type RawTimeStatistics,
  type TimeUnitChoice,
} from './time-unit-guesses.ts';

const SECOND_MS = 1_000;
const MINUTE_MS = 60_000;
/** A spreadsheet's number for 1 January 1970. */
const SERIAL_1970 = 25_569;
const ROWS_COMPARED = 200;
const SAMPLED_JOBS = 2_000;
/**
 * Relative difference allowed between a job's run time and its end minus start. The two differ
 * because run times are rounded and clocks are read a moment apart.
 */
const TOLERANCE = 0.1;
const TOLD_UNITS: Readonly<Record<string, number>> = {
  ...TIME_UNITS,
  seconds: SECOND_MS,
  minutes: MINUTE_MS,
};

export interface JobTableLayout extends TableOfJobs {
  readonly header: Header;
  readonly found: FieldColumns;
}

/**
 * Converts all times to whole ms. Units that the columns do not name are inferred jointly from the
 * values, and a note says how each column was read.
 * @throws NbosError usage if several units are plausible, with the flag for each
 */
export async function convertJobTimesToMs(
  context: ImportContext,
  format: JobFormat,
  table: JobTableLayout,
): Promise<TimeUnitChoice> {
  const { jobs, submit, duration, allZero } = table;
  const told = TOLD_UNITS[context.options.timeUnit];
  const isOurs = told === undefined && allZero;
  const figures = figuresOf(jobs);
  const preferred =
    format.prefersSeconds && inferTimestampUnitMs(figures.first) === undefined
      ? SECOND_MS
      : undefined;
  const common = told ?? (isOurs ? MINUTE_MS : preferred);
  const isSerial = submit.isOpen && common === undefined && areSpreadsheetDates(figures);
  const reading = await readingOf(context, table, figures, common, isSerial);
  scale(jobs, reading, isSerial ? SERIAL_1970 : 0);
  const waitUnitMs = format.wait === undefined ? reading.submitMs : 1;
  for (const [job, wait] of jobs.waited.entries())
    if (wait !== -1) jobs.waited[job] = Math.round(wait * waitUnitMs);
  const columns = duration === undefined ? [submit] : [submit, duration];
  const readings = columns
    .filter(({ isOpen }) => !isOpen || told === undefined)
    .map((column): [string, string] => {
      if (column !== submit) return [column.name, column.meaning(reading.durationMs)];
      return [
        column.name,
        isSerial ? "is taken as a spreadsheet's dates" : column.meaning(reading.submitMs),
      ];
    });
  const why = isOurs ? `, because ${format.minutesWhenZero!.join(' and ')} are always 0` : '';
  const other =
    format.minutesWhenZero || format.prefersSeconds ? '--time-unit' : 'a unit in --columns';
  const isGuess = told === undefined && columns.some(({ isOpen }) => isOpen);
  const said = sentence(readings);
  if (said !== '')
    context.notes.assume(
      'times-assumed',
      `${said}${why}${isGuess ? ` (${other} says otherwise)` : ''}`,
    );
  const isTooLong =
    figures.span * reading.submitMs > MAX_PLAUSIBLE_LOG_SPAN_MS ||
    figures.median * reading.durationMs > MAX_PLAUSIBLE_MEDIAN_RUN_MS;
  if (isTooLong)
    context.notes.add(
      'times-odd',
      `${inWords(figures, reading)}: are the units right?`,
      context.path,
    );
  else if (
    figures.count > 0 &&
    figures.first * (isSerial ? 0 : reading.submitMs) > Date.UTC(10_000, 0)
  )
    context.notes.add(
      'times-odd',
      `${submit.name} lies after the year 9999: is its unit right?`,
      context.path,
    );
  return reading;
}

async function readingOf(
  { path }: ImportContext,
  table: JobTableLayout,
  figures: RawTimeStatistics,
  common: number | undefined,
  isSerial: boolean,
): Promise<TimeUnitChoice> {
  const { submit, duration, header } = table;
  const since1970 = submit.isOpen ? inferTimestampUnitMs(figures.first) : undefined;
  const submitMs = submit.isOpen ? (common ?? since1970 ?? (isSerial ? DAY_MS : undefined)) : 1;
  let durationMs: number | 'same' | undefined = duration === undefined ? 'same' : 1;
  if (duration?.isOpen) durationMs = common ?? (await unitByEnds(path, header, duration.name));
  const isFine = since1970 !== undefined && since1970 < SECOND_MS;
  const stampMs = since1970 ?? submit.namedUnitMs;
  const readings = plausibleTimeUnits(figures, { submitMs, durationMs, isFine, stampMs });
  if (readings.length === 1) return readings[0]!;
  const open = [
    submitMs === undefined ? submit : undefined,
    duration?.isOpen ? duration : undefined,
  ];
  const names = open.flatMap((column) => column?.name ?? []);
  const choices = readings.map(
    (each) => `\n  ${flagOf(table, each)}\n    ${inWords(figures, each)}`,
  );
  throw new NbosError(
    'usage',
    `${path}: the numbers in ${names.join(' and ')} make sense in more than one unit`,
    `Add the flag that is right:${choices.join('')}`,
  );
}

function figuresOf({ submit, duration, count, timedByEnds }: JobRows): RawTimeStatistics {
  let [first, last, sum] = [Number.POSITIVE_INFINITY, 0, 0];
  let hasFractions = false;
  for (let job = 0; job < count; job++) {
    const at = submit.data[job]!;
    if (at < first) first = at;
    if (at > last) last = at;
    hasFractions ||= at !== Math.floor(at);
    if (!timedByEnds.has(job)) sum += duration.data[job]!;
  }
  const step = Math.ceil(count / SAMPLED_JOBS);
  const sample = Float64Array.from(
    { length: count === 0 ? 0 : Math.ceil(count / step) },
    (_, at) => duration.data[at * step]!,
  ).filter((_, at) => !timedByEnds.has(at * step));
  const median = sample.sort()[(sample.length - 1) >> 1] ?? 0;
  return { count, first, span: Math.max(0, last - first), median, sum, hasFractions };
}

function flagOf(
  { submit, duration, found }: JobTableLayout,
  { submitMs, durationMs }: TimeUnitChoice,
): string {
  const nameOf = (ms: number): string => Object.entries(TIME_UNITS).find(([, of]) => of === ms)![0];
  if (!duration?.isOpen) return `--time-unit ${nameOf(submitMs)}`;
  if (!submit.isOpen || submitMs === durationMs) return `--time-unit ${nameOf(durationMs)}`;
  const units = { [submit.name]: nameOf(submitMs), [duration.name]: nameOf(durationMs) };
  const sources = Object.entries(found).map(([field, factors]): [string, string] => [
    field,
    factors
      .map(({ column, unit }) => [column, units[column] ?? unit].filter(Boolean).join(':'))
      .join('*'),
  ]);
  return formatColumnsFlag(sources);
}

function inWords(
  { span, median }: RawTimeStatistics,
  { submitMs, durationMs }: TimeUnitChoice,
): string {
  const [over, run] = [timeText(span * submitMs), timeText(median * durationMs)];
  return `jobs are submitted over ${over}, and half of them run for ${run} or longer`;
}

const TIME_WORDS = [
  [365.25 * DAY_MS, 'years'],
  [DAY_MS, 'days'],
  [3_600_000, 'h'],
  [MINUTE_MS, 'min'],
] as const;

function timeText(ms: number): string {
  const [unitMs, word] = TIME_WORDS.find(([each]) => ms >= 2 * each) ?? [SECOND_MS, 's'];
  return `${Number((ms / unitMs).toPrecision(3))} ${word}`;
}

/** Joins column names and their meanings into a sentence, merging two with the same meaning. */
function sentence(readings: readonly (readonly [name: string, meaning: string])[]): string {
  const [first, second] = readings;
  if (first && second && first[1] === second[1] && first[1] !== '')
    return `${first[0]} and ${second[0]} ${first[1].replace('is', 'are')}`;
  return readings
    .filter(([, meaning]) => meaning !== '')
    .map((reading) => reading.join(' '))
    .join('; ');
}

function scale(jobs: JobRows, { submitMs, durationMs }: TimeUnitChoice, origin: number): void {
  const { submit, duration, dueIn, count, timedByEnds } = jobs;
  for (let job = 0; job < count; job++) {
    submit.data[job] = Math.round((submit.data[job]! - origin) * submitMs);
    const unitMs = timedByEnds.has(job) ? submitMs : durationMs;
    duration.data[job] = Math.round(duration.data[job]! * unitMs);
  }
  for (const [job, due] of dueIn.entries()) if (due !== -1) dueIn[job] = Math.round(due * submitMs);
}

/**
 * Infers the unit of the run time column by comparing its values with each job's end minus start.
 * Returns the unit's length in ms; undefined without start and end columns or a clear majority.
 */
async function unitByEnds(
  path: string,
  header: Header,
  duration: string,
): Promise<number | undefined> {
  const { start, end } = guessColumns(header);
  if (start === undefined || end === undefined || duration === start || duration === end) return;
  const columns = [start, end].map((column, c) => {
    return new TimeColumnParser(c, { column, unit: '' }, { isLength: false, mayLack: true });
  });
  const votes = new Map<number, number>();
  const enough = new Error('seen enough');
  let rows = 0;
  const required = [start, end, duration];
  try {
    await readTable(path, { required, header }, (row) => {
      if (rows++ === ROWS_COMPARED) throw enough;
      const [startMs, endMs] = columns.map((column) => column.read(row)) as [number, number];
      // End minus start in ms. Unitless times that are not epoch timestamps have an unknown scale,
      // so they give 0, which matches no unit.
      const lasted =
        (endMs - startMs) * (columns[0]!.isOpen ? (inferTimestampUnitMs(startMs) ?? 0) : 1);
      const unit = Object.values(TIME_UNITS).find((ms) => {
        const ratio = (row.numberOrNaN(2) * ms) / lasted;
        return ratio > 1 - TOLERANCE && ratio < 1 + TOLERANCE;
      });
      if (unit !== undefined) votes.set(unit, (votes.get(unit) ?? 0) + 1);
    });
  } catch (error) {
    if (error !== enough) return undefined;
  }
  const [best] = [...votes].sort((a, b) => b[1] - a[1]);
  return best !== undefined && best[1] * 2 > Math.min(rows, ROWS_COMPARED) ? best[0] : undefined;
}
