import { type JsonObject, memberAt } from '../../tables/json.ts';
import { parseInstant } from '../../tables/times.ts';

/** The last run of a code cell, as its metadata records it. Times are ms since 1970. */
export interface CellRunTimes {
  /** when the run began; Colab may give the earlier time at which the cell was queued */
  readonly startMs: number;
  readonly endMs: number;
  /** id of the Colab account that ran the cell; absent for other tools */
  readonly account?: string | undefined;
}

/** Times outside the years 2000 to 2200 are placeholders, or in another unit. */
const EARLIEST_MS = Date.UTC(2000, 0);
const LATEST_MS = Date.UTC(2200, 0);

type Member = (name: string) => unknown;

/** One tool's way to record a run: the member of the cell's metadata, and how to read it. */
type Timing = readonly [key: string, read: (member: Member) => CellRunTimes | undefined];

/** The most exact first. Papermill's times include saving the notebook, and Colab's the network. */
const TIMINGS: readonly Timing[] = [
  // JupyterLab with "recordTiming", and nbclient.
  [
    'execution',
    (member) =>
      between(
        member('iopub.execute_input') ??
          member('shell.execute_reply.started') ??
          member('iopub.status.busy'),
        member('shell.execute_reply') ?? member('iopub.status.idle'),
      ),
  ],
  ['papermill', (member) => between(member('start_time'), member('end_time'))],
  ['executionInfo', colabRun],
  // The classic notebook's extension of that name, and PyCharm.
  ['ExecuteTime', (member) => between(member('start_time'), member('end_time'))],
];

function between(start: unknown, end: unknown): CellRunTimes | undefined {
  if (!start) return undefined;
  return { startMs: parseInstant(String(start)), endMs: parseInstant(String(end)) };
}

function colabRun(member: Member): CellRunTimes | undefined {
  // Colab marks the cells that were queued behind a failed one as aborted. They never ran.
  if (member('status') === 'aborted' || !member('timestamp')) return undefined;
  const endMs = Math.round(Number(member('timestamp')));
  const elapsedMs = Math.round(Number(member('elapsed') ?? Number.NaN));
  const account = String(memberAt(member('user'), ['userId']) ?? '') || undefined;
  return { startMs: endMs - elapsedMs, endMs, account };
}

function isWhole({ startMs, endMs }: CellRunTimes): boolean {
  return EARLIEST_MS <= startMs && startMs <= endMs && endMs < LATEST_MS;
}

/**
 * Reads a cell's last run. Returns 'incomplete' if the run has no end or impossible times, and
 * undefined if none is recorded. Tools keep each other's metadata, so a cell may record several
 * runs, or one run several times.
 */
export function lastCellRunOf(cell: JsonObject): CellRunTimes | 'incomplete' | undefined {
  const recorded = TIMINGS.flatMap(
    ([key, read]) => read((name) => memberAt(cell, ['metadata', key, name])) ?? [],
  );
  const whole = recorded.filter(isWhole);
  if (whole.length === 0) return recorded.length === 0 ? undefined : 'incomplete';
  const latestStartMs = Math.max(...whole.map(({ startMs }) => startMs));
  return whole.find(({ endMs }) => endMs >= latestStartMs);
}
