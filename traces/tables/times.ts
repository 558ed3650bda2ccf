import { parseDuration } from '../../core/config/duration.ts';

/** How 01/02/2024 is meant: day first or month first. */
export type DateOrder = 'dmy' | 'mdy';

const DAY_MS = 86_400_000;
const HOUR_MS = 3_600_000;
const MINUTE_MS = 60_000;
const SECOND_MS = 1_000;

const DATE = {
  yearFirst: /^(\d{4})([-/.])(\d{1,2})\2(\d{1,2})(?=$|[ T])/,
  yearLast: /^(\d{1,2})([-/.])(\d{1,2})\2(\d{4})(?=$|[ T])/,
  named: /^(\d{1,2})[- ]([a-z]{3,9})[- ,]+(\d{4})(?=$|[ T])/i,
  namedFirst: /^(?:[a-z]{3}[, ]+)?([a-z]{3,9}) +(\d{1,2}),? +(\d{4})(?=$|[ T])/i,
} as const;
const TIME =
  /^[ T]+(\d{1,2}):(\d\d)(?::(\d\d)([.,]\d+)?)? *([ap]m)? *(z|utc|gmt|[+-]\d\d(?::?\d\d)?)?$/i;
const MONTHS = 'janfebmaraprmayjunjulaugsepoctnovdec';

/** The first two numbers of a date such as 01/02/2024: day and month, in unknown order. */
export function ambiguousDateParts(text: string): [first: number, second: number] | undefined {
  const match = DATE.yearLast.exec(text);
  return match === null || match[2] === '.' ? undefined : [Number(match[1]), Number(match[3])];
}

/**
 * Parses dates such as `2024-01-01 09:30`, `2024-01-01T09:30:00+08:00`, `1.2.2024` and `1 Feb 2024`
 * to ms since 1970, as UTC if no time zone is given. NaN for anything else, including 01/02/2024
 * without `order`.
 */
export function parseInstant(text: string, order?: DateOrder): number {
  const date = dateIn(text, order);
  if (date === undefined) return Number.NaN;
  const dayMs = dayOf(date.year, date.month, date.day);
  if (date.rest === '') return dayMs;
  const time = TIME.exec(date.rest);
  if (time === null) return Number.NaN;
  const [, hours, minutes, seconds = '0', fraction = '0', half = '', zone = ''] = time;
  let hour = Number(hours);
  if (half !== '') hour = hour > 12 ? 24 : (hour % 12) + (half.toLowerCase() === 'pm' ? 12 : 0);
  if (hour > 23 || Number(minutes) > 59 || Number(seconds) > 59) return Number.NaN;
  const clockMs = hour * HOUR_MS + Number(minutes) * MINUTE_MS + Number(seconds) * SECOND_MS;
  const partMs = Math.round(Number(fraction.replace(',', '.')) * SECOND_MS);
  return dayMs + clockMs + partMs - zoneMs(zone);
}

/** Whether a date that `parseInstant` reads says in which time zone it is. */
export function hasTimeZone(text: string): boolean {
  return / *(z|utc|gmt|:\d\d(\.\d+)? *[+-]\d\d(:?\d\d)?)$/i.test(text);
}

/** The months, from 0, in which summer time ends somewhere, and the local hours that then repeat. */
const CLOCKS_GO_BACK = { months: [1, 2, 3, 8, 9, 10], hours: [23, 0, 1, 2, 3] };

/** Whether two local times, parsed as UTC, lie in one hour that the end of summer time may repeat. */
export function mayBeRepeatedHour(aMs: number, bMs: number): boolean {
  const date = new Date(aMs);
  return (
    Math.floor(aMs / HOUR_MS) === Math.floor(bMs / HOUR_MS) &&
    CLOCKS_GO_BACK.months.includes(date.getUTCMonth()) &&
    CLOCKS_GO_BACK.hours.includes(date.getUTCHours())
  );
}

function dateIn(text: string, order: DateOrder | undefined) {
  const found = (match: RegExpExecArray, year: string, month: string | number, day: string) => ({
    year: Number(year),
    month: Number(month),
    day: Number(day),
    rest: text.slice(match[0].length),
  });
  let match = DATE.yearFirst.exec(text);
  if (match !== null) return found(match, match[1]!, match[3]!, match[4]!);
  match = DATE.yearLast.exec(text);
  if (match !== null) {
    const [, first, separator, second, year] = match as unknown as string[];
    // Dates with dots conventionally have the day first.
    const by = order ?? (separator === '.' ? 'dmy' : undefined);
    if (by === undefined) return undefined;
    return by === 'dmy'
      ? found(match, year!, second!, first!)
      : found(match, year!, first!, second!);
  }
  match = DATE.named.exec(text);
  if (match !== null) return found(match, match[3]!, monthNamed(match[2]!), match[1]!);
  match = DATE.namedFirst.exec(text);
  return match === null ? undefined : found(match, match[3]!, monthNamed(match[1]!), match[2]!);
}

