/** 1234567 → '1.23M', 0.01234 → '0.0123': three significant digits, no exponent. */
export function formatThreeDigits(value: number): string {
  if (!Number.isFinite(value)) return '–';
  const size = Math.abs(value);
  if (size >= 1e9) return `${trim((value / 1e9).toPrecision(3))}G`;
  if (size >= 1e6) return `${trim((value / 1e6).toPrecision(3))}M`;
  if (size >= 1e5) return `${trim((value / 1e3).toPrecision(3))}k`;
  if (size >= 100) return grouped(Math.round(value));
  if (size >= 0.001) return trim(value.toPrecision(3));
  return value === 0 ? '0' : value.toExponential(1);
}

/** As `formatThreeDigits`, but with 'k' from 1,000 on, so that the ticks of one axis look alike. */
export function formatTickNumber(value: number): string {
  const size = Math.abs(value);
  return size >= 1e3 && size < 1e5
    ? `${trim((value / 1e3).toPrecision(3))}k`
    : formatThreeDigits(value);
}

function trim(digits: string): string {
  return digits.includes('.') ? digits.replace(/\.?0+$/, '') : digits;
}

function grouped(value: number): string {
  return String(value).replace(/\B(?=(\d{3})+$)/g, ',');
}

/** Seconds as people say them: '2 ms', '0.5 s', '20 s', '5 min', '3 h', '2 d'. */
export function durationLabel(seconds: number, digits = 3): string {
  if (!Number.isFinite(seconds)) return '–';
  if (seconds === 0) return '0';
  const shown = (value: number): number => Number(value.toPrecision(digits));
  if (seconds < 0.1) return `${shown(seconds * 1000)} ms`;
  if (seconds < 60) return `${shown(seconds)} s`;
  if (seconds < 3600) return `${shown(seconds / 60)} min`;
  if (seconds < 86_400) return `${shown(seconds / 3600)} h`;
  return `${shown(seconds / 86_400)} d`;
}

/** Formats a duration in ms with two significant digits, such as '0.22 s'. */
export function formatRoughDuration(ms: number): string {
  return durationLabel(ms / 1000, 2);
}

const MAX_EXTRA_DIGITS = 8;

/** Returns a formatter with the fewest extra digits that keep all distinct `values` distinct. */
export function distinctValueFormatter(
  values: readonly number[],
  form: (value: number, extraDigits: number) => string,
): (value: number) => string {
  const different = [...new Set(values)];
  const collide = (extra: number): boolean =>
    new Set(different.map((value) => form(value, extra))).size < different.length;
  let extra = 0;
  while (extra < MAX_EXTRA_DIGITS && collide(extra)) extra++;
  return (value) => form(value, extra);
}

/** Round-number ticks, in seconds, for a logarithmic axis of durations. */
const DURATION_TICKS = [0.001, 0.01, 0.1, 1, 10, 60, 300, 3600, 18_000, 86_400, 864_000] as const;

/** Drops each tick whose label would touch the previous tick's label on an axis `width` px long. */
export function spacedTicks(
  sorted: readonly number[],
  width: number,
  span = sorted.at(-1)! - sorted[0]!,
): number[] {
  const apart = (LABEL_WIDTH / width) * span;
  const kept: number[] = [];
  for (const x of sorted) if (kept.length === 0 || x - kept.at(-1)! >= apart) kept.push(x);
  return kept;
}

const LABEL_WIDTH = 42;

/** Ticks for a log10 axis of seconds. `least`, `most` and the results are exponents. */
export function durationTicks(min: number, max: number, width: number): number[] {
  const inside = DURATION_TICKS.map(Math.log10).filter((tick) => tick >= min && tick <= max);
  // Minutes have no tick between 5 and 60, so label the end of an axis that stops there.
  if (max >= Math.log10(1800) && max < Math.log10(3600)) inside.push(Math.log10(1800));
  return spacedTicks(inside, width, max - min);
}
