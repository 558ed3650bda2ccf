import { parseObject } from '../../jupyter/fields.ts';
import { isFromGuest } from '../../jupyter/guest.ts';
import { bytesOf } from '../../jupyter/headers.ts';
import {
  type HistoryCommand,
  historyCommandOf,
  MAY_BE_COMMAND,
} from '../../log/history-command.ts';
import { type GpuNeed, UNCHECKED } from '../kernel/cuda.ts';
import { conclude, enter, reject, YIELD } from './cell.ts';
import { type Context, hasCuda, note, perform, RETRY_MS } from './context.ts';
import type { TaskResult } from './events.ts';
import { bind, MILLIS_PER_GPU, takeLease } from './lease.ts';
import { replaceProcess } from './process.ts';
import { type Cell, isOnDemand, type Preparing, type Task } from './state.ts';

/** Advances a started cell until it can run: leases its GPUs and moves the variables onto them. */
export function prepare(context: Context, cell: Cell, phase: Preparing): void {
  const { state, now } = context;
  while (state.task === undefined && cell.phase === phase && now >= phase.retryAt) {
    const next = runStage(context, cell, phase);
    if (next === undefined) return;
    if (typeof next === 'string') enter(context, phase, next);
    else perform(context, { ...next, cell });
  }
}

type Next = Task | Preparing['stage'] | undefined;

/**
 * Returns the task that the cell's current preparation stage needs, the next stage if no task is
 * needed, or undefined to wait.
 */
function runStage(context: Context, cell: Cell, phase: Preparing): Next {
  const { state, ledger, facts, hasDevices } = context;
  const gpus = state.lease?.gpus ?? [];
  const kept = ledger.kept();
  switch (phase.stage) {
    case 'load':
      if (!facts.isLoaded) return { to: 'load' };
      return state.lease === undefined ? 'count' : 'open';
    case 'count': {
      // In a Python kernel, the helper stops the cell, and adds what it finds itself.
      const lost = cell.start.losses?.texts.join(' ');
      if (lost && context.replica.log().meta?.language !== 'python')
        return void reject(context, `${lost} To go on, run the cell again`);
      const command = commandOf(context, cell);
      if (command !== undefined) return { to: 'command', command };
      if (!phase.isUndoPrepared && (isFromGuest(cell.submit) || context.replica.hasKeptToVerify()))
        return { to: 'prepare-undo' };
      const mayLack = facts.hasWaiting || cell.start.devices.length < (kept?.cards.length ?? 0);
      const onDemand = isOnDemand(cell);
      if (!mayLack && !onDemand) return 'book';
      if (onDemand && cell.submit.asksForGpus)
        return void counted(context, cell, phase, { gpus: askedGpus(cell), why: '' });
      return { to: 'count', code: String(contentOf(cell)['code']), onDemand };
    }
    case 'book':
      return allocate(context, cell, phase);
    case 'open':
      return hasDevices ? { to: 'open', gpus } : 'restore';
    case 'restore':
      if (phase.borrows && kept?.state === 'parked')
        return void reject(
          context,
          'it uses variables on a GPU, which is lent to another notebook',
        );
      if (gpus.length === 0) return 'run';
      state.lease!.allowsLoading = true;
      return kept?.state === 'parked' ? { to: 'restore', gpus } : 'probe';
    case 'probe':
      return facts.cuda.state === 'doubtful' && !phase.isProbed
        ? { to: 'probe', gpus }
        : 'load-gpu';
    case 'load-gpu':
      return facts.hasWaiting || !facts.isLoaded ? { to: 'load' } : 'run';
    case 'run':
      state.lease!.allowsLoading = false;
      bind(context);
      return { to: 'run' };
  }
}

function allocate(context: Context, cell: Cell, phase: Preparing): Next {
  const { ledger, limits, now } = context;
  const taken = takeLease(context, cell);
  if (typeof taken !== 'string') return 'open';
  // The kernel is tied to other GPUs. If its main process uses them, verify the saved state before
  // a restart. If only a child process did, first check whether that child has ended.
  if (taken === 'restart-process') return { to: hasCuda(context) ? 'verify' : 'vacate' };
  // Extend the deadline while other kernels are freeing the GPUs. Even otherwise the cell waits
  // briefly, because this host may not have heard yet that the GPUs' previous cell has ended.
  if (ledger.awaitsOthers())
    phase.giveUpAt = Math.min(now + limits.devicesMs, phase.stageAt + limits.gpuGiveWayMs);
  if (taken === 'unknown-device' || now >= phase.giveUpAt) conclude(context, YIELD);
  return undefined;
}

