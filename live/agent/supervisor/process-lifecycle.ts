import { backoffMs } from '../../../core/backoff.ts';
import { unsavedCellsText } from '../../protocol/log/reasons-to-keep-process.ts';
import { handleProcessLoss } from './cell-start-and-outcome.ts';
import { addUserNote, type SupervisorContext } from './context.ts';
import { hasProcessBegunCell } from './state.ts';

/** Why a process is replaced by one that loads the saved variables. */
export type ProcessReplaceReason =
  /**
   * The process is replaced to free its GPUs for another kernel, or to give its cell other GPUs.
   * This is refused if unsaved state would be lost.
   */
  | { readonly kind: 'voluntary' }
  /** The process has state that the log has not accepted. */
  | { readonly kind: 'outdated' }
  /** The process's GPU state is broken. The user is shown `why`, and what was lost. */
  | { readonly kind: 'damaged'; readonly why: string }
  /**
   * The process has died, or failed to start or load variables. The next starts after a backoff.
   */
  | { readonly kind: 'died' | 'unusable'; readonly why: string };

/**
 * Ends the kernel's process and starts or schedules a new one. All replacements go through this
 * function. Returns false if the replacement is refused.
 */
export function replaceProcess(context: SupervisorContext, reason: ProcessReplaceReason): boolean {
  const { state, replica } = context;
  if (state.mode !== 'running') return false;
  switch (reason.kind) {
    case 'died':
    case 'unusable':
      fail(context, reason.why, reason.kind === 'died');
      return true;
    case 'voluntary':
      if (replica.held() !== '') return false;
      break;
    case 'damaged': {
      if (hasProcessBegunCell(state)) return replaceProcess(context, { ...reason, kind: 'died' });
      const held = replica.held();
      // Cells that were not saved yet get a note of their own.
      const saved = unsavedCellsText(replica.log()) === '' ? ' All variables were saved.' : '';
      const lost = held === '' ? saved : ` Lost with it: ${held}.`;
      addUserNote(context, `the kernel's process was replaced, because ${reason.why}.${lost}`);
      break;
    }
    default:
  }
  endProcess(context, 'it was restarted', false);
  state.failures = 0;
  startProcess(context, false);
  return true;
}

function fail(context: SupervisorContext, why: string, hasDied: boolean): void {
  const { state, limits, now, effects } = context;
  if (state.process === undefined) return;
  const wasUp = state.process.kind !== 'starting';
  if (hasDied) effects.push({ kind: 'report-death', why, wasUp });
  if (hasDied && wasUp && now - state.process.startedAt >= limits.healthyMs) state.failures = 0;
  endProcess(context, why, false);
  state.failure = { why, at: now, restartAt: now + restartDelayMs(context, state.failures++) };
  if (state.failures > limits.maxStarts)
    effects.push({ kind: 'report-failure', why, times: state.failures });
}

function restartDelayMs({ limits }: SupervisorContext, failures: number): number {
  if (failures === 0) return 0;
  return backoffMs(limits.restartMs, failures - 1, limits.mostRestartMs);
}

/** Starts a process at once, unless there is one. */
export function ensureProcessStarted(context: SupervisorContext, mayUsePrewarmed: boolean): void {
  const { state } = context;
  if (state.process !== undefined || state.mode === 'stopped') return;
  state.mode = 'running';
  state.failures = 0;
  startProcess(context, mayUsePrewarmed);
}

/**
 * Shortens the wait before a failed process restarts to at most that after `maxStarts` failures.
 */
export function shortenRestartBackoff(context: SupervisorContext): void {
  const { failure } = context.state;
  if (failure === undefined) return;
  const soon = failure.at + restartDelayMs(context, context.limits.maxStarts);
  failure.restartAt = Math.min(failure.restartAt, soon);
}

/** Ends the process and starts no other. Only a graceful end runs the user's exit handlers. */
export function retireProcess(
  context: SupervisorContext,
  mode: 'resting' | 'stopped',
  isGraceful: boolean,
): void {
  const { state } = context;
  if (state.mode !== 'stopped') state.mode = mode;
  state.failure = undefined;
  endProcess(context, 'it was ended', isGraceful && state.process?.kind !== 'paused');
}

function startProcess({ state, now, effects }: SupervisorContext, mayUsePrewarmed: boolean): void {
  const generation = ++state.generations;
  state.process = { kind: 'starting', generation, startedAt: now };
  effects.push({ kind: 'start-process', mayUsePrewarmed });
}

function endProcess(context: SupervisorContext, why: string, isGraceful: boolean): void {
  const { state, ledger, effects } = context;
  if (state.process === undefined) return;
  effects.push({ kind: 'end-process', why, isGraceful });
  handleProcessLoss(context, why);
  state.process = undefined;
  state.stuckUntil = 0;
  // Cancel the process's task, except loading variables for a cell: the next process continues
  // that.
  if (state.task?.to !== 'load' || state.task.cell?.phase.kind !== 'preparing')
    state.task = undefined;
  ledger.unbind();
}

/** Starts a process when its backoff is over, and pauses or resumes it to match its cell. */
export function reconcileProcess(context: SupervisorContext): void {
  const { state, now, effects } = context;
  const { process, cell, failure } = state;
  if (process === undefined) {
    if (failure !== undefined && now >= failure.restartAt) startProcess(context, false);
    return;
  }
  const phase = cell?.phase.kind;
  const mustPause = phase === 'suspended' || (phase === 'running' && cell!.fence.paused);
  if (mustPause === (process.kind === 'paused')) return;
  process.kind = mustPause ? 'paused' : 'up';
  effects.push({ kind: mustPause ? 'pause' : 'resume' });
}
