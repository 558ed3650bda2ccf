import { formatDuration } from '../../core/config/duration.ts';
import { formatShortNumber } from '../../util/text/text-table.ts';

const FIRST_AFTER_MS = 1_000;
const REDRAW_MS = 100;
const BAR_WIDTH = 24;

export interface ProgressOptions {
  /** what is counted: `cells`, `MB`, `runs` */
  readonly unit: string;
  /** divisor that converts `update`'s numbers to `unit`, such as 1e6 for bytes shown as MB */
  readonly scale?: number;
  readonly quiet?: boolean;
  readonly stream?: NodeJS.WriteStream;
  /** clock in ms, which tests can replace */
  readonly now?: () => number;
}

/** A progress bar on the terminal. */
export interface ProgressBar {
  /** Reports progress. Pass a `total` of 0 or less while the total is unknown. */
  readonly update: (done: number, total: number) => void;
  /** Erases the progress bar from the terminal. */
  readonly end: () => void;
}

/**
 * A one-line progress bar on stderr, with percentage, rate and time left. It appears after a
 * second, only on a terminal, and is erased at the end so that it never mixes with output.
 */
export function startProgressBar(label: string, options: ProgressOptions): ProgressBar {
  const stream = options.stream ?? process.stderr;
  const now = options.now ?? (() => performance.now());
  if (options.quiet === true || stream.isTTY !== true) return SILENT;
  const scale = options.scale ?? 1;
  const started = now();
  let drawnAt = started + FIRST_AFTER_MS - REDRAW_MS;
  let drawn = false;
  return {
    update(done, total) {
      const at = now();
      if (at - drawnAt < REDRAW_MS) return;
      drawnAt = at;
      drawn = true;
      const rate = done / Math.max(1, at - started);
      stream.write(
        `\r\u001b[K${progressLine(label, done / scale, total / scale, rate / scale, options.unit)}`,
      );
    },
    end() {
      if (drawn) stream.write('\r\u001b[K');
    },
  };
}

/** Formats the progress bar's line. `rate` is the number of `unit`s done per millisecond. */
export function progressLine(
  label: string,
  done: number,
  total: number,
  rate: number,
  unit: string,
): string {
  const speed = `${formatShortNumber(Math.round(rate * 1_000))} ${unit}/s`;
  if (total <= 0) return `${label}  ${formatShortNumber(Math.round(done))} ${unit}  ${speed}`;
  const share = Math.min(1, done / total);
  const filled = Math.round(share * BAR_WIDTH);
  const bar = `${'#'.repeat(filled)}${'.'.repeat(BAR_WIDTH - filled)}`;
  const left = rate > 0 ? `${formatDuration(Math.max(0, total - done) / rate)} left` : '';
  return `${label} [${bar}] ${Math.floor(share * 100)} %  ${speed}  ${left}`.trimEnd();
}

const SILENT: ProgressBar = { update: () => undefined, end: () => undefined };
