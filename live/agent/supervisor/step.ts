import { pinReason } from '../../log/pins.ts';
import { STOP_CAUSE } from '../../log/server-stop.ts';
import { isReturn } from '../../wire/gpu-return.ts';
import { accept, conclude, drop, refuse } from './cell.ts';
import { type Context, perform } from './context.ts';
import type { SupervisorEvent, TaskResult } from './events.ts';
import { claimed, describe, idleTaskEnded, tickIdle } from './idle.ts';
import { presumeOccupied, settleLease } from './lease.ts';
import { checkpointed } from './park.ts';
import { prepare, prepared } from './prepare.ts';
import { hurry, replaceProcess, retire, settleProcess, wake } from './process.ts';
import { runningTaskEnded, settleRunning, tickRunning } from './running.ts';
import { isCellInProcess, type SuspensionRequest, type Task } from './state.ts';

/**
 * The supervisor's only entry point: records an event, then advances the lease, cell and process.
 */
export function step(context: Context, event: SupervisorEvent): void {
  record(context, event);
  settleLease(context);
  const { cell } = context.state;
  if (cell?.phase.is === 'preparing') prepare(context, cell, cell.phase);
  else if (cell !== undefined && cell.phase.is !== 'over') settleRunning(context, cell);
  settleProcess(context);
}

function record(context: Context, event: SupervisorEvent): void {
  const { state, limits } = context;
  switch (event.kind) {
    case 'tick':
      if (event.claim !== undefined) claimed(context, event.claim);
      tickIdle(context);
      if (state.cell !== undefined) tickRunning(context, state.cell);
      break;
    case 'wake':
      wake(context, true);
      break;
    case 'needed':
      if (state.mode === 'resting') wake(context, true);
      else if (state.failures > limits.maxStarts) wake(context, false);
      break;
    case 'hurry':
      hurry(context);
      break;
    case 'rest':
      retire(context, 'resting', event.isGraceful);
      break;
    case 'stop': {
      const isGraceful = event.isGraceful && state.cell?.suspendedAt === undefined;
      drop(context);
      retire(context, 'stopped', isGraceful);
      break;
    }
    case 'started':
      state.process!.is = 'up';
      state.failure = undefined;
      break;
    case 'died':
    case 'unusable':
      replaceProcess(context, { is: event.kind, why: event.why });
      break;
    case 'failures-explained':
      state.failures = 0;
      break;
    case 'vacate':
      if (!state.cell && !state.task) replaceProcess(context, { is: 'voluntary' });
      break;
    case 'reset':
      context.ledger.forgetMemory();
      drop(context);
      replaceProcess(context, { is: 'outdated' });
      break;
    case 'outdated':
      replaceProcess(context, { is: 'outdated' });
      break;
    case 'cell-started':
      decided(context, false);
      accept(context, event);
      break;
    case 'cell-ran':
      event.cell.result = event.result;
      break;
    case 'cell-failed':
      conclude(context, { type: 'abort', reason: 'executor-died', message: event.message });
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

function decided(context: Context, isCommitted: boolean): void {
  const { state, facts, replica, now } = context;
  const hasRun = isCellInProcess(state);
  drop(context);
  if (!hasRun) return;
  state.idleSince = now;
  // Replace a process whose cell was not committed, or that had a fatal CUDA error. The user needs
  // no note about that error, because the Python helper has put it in the cell's output.
  if (!isCommitted || facts.cuda.state === 'broken') {
    replaceProcess(context, { is: 'outdated' });
    return;
  }
  if (pinReason(replica.log(), 'activity') !== '') presumeOccupied(context);
  describe(context);
  if (facts.cuda.unsaved === 'partly-copied' && state.task === undefined)
    perform(context, { to: 'finish-save' });
}

function interrupt(context: Context): void {
  const { cell } = context.state;
  if (cell?.phase.is === 'preparing') {
    const why = context.replica.isStopping() ? `, because ${STOP_CAUSE}` : '';
    const message = `interrupted while it waited${why}; nothing of it ran`;
    conclude(context, { type: 'abort', reason: 'interrupted', message });
    // This empty cell only gets a lease for a widget's callback, so interrupt the callback too.
    if (isReturn(cell.submit)) context.effects.push({ kind: 'interrupt' });
  } else if (cell?.suspendedAt !== undefined) cell.isInterrupted = true;
  else context.effects.push({ kind: 'interrupt' });
}

function asked(context: Context, attempt: number, request: SuspensionRequest): void {
  const { cell } = context.state;
  if (cell?.start.attempt !== attempt) refuse(context, request, false);
  else if (cell.phase.is === 'preparing') {
    if (request.to !== 'suspend') context.ledger.endWait(request.claim);
    refuse(context, request, true);
  } else if (cell.phase.is === 'over') refuse(context, request, !cell.phase.wasSuspended);
  else cell.requests.push(request);
}

function taskEnded(context: Context, task: Task, result: TaskResult): void {
  const { state } = context;
  const { process } = state;
  state.task = undefined;
  if ('answer' in result) checkpointed(context, result.is, result.answer);
  if (state.process !== process) return;
  const phase = task.cell?.phase;
  if (phase === undefined) idleTaskEnded(context, task, result);
  else if (phase.is === 'preparing') prepared(context, task, phase, result);
  else if (phase.is !== 'over') runningTaskEnded(context, task, result);
}
