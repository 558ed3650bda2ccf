import { NbosError } from '../errors.ts';

const UNIT_MS: Record<string, number> = {
  ms: 1,
  s: 1_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

export const DURATION_FORMAT_HINT = 'a duration such as 250ms, 30s, 5min, 17.5h or 30d';

/**
 * Parses a duration such as `17.5h`, `5min`, `30s`, `250ms` or `30d` into ms; undefined if invalid.
 */
export function parseDuration(text: string): number | undefined {
  const parts = /^(\d+(?:\.\d+)?)\s*(ms|s|min|h|d)$/.exec(text.trim());
  if (parts === null) return undefined;
  // Round, because multiplying a decimal fraction in floating point may not give a whole number.
  return Math.round(Number(parts[1]) * UNIT_MS[parts[2]!]!);
}

/**
 * Parses a duration such as `30s` into ms. If the text is invalid, throws a `usage` error that
 * names the command-line option `option`.
 */
export function parseDurationOption(option: string, text: string): number {
  const ms = parseDuration(text);
  if (ms !== undefined) return ms;
  throw new NbosError('usage', `${option}: expected ${DURATION_FORMAT_HINT}, found "${text}"`);
}

/** Milliseconds for people, two units at most: `17 h 30 min`, `4.2 s`, `250 ms`. */
export function formatDuration(ms: number): string {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  if (ms < 60_000) return `${(ms / 1_000).toFixed(1)} s`;
  const units = [
    ['d', 86_400_000],
    ['h', 3_600_000],
    ['min', 60_000],
    ['s', 1_000],
  ] as const;
  const first = units.findIndex(([, size]) => ms >= size);
  const [name, size] = units[first]!;
  const whole = Math.floor(ms / size);
  const next = units[first + 1];
  const rest = next === undefined ? 0 : Math.floor((ms - whole * size) / next[1]);
  return rest > 0 ? `${whole} ${name} ${rest} ${next![0]}` : `${whole} ${name}`;
}
