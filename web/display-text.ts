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
import { isPauseCause, waitCauseText } from '../core/status/wait-causes.ts';
import type { KernelStatus } from '../live/protocol/api/admin-types.ts';
import { withoutVsCodeIds } from '../live/protocol/api/vscode-session-path.ts';
import type { CellStepDuration, CellView, WaitPartView } from './model/view-types.ts';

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

/** A part that takes this much of a wait stands for all of it. */
const NEARLY_ALL = 0.9;

/** Names a wait after its largest part, with the length of that part if others matter too. */
export function largestPartText(
  { cause, ms }: Pick<WaitPartView, 'cause' | 'ms'>,
  totalMs: number,
): string {
  const why = waitCauseText(cause);
  return ms >= NEARLY_ALL * totalMs ? why : `for ${waitTimeText(ms)} of that time, ${why}`;
}

function delayReason(cell: CellView): string {
  const largest = cell.waits.find(({ cause }) => !isPauseCause(cause));
  return largest ? largestPartText(largest, cellViewDelayMs(cell)) : reasonText(cell.reason);
}

/**
 * A cell's name, with the number that its notebook shows. Journals of earlier releases lack that
 * number, and a cell that never started has none. Those are named by their place in the kernel.
 */
export function cellName({ cell, count, status }: CellView): string {
  if (count !== undefined) return `cell [${count}]`;
  if (status === 'waiting' || status === 'running') return 'cell [*]';
  return `${cell + 1}${ORDINAL_ENDINGS[ORDINALS.select(cell + 1)] ?? 'th'} cell`;
}

const ORDINALS = new Intl.PluralRules('en', { type: 'ordinal' });
const ORDINAL_ENDINGS: Partial<Record<Intl.LDMLPluralRule, string>> = {
  one: 'st',
  two: 'nd',
  few: 'rd',
};

/** How long the cell waited and why, and how it has ended, in sentences. */
export function cellWaitAndOutcomeText(cell: CellView): string {
  const { status, reason, host, state, outcome, steps } = cell;
  const delayMs = cellViewDelayMs(cell);
  const delay = waitTimeText(delayMs);
  const pausedMs = steps.find(({ step }) => step === 'suspended')?.ms ?? 0;
  const hasBegun = pausedMs > 0 || steps.some(({ step }) => step === 'run');
  const ending = outcome && outcome.is !== 'succeeded' ? `It ${outcomeVerbPhrase(outcome)}` : '';
  if (status === 'rejected') return `It did not run: ${reasonText(reason)}.`;
  const pause = cell.waits.find(({ cause }) => isPauseCause(cause))?.cause;
  const paused = pausedMs > 0 && pauseText(pause, waitTimeText(pausedMs));
  if (status === 'aborted') {
    const hasReason = outcome?.is === 'lost' || (outcome?.is === 'stopped' && !outcome.by);
    const waited = hasBegun ? 'It started after' : 'It waited for';
    const isNoticed = delayMs >= AT_ONCE_MS || paused;
    return sentences([
      isNoticed &&
        (delayMs < AT_ONCE_MS ? 'It started at once' : `${waited} ${delay}: ${delayReason(cell)}`),
      paused,
      hasReason ? `${ending}: ${reasonText(reason)}` : ending,
    ]);
  }
  if (status === 'waiting' && !hasBegun) return `It has waited for ${delay}: ${delayReason(cell)}.`;
  // After a suspension, a batch job may continue on other hosts than those on which it started.
  const started = host === '' || paused ? 'It started' : `It started on ${host}`;
  return sentences([
    delayMs < AT_ONCE_MS ? `${started} at once` : `${started} after ${delay}: ${delayReason(cell)}`,
    paused,
    paused && host !== '' && `It last ran on ${host}`,
    state &&
      isNotebookStalled(state) &&
      `It is ${notebookStateText(state)}, and will continue where it stopped`,
    ending,
  ]);
}

function sentences(parts: readonly (string | false | undefined)[]): string {
  return parts
    .filter(Boolean)
    .map((sentence) => `${sentence}.`)
    .join(' ');
}

function pauseText(reason: string | undefined, time: string): string {
  if (reason === 'waited-for-memory')
    return `Later it waited ${time} for ${WAITING_FOR_LABELS.memory}`;
  if (reason === 'needed-gpus')
    return `Later it called CUDA, and waited ${time} for ${WAITING_FOR_LABELS.gpus}`;
  return `Later it was ${STATE_LABELS.suspended} for ${time} in favour of other work`;
}
