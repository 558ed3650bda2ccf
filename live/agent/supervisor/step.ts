import { pinReason } from '../../protocol/log/reasons-to-keep-process.ts';
import { SERVER_STOP_REASON_TEXT } from '../../protocol/log/server-stop-error.ts';
import { isBetweenCellGpuRequest } from '../../protocol/wire/between-cell-gpu.ts';
import {
  handleIdleTaskResult,
  handleUnleasedGpuUse,
  tickBetweenCells,
  updateGpuLedger,
} from './between-cells.ts';
import {
  acceptCell,
  forgetCurrentCell,
  proposeCellOutcome,
  refuseSuspensionRequest,
} from './cell-start-and-outcome.ts';
import { type SupervisorContext, startSupervisorTask } from './context.ts';
import type { SupervisorEvent, TaskResult } from './events.ts';
import { presumeGpusOccupied, releaseFinishedLease } from './gpu-lease.ts';
import { handleParkOrRestoreResult } from './gpu-parking.ts';
import { handlePrepareResult, prepareCell } from './prepare-cell.ts';
import {
  ensureProcessStarted,
  reconcileProcess,
  replaceProcess,
  retireProcess,
  shortenRestartBackoff,
} from './process-lifecycle.ts';
import { handleRunningTaskResult, reconcileRunningCell, tickRunningCell } from './running-cell.ts';
import { hasProcessBegunCell, type SupervisorTask, type SuspensionRequest } from './state.ts';

/**
 * The supervisor's only entry point: records an event, then advances the lease, cell and process.
 */
export function stepSupervisor(context: SupervisorContext, event: SupervisorEvent): void {
  record(context, event);
  releaseFinishedLease(context);
  const { cell } = context.state;
  if (cell?.phase.kind === 'preparing') prepareCell(context, cell, cell.phase);
  else if (cell !== undefined && cell.phase.kind !== 'over') reconcileRunningCell(context, cell);
  reconcileProcess(context);
}

function record(context: SupervisorContext, event: SupervisorEvent): void {
  const { state, limits } = context;
  switch (event.kind) {
    case 'tick':
      if (event.claim !== undefined) handleUnleasedGpuUse(context, event.claim);
      tickBetweenCells(context);
      if (state.cell !== undefined) tickRunningCell(context, state.cell);
      break;
    case 'wake':
      ensureProcessStarted(context, true);
      break;
    case 'needed':
      if (state.mode === 'resting') ensureProcessStarted(context, true);
      else if (state.failures > limits.maxStarts) ensureProcessStarted(context, false);
      break;
    case 'hurry':
      shortenRestartBackoff(context);
      break;
    case 'rest':
      retireProcess(context, 'resting', event.isGraceful);
      break;
    case 'stop': {
      const isGraceful = event.isGraceful && state.cell?.suspendedAt === undefined;
      forgetCurrentCell(context);
      retireProcess(context, 'stopped', isGraceful);
      break;
    }
    case 'started':
      state.process!.kind = 'up';
      state.failure = undefined;
      break;
    case 'died':
    case 'unusable':
      replaceProcess(context, { kind: event.kind, why: event.why });
      break;
    case 'failures-explained':
      state.failures = 0;
      break;
    case 'vacate':
      if (!state.cell && !state.task) replaceProcess(context, { kind: 'voluntary' });
      break;
    case 'reset':
      context.ledger.forgetMemory();
      forgetCurrentCell(context);
      replaceProcess(context, { kind: 'outdated' });
      break;
    case 'outdated':
      replaceProcess(context, { kind: 'outdated' });
      break;
    case 'cell-started':
      decided(context, false);
      acceptCell(context, event);
      break;
    case 'cell-ran':
      event.cell.result = event.result;
      break;
    case 'cell-failed':
      proposeCellOutcome(context, {
        type: 'abort',
        reason: 'executor-died',
        message: event.message,
      });
      break;
    case 'cell-decided':
      decided(context, event.isCommitted);
      break;
    case 'interrupt':
      interrupt(context);
      break;
    case 'suspension-asked':
      asked(context, event.attempt, event.request);
      break;
    case 'task-ended':
      if (event.task === state.task) taskEnded(context, event.task, event.result);
      break;
  }
}

function decided(context: SupervisorContext, isCommitted: boolean): void {
  const { state, facts, replica, now } = context;
  const hasRun = hasProcessBegunCell(state);
  forgetCurrentCell(context);
  if (!hasRun) return;
  state.idleSince = now;
  // Replace a process whose cell was not committed, or that had a fatal CUDA error. The user needs
  // no note about that error, because the Python helper has put it in the cell's output.
  if (!isCommitted || facts.cuda.state === 'broken') {
    replaceProcess(context, { kind: 'outdated' });
    return;
  }
  if (pinReason(replica.log(), 'activity') !== '') presumeGpusOccupied(context);
  updateGpuLedger(context);
  if (facts.cuda.unsaved === 'partly-copied' && state.task === undefined)
    startSupervisorTask(context, { to: 'finish-save' });
}

function interrupt(context: SupervisorContext): void {
  const { cell } = context.state;
  if (cell?.phase.kind === 'preparing') {
    const why = context.replica.isStopping() ? `, because ${SERVER_STOP_REASON_TEXT}` : '';
    const message = `interrupted while it waited${why}; nothing of it ran`;
    proposeCellOutcome(context, { type: 'abort', reason: 'interrupted', message });
    // This empty cell only gets a lease for a widget's callback, so interrupt the callback too.
    if (isBetweenCellGpuRequest(cell.submit)) context.effects.push({ kind: 'interrupt' });
  } else if (cell?.suspendedAt !== undefined) cell.isInterrupted = true;
  else context.effects.push({ kind: 'interrupt' });
}

function asked(context: SupervisorContext, attempt: number, request: SuspensionRequest): void {
  const { cell } = context.state;
  if (cell?.start.attempt !== attempt) refuseSuspensionRequest(context, request, false);
  else if (cell.phase.kind === 'preparing') {
    if (request.to !== 'suspend') context.ledger.endWait(request.claim);
    refuseSuspensionRequest(context, request, true);
  } else if (cell.phase.kind === 'over')
    refuseSuspensionRequest(context, request, !cell.phase.wasSuspended);
  else cell.requests.push(request);
}

function taskEnded(context: SupervisorContext, task: SupervisorTask, result: TaskResult): void {
  const { state } = context;
  const { process } = state;
  state.task = undefined;
  if ('answer' in result) handleParkOrRestoreResult(context, result.kind, result.answer);
  if (state.process !== process) return;
  const phase = task.cell?.phase;
  if (phase === undefined) handleIdleTaskResult(context, task, result);
  else if (phase.kind === 'preparing') handlePrepareResult(context, task, phase, result);
  else if (phase.kind !== 'over') handleRunningTaskResult(context, task, result);
}