function monthNamed(name: string): number {
  const at = MONTHS.indexOf(name.slice(0, 3).toLowerCase());
  return at % 3 === 0 ? at / 3 + 1 : 0;
}

function zoneMs(zone: string): number {
  const match = /^([+-])(\d\d):?(\d\d)?$/.exec(zone);
  if (match === null) return 0;
  const ms = Number(match[2]) * HOUR_MS + Number(match[3] ?? 0) * MINUTE_MS;
  return match[1] === '-' ? -ms : ms;
}

function dayOf(year: number, month: number, day: number): number {
  const ms = Date.UTC(year, month - 1, day);
  const date = new Date(ms);
  return date.getUTCMonth() === month - 1 && date.getUTCDate() === day ? ms : Number.NaN;
}

const DASH = 45;
const COLON = 58;
const DIGIT_0 = 48;
const STAMP_BYTES = 19;
let lastDay = 0;
let lastDayMs = Number.NaN;

/**
 * Fast path that parses a timestamp of the form `2024-01-01 09:30:00` directly from bytes, to ms
 * since 1970 in UTC. NaN for any other form.
 */
export function parseTimestampBytes(buffer: Buffer, start: number, end: number): number {
  if (end - start !== STAMP_BYTES || buffer[start + 4] !== DASH || buffer[start + 13] !== COLON)
    return Number.NaN;
  const two = (at: number): number => {
    const tens = buffer[start + at]! - DIGIT_0;
    const ones = buffer[start + at + 1]! - DIGIT_0;
    return tens >= 0 && tens <= 9 && ones >= 0 && ones <= 9 ? tens * 10 + ones : Number.NaN;
  };
  const day = two(0) * 1_000_000 + two(2) * 10_000 + two(5) * 100 + two(8);
  if (day !== lastDay) {
    lastDay = day;
    lastDayMs = dayOf(Math.floor(day / 10_000), Math.floor(day / 100) % 100, day % 100);
  }
  const [hour, minute, second] = [two(11), two(14), two(17)];
  const isLegal = buffer[start + 7] === DASH && buffer[start + 16] === COLON;
  if (!isLegal || !(hour < 24 && minute < 60 && second < 60)) return Number.NaN;
  return lastDayMs + hour * HOUR_MS + minute * MINUTE_MS + second * SECOND_MS;
}

const CLOCK = /^(?:(\d+)(?:-| days?,? *))?(\d+):(\d\d)(?::(\d\d(?:\.\d+)?))?$/;

/** Matches durations with unit letters: `1h2m3.5s` (Go, Kubernetes) or `PT1H2M3S` (ISO 8601). */
const LETTERS = /^(?=.*\d[a-z]$)P?(?:(\d+)D)?T?(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d+)?)S)?$/i;

/**
 * Parses a duration such as `01:30:00`, `2-03:00:00`, `0 days 01:30:00`, `90 min`, `1h30m` or
 * `PT90M` to ms. NaN for anything else.
 */
export function parseClockDuration(text: string): number {
  const half = /^(\d+)(:\d\d:\d\d) ([ap])m$/i.exec(text);
  // A spreadsheet takes 00:10:00 for a time of day, and writes it as 12:10:00 AM.
  if (half !== null)
    return parseClockDuration(
      `${(Number(half[1]) % 12) + (/p/i.test(half[3]!) ? 12 : 0)}${half[2]}`,
    );
  const match = CLOCK.exec(text);
  if (match === null) {
    const parts = LETTERS.exec(text);
    if (parts === null) return parseDuration(text) ?? Number.NaN;
    const [days = 0, hours = 0, minutes = 0, seconds = 0] = parts
      .slice(1)
      .map((n) => Number(n ?? 0));
    return Math.round(days * DAY_MS + hours * HOUR_MS + minutes * MINUTE_MS + seconds * SECOND_MS);
  }
  const [, days, hours, minutes, seconds] = match;
  // Ambiguous: 30:15 may be minutes and seconds, or hours and minutes.
  if (days === undefined && seconds === undefined) return Number.NaN;
  if (Number(minutes) > 59 || Number(seconds ?? 0) >= 60) return Number.NaN;
  return Math.round(
    Number(days ?? 0) * DAY_MS +
      Number(hours) * HOUR_MS +
      Number(minutes) * MINUTE_MS +
      Number(seconds ?? 0) * SECOND_MS,
  );
}
