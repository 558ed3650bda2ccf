import type { NumberOption, OptionGroup } from '../../core/config/option.ts';

type Bounds = Partial<Pick<NumberOption, 'min' | 'max' | 'type'>>;
/**
 * An option's default, description and bounds. Unless its bounds say otherwise, it is at least 1,
 * or at least 0 if that is its default.
 */
type WrittenOption = readonly [value: number, meaning: string, bounds?: Bounds];
/** A component's limits by name. A bare number is a constant, which no operator can set. */
type Written = Readonly<Record<string, WrittenOption | number>>;
type Limits<W extends Written> = { readonly [K in keyof W]: number };

const MAX = 1e15;
/** Upper bound for timer durations, about 23 days: Node fires a timer above 2 ** 31 ms at once. */
const MAX_TIMER_MS = 2e9;

/** Bounds for a limit that may also be set to 0. */
export const ZERO_ALLOWED_BOUNDS: Bounds = { min: 0 };
/** Bounds for a duration that is never passed to a timer, and so may exceed Node's timer limit. */
export const LONG_DURATION_BOUNDS: Bounds = { max: MAX };
/** Bounds for the silence of a host, which must span two of its heartbeats. */
export const HOST_SILENCE_BOUNDS: Bounds = { min: 500 };

/** How long the gateway waits for a host's answer to a request. */
export const HOST_ANSWER_TIMEOUT_MS = 10_000;
/** Upper bound of the migration timeout `moveMs`: Node's `fetch` gives up after five minutes. */
export const MAX_MIGRATION_TIMEOUT_MS = 290_000;
/**
 * How long the gateway waits for a connected host to save a kernel's variables and end its process.
 * Only a last resort: the agent limits each step, by the size of the variables.
 */
export const MAX_LAST_SAVE_MS = 12 * 3_600_000;
/** How long an agent pages a kernel out before it leaves the rest in RAM. */
export const MAX_PAGE_OUT_MS = 600_000;
/** Assumed throughput of a slow disk or network. Timeouts grow with data size at this rate. */
export const SLOW_BYTES_PER_MS = 10_000;

/** A limit's unit is given by the suffix of its name. */
const UNITS: readonly (readonly [end: string, unit: string])[] = [
  ['Ms', 'ms'],
  ['Min', 'minutes'],
  ['Days', 'days'],
  ['Bytes', 'bytes'],
  ['Mb', 'MB'],
];

/** Extracts the default value of each limit from a table of limit definitions. */
export function limitDefaultsOf<const W extends Written>(written: W): Limits<W> {
  const values = Object.entries(written).map(([name, limit]) => [
    name,
    typeof limit === 'number' ? limit : limit[0],
  ]);
  return Object.fromEntries(values) as Limits<W>;
}

/** Converts a table of limit definitions into options for `--set` and `--config`. */
export function limitsToOptions(
  group: OptionGroup,
  written: Written,
): Record<string, NumberOption> {
  const options = Object.entries(written).flatMap(([name, limit]) => {
    if (typeof limit === 'number') return [];
    const [value, meaning, own] = limit;
    const unit = UNITS.find(([end]) => name.endsWith(end))?.[1] ?? '';
    const type = ['', 'ms', 'bytes'].includes(unit) ? 'integer' : 'number';
    const max = unit === 'ms' ? MAX_TIMER_MS : MAX;
    const bounds = { type, default: value, min: value === 0 ? 0 : 1, max, ...own };
    return [[name, { ...bounds, group, unit, source: 'guess', meaning }]];
  });
  return Object.fromEntries(options) as Record<string, NumberOption>;
}
