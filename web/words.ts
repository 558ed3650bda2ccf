import type { DelayStep, RunStep } from '../core/cell-steps.ts';
import { formatDuration } from '../core/config/duration.ts';
import { reasonText } from '../core/reasons.ts';
import type { KernelStatus } from '../live/api/admin-types.ts';
import { plainPath } from '../live/api/session-path.ts';
import type { CellView } from './model/view.ts';

/** Labels of notebook states, in sort order: the most active first. */
export const STATE_WORDS = {
  running: 'Running',
  suspended: 'Suspended',
  waiting: 'Waiting',
  starting: 'Starting',
  lost: 'No quorum',
  idle: 'Idle',
  asleep: 'Hibernated',
} as const;

/** A notebook's display name: its path, else the start of its kernel id. */
export function nameOf({ path, id }: { path: string; id: string }): string {
  return path === '' ? `kernel ${id.slice(0, 8)}` : plainPath(path);
}

/** The size of a kernel's saved variables; '' if unknown (in the past) or if none can be saved. */
export function savedSizeText(kernel: KernelStatus | undefined): string {
  if (kernel === undefined || kernel.job || kernel.saving?.state === 'unsupported') return '';
  const bytes = kernel.stateBytes;
  if (bytes < 1e3) return `${bytes} B`;
  if (bytes < 1e6) return `${(bytes / 1e3).toFixed(1)} kB`;
  if (bytes < 1e9) return `${(bytes / 1e6).toFixed(1)} MB`;
  return `${(bytes / 1e9).toFixed(1)} GB`;
}

/** Formats a waiting time, rounded to whole seconds from ten seconds on. */
export function timeText(ms: number): string {
  return formatDuration(ms < 10_000 ? ms : Math.round(ms / 1_000) * 1_000).replace('.0 s', ' s');
}

/** The phases into which a cell's steps are grouped for display. */
export type Part = 'wait' | 'prepare' | 'run' | 'finish';

export const STEP_WORDS: Readonly<Record<DelayStep | RunStep, readonly [Part, string]>> = {
  gateway: ['prepare', 'reaching the scheduler'],
  queue: ['wait', 'waiting in the queue'],
  provisioning: ['wait', 'waiting for a new host'],
  container_start: ['prepare', 'starting a process'],
  migration: ['prepare', 'moving to another host'],
  state_read: ['prepare', 'loading variables'],
  election: ['prepare', 'electing the executor'],
  device_load: ['prepare', 'preparing the GPU'],
  lost: ['wait', 'lost to a host failure'],
  run: ['run', 'your code'],
  suspended: ['wait', 'suspended'],
  device_unload: ['finish', 'releasing the GPU'],
  state_commit: ['finish', 'saving variables'],
  reply: ['finish', 'sending the reply'],
};

/** Total ms that the cell has spent waiting or preparing. */
export function delayOf({ steps }: CellView): number {
  const before = steps.filter(({ step }) => !['run', 'finish'].includes(STEP_WORDS[step][0]));
  return before.reduce((sum, { ms }) => sum + ms, 0);
}

/** Shorter delays are imperceptible, and are reported as "at once". */
const AT_ONCE_MS = 100;

/** One sentence on how long the cell waited and why, or on why the cell has no result. */
export function wayText(cell: CellView): string {
  const { status, reason, host } = cell;
  const delayMs = delayOf(cell);
  const delay = timeText(delayMs);
  if (cell.isSuspended)
    return 'It was suspended for another cell, and will resume where it stopped.';
  if (status === 'waiting') return `It has waited for ${delay}: ${reasonText(reason)}.`;
  if (status === 'rejected') return `It did not run: ${reasonText(reason)}.`;
  if (status === 'aborted') return `It was aborted: ${reasonText(reason)}.`;
  const started = host === '' ? 'It started' : `It started on ${host}`;
  if (delayMs < AT_ONCE_MS) return `${started} at once.`;
  return `${started} after ${delay}: ${reasonText(reason)}.`;
}