/** Handles the result of a task that prepares a cell to run, such as loading its variables. */
export function prepared(context: Context, task: Task, phase: Preparing, result: TaskResult): void {
  const cell = task.cell!;
  switch (result.is) {
    case 'failed':
      failed(context, task, phase, result.message);
      return;
    case 'commanded':
      conclude(context, { type: 'command', result: result.result });
      return;
    case 'counted':
      counted(context, cell, phase, result);
      return;
    case 'opened':
      if (result.fits) enter(context, phase, 'restore');
      // A neighbour has grown since the plan was made, so the scheduler must plan again.
      else if (context.ledger.neighboursMb() > 0) conclude(context, YIELD);
      else
        reject(
          context,
          'another program holds so much memory of its GPU that the variables of this kernel do ' +
            'not fit. They are kept: run the cell again later',
        );
      return;
    case 'restored':
      if (result.answer.state === 'refused') conclude(context, YIELD);
      return;
    case 'probed':
      phase.isProbed = true;
      if (!result.findsGpus) perform(context, { to: 'verify', cell });
      return;
    default:
  }
  if (task.to === 'run') begin(context, cell, phase);
  else if (task.to === 'prepare-undo') phase.isUndoPrepared = true;
  else if (task.to === 'load' && phase.stage === 'load-gpu') enter(context, phase, 'run');
  else if (task.to === 'vacate' && context.ledger.kept()) perform(context, { to: 'verify', cell });
  else if (task.to === 'verify' && phase.stage === 'count')
    replaceProcess(context, { is: 'voluntary' });
  else if (task.to === 'verify' && phase.stage === 'book') replaceForOtherGpus(context, cell);
  else if (task.to === 'verify' && !replaceProcess(context, { is: 'voluntary' }))
    note(
      context,
      'CUDA or a library has started without a GPU in this kernel, and only a new process can find one. ' +
        `That would lose ${context.replica.held()}. Delete it, or run nbos sleep --force, and the next cell has its GPU.`,
    );
}

function failed(context: Context, { to }: Task, phase: Preparing, why: string): void {
  const { now, state } = context;
  // The cell can still run in its present process.
  if (to === 'verify' && phase.stage === 'count') return;
  if (to === 'open' && now < phase.giveUpAt) phase.retryAt = now + RETRY_MS;
  else if (to === 'command') reject(context, why);
  else if (to === 'count' && isOnDemand(state.cell!))
    conclude(context, { type: 'yield', ...UNCHECKED });
  else if (to === 'load' && state.lease === undefined) {
    const message = `No process could be started: ${why}.`;
    conclude(context, { type: 'abort', reason: 'executor-died', message });
  } else conclude(context, YIELD);
}

/** Gives a cell back to the scheduler if it needs more GPUs than it was assigned. */
function counted(context: Context, cell: Cell, phase: Preparing, { gpus, why }: GpuNeed): void {
  const { silent, store_history } = contentOf(cell);
  phase.borrows = gpus > cell.start.devices.length;
  // Silent or unnumbered requests come from extensions, not from the user, and never get GPUs.
  const isExtension = silent === true || store_history === false;
  if (!phase.borrows || isExtension) enter(context, phase, 'book');
  else if (!phase.isRenewed && needsNewProcess(context, cell, gpus)) {
    phase.isRenewed = true;
    perform(context, { to: 'verify', cell });
  } else conclude(context, { type: 'yield', gpus, why });
}

/**
 * Whether a cell that has no GPUs yet should get a new process before it asks for them, so that no
 * GPU stands still during the start. A process cannot get more GPUs than CUDA has started with. One
 * that has started with several cannot share, and would have its neighbours suspended.
 */
function needsNewProcess(context: Context, cell: Cell, gpus: number): boolean {
  const { ledger, replica } = context;
  const own = ledger.kept()?.cards.length ?? 0;
  if (!isOnDemand(cell) || own === 0 || !hasCuda(context) || replica.held() !== '') return false;
  const wanted = Math.max(gpus, askedGpus(cell));
  const wantsToShare = wanted === 1 && !cell.submit.asksForGpus && !replica.log().meta?.wholeGpus;
  return own < wanted || (own > 1 && wantsToShare && ledger.hasSharingNeighbours());
}

function askedGpus({ submit }: Cell): number {
  return Math.ceil(submit.need.gpuMillis / MILLIS_PER_GPU);
}

/** Replaces a process that is bound to other GPUs than the cell's, or refuses the cell. */
function replaceForOtherGpus(context: Context, cell: Cell): void {
  const { ledger, replica } = context;
  const own = ledger.kept()?.cards.length ?? 0;
  if (own === 0 || replaceProcess(context, { is: 'voluntary' })) return;
  if (own < cell.start.devices.length)
    reject(
      context,
      `CUDA has started with ${own} GPU in this kernel, and a new process for more would lose ` +
        `${replica.held()}. Delete that in a cell that begins with "# nbos: gpus=${own}", or give it up with nbos sleep --force`,
    );
  else if (ledger.hasDeadGpu())
    replaceProcess(context, { is: 'damaged', why: 'its GPU has failed' });
  else conclude(context, YIELD);
}

/**
 * Lets the cell's code begin, unless the gateway may have given the cell up: a host that returns
 * reads the cell's START before it reads the ABORT that follows.
 */
function begin(context: Context, cell: Cell, phase: Preparing): void {
  const { state, ledger, replica, now } = context;
  if (cell.fence.paused) {
    phase.retryAt = now + RETRY_MS;
    return;
  }
  if (!replica.isCurrent(cell.fence.pauseAfterMs)) {
    perform(context, { to: 'catch-up', cell });
    return;
  }
  const { generation } = state.process!;
  cell.phase = { is: 'running' };
  cell.run = { generation, at: now, notes: state.notes.splice(0), work: ledger.work() };
}

/**
 * The cell's `%undo`, `%keep` or `%states` command, if any. A request without an execution count is
 * never treated as one, because the undo history identifies cells by that count.
 */
function commandOf({ replica }: Context, cell: Cell): HistoryCommand | undefined {
  if (!MAY_BE_COMMAND.test(cell.submit.content) || replica.log().meta?.language !== 'python')
    return undefined;
  const { code, silent, store_history } = contentOf(cell);
  return silent === true || store_history === false ? undefined : historyCommandOf(String(code));
}

function contentOf({ submit }: Cell): Record<string, unknown> {
  return parseObject(bytesOf(submit.content)) ?? {};
}
