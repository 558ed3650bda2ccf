import { DELAY_STEPS, type DelayStep, type RunStep } from '../core/cell-step-names.ts';
import { formatDuration } from '../core/config/duration.ts';
import { reasonText } from '../core/delay-reasons.ts';
import { isNotebookStalled } from '../core/status/notebook-state.ts';
import {
  notebookStateText,
  outcomeVerbPhrase,
  STATE_LABELS,
  WAITING_FOR_LABELS,
} from '../core/status/state-labels.ts';
import type { KernelStatus } from '../live/protocol/api/admin-types.ts';
import { withoutVsCodeIds } from '../live/protocol/api/vscode-session-path.ts';
import type { CellStepDuration, CellView } from './model/view-types.ts';

/** A notebook's display name: its path, else the start of its kernel id. */
export function notebookDisplayName({ path, id }: { path: string; id: string }): string {
  return path === '' ? `kernel ${id.slice(0, 8)}` : withoutVsCodeIds(path);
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
export function waitTimeText(ms: number): string {
  return formatDuration(ms < 10_000 ? ms : Math.round(ms / 1_000) * 1_000).replace('.0 s', ' s');
}

/** The phases into which a cell's steps are grouped for display. */
export type CellPhase = 'wait' | 'prepare' | 'run' | 'pause' | 'finish';

export const STEP_LABELS: Readonly<Record<DelayStep | RunStep, readonly [CellPhase, string]>> = {
  gateway: ['prepare', 'reaching the scheduler'],
  queue: ['wait', 'waiting in the queue'],
  provisioning: ['wait', 'waiting for a new host'],
  container_start: ['prepare', 'starting a process'],
  migration: ['prepare', 'moving to another host'],
  state_read: ['prepare', 'loading variables'],
  election: ['prepare', 'electing the executor'],
  device_load: ['prepare', 'preparing the GPU'],
  lost: ['wait', 'a run that had to be repeated'],
  run: ['run', 'your code'],
  suspended: ['pause', 'suspended'],
  device_unload: ['finish', 'releasing the GPU'],
  state_commit: ['finish', 'saving variables'],
  reply: ['finish', 'sending the reply'],
};

/** Total ms before the cell's code began, as `delay_ms` of cells.csv. */
export function cellViewDelayMs({ steps }: CellView): number {
  return steps.filter(isDelay).reduce((sum, { ms }) => sum + ms, 0);
}

function isDelay({ step }: CellStepDuration): boolean {
  return (DELAY_STEPS as readonly string[]).includes(step);
}

/** Shorter delays are imperceptible, and are reported as "at once". */
const AT_ONCE_MS = 100;

/** The scheduler's reasons that do not explain a late start. */
const NO_CAUSE_OF_DELAY = [
  'immediate',
  'executor-reused',
  'prewarmed',
  'suspended',
  'waited-for-memory',
  'needed-gpus',
];

/** The reason of such a cell says why it has ended, not why it has waited. */
export function wasAbortedOrRejected({ status }: CellView): boolean {
  return status === 'aborted' || status === 'rejected';
}

/** Why a cell was late to start: the scheduler's reason, or else the step that took longest. */
export function delayReason(cell: CellView): string {
  const { reason, steps } = cell;
  const explains = !wasAbortedOrRejected(cell) && !NO_CAUSE_OF_DELAY.includes(reason);
  const [longest] = steps.filter(isDelay).sort((a, b) => b.ms - a.ms);
  if (longest === undefined || explains) return reasonText(reason);
  return `most of that time went to ${STEP_LABELS[longest.step][1]}`;
}

/** How long the cell waited and why, and how it has ended, in sentences. */
export function cellWaitAndOutcomeText(cell: CellView): string {
  const { status, reason, host, state, outcome, steps } = cell;
  const delayMs = cellViewDelayMs(cell);
  const delay = waitTimeText(delayMs);
  const pausedMs = steps.find(({ step }) => step === 'suspended')?.ms ?? 0;
  const hasBegun = pausedMs > 0 || steps.some(({ step }) => step === 'run');
  const ending = outcome && outcome.is !== 'succeeded' ? `It ${outcomeVerbPhrase(outcome)}` : '';
  if (status === 'rejected') return `It did not run: ${reasonText(reason)}.`;
  if (status === 'aborted')
    return outcome?.is === 'lost' || (outcome?.is === 'stopped' && !outcome.by)
      ? `${ending}: ${reasonText(reason)}.`
      : `${ending}.`;
  if (status === 'waiting' && !hasBegun) return `It has waited for ${delay}: ${delayReason(cell)}.`;
  const started = host === '' ? 'It started' : `It started on ${host}`;
  return [
    delayMs < AT_ONCE_MS ? `${started} at once` : `${started} after ${delay}: ${delayReason(cell)}`,
    pausedMs > 0 && pauseText(reason, waitTimeText(pausedMs)),
    state &&
      isNotebookStalled(state) &&
      `It is ${notebookStateText(state)}, and will continue where it stopped`,
    ending,
  ]
    .filter(Boolean)
    .map((sentence) => `${sentence}.`)
    .join(' ');
}

function pauseText(reason: string, time: string): string {
  if (reason === 'waited-for-memory')
    return `Later it waited ${time} for ${WAITING_FOR_LABELS.memory}`;
  if (reason === 'needed-gpus')
    return `Later it called CUDA, and waited ${time} for ${WAITING_FOR_LABELS.gpus}`;
  return `Later it was ${STATE_LABELS.suspended} for ${time} in favour of other work`;
}
