import { isFromGuestClient } from '../../protocol/jupyter/guest-client-metadata.ts';
import { encodeUtf8 } from '../../protocol/jupyter/headers.ts';
import { parseObject } from '../../protocol/jupyter/json-fields.ts';
import {
  HISTORY_COMMAND_PRECHECK,
  type HistoryCommand,
  historyCommandOf,
} from '../../protocol/log/undo-history-command.ts';
import {
  type MinGpusWithReason,
  UNCHECKED_CODE_GPU_NEED,
} from '../kernel/kernel-gpu-operations.ts';
import {
  proposeCellOutcome,
  rejectCell,
  setCellPreparationStage,
  YIELD_OUTCOME,
} from './cell-start-and-outcome.ts';
import {
  addUserNote,
  GPU_RETRY_MS,
  hasProcessStartedCuda,
  type SupervisorContext,
  startSupervisorTask,
} from './context.ts';
import type { TaskResult } from './events.ts';
import { bindGpusToProcess, MILLIS_PER_GPU, takeLease } from './gpu-lease.ts';
import { replaceProcess } from './process-lifecycle.ts';
import {
  type PreparingPhase,
  type SupervisedCell,
  type SupervisorTask,
  takesGpusOnDemand,
} from './state.ts';

/** Advances a started cell until it can run: leases its GPUs and moves the variables onto them. */
export function prepareCell(
  context: SupervisorContext,
  cell: SupervisedCell,
  phase: PreparingPhase,
): void {
  const { state, now } = context;
  while (state.task === undefined && cell.phase === phase && now >= phase.retryAt) {
    const next = runStage(context, cell, phase);
    if (next === undefined) return;
    if (typeof next === 'string') setCellPreparationStage(context, phase, next);
    else startSupervisorTask(context, { ...next, cell });
  }
}

type Next = SupervisorTask | PreparingPhase['stage'] | undefined;

/**
 * Returns the task that the cell's current preparation stage needs, the next stage if no task is
 * needed, or undefined to wait.
 */
function runStage(context: SupervisorContext, cell: SupervisedCell, phase: PreparingPhase): Next {
  const { state, ledger, facts, hasDevices } = context;
  const gpus = state.lease?.gpus ?? [];
  const kept = ledger.kept();
  switch (phase.stage) {
    case 'load':
      if (!facts.isLoaded || facts.hasEditedModules) return { to: 'load' };
      return state.lease === undefined ? 'count' : 'open';
    case 'count': {
      // In a Python kernel, the helper stops the cell, and adds what it finds itself.
      const lost = cell.start.losses?.texts.join(' ');
      if (lost && context.replica.log().meta?.language !== 'python')
        return void rejectCell(context, `${lost} To go on, run the cell again`);
      const command = commandOf(context, cell);
      if (command !== undefined) return { to: 'command', command };
      if (
        !phase.isUndoPrepared &&
        (isFromGuestClient(cell.submit) || context.replica.hasKeptToVerify())
      )
        return { to: 'prepare-undo' };
      const mayLack = facts.hasWaiting || cell.start.devices.length < (kept?.cards.length ?? 0);
      const onDemand = takesGpusOnDemand(cell);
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
        return void rejectCell(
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
      bindGpusToProcess(context);
      return { to: 'run' };
  }
}

function allocate(context: SupervisorContext, cell: SupervisedCell, phase: PreparingPhase): Next {
  const { ledger, limits, now } = context;
  const taken = takeLease(context, cell);
  if (typeof taken !== 'string') return 'open';
  // The kernel is tied to other GPUs. If its main process uses them, verify the saved state before
  // a restart. If only a child process did, first check whether that child has ended.
  if (taken === 'restart-process')
    return { to: hasProcessStartedCuda(context) ? 'verify' : 'vacate' };
  // Extend the deadline while other kernels are freeing the GPUs. Even otherwise the cell waits
  // briefly, because this host may not have heard yet that the GPUs' previous cell has ended.
  if (ledger.awaitsOthers())
    phase.giveUpAt = Math.min(now + limits.devicesMs, phase.stageAt + limits.gpuGiveWayMs);
  if (taken === 'unknown-device' || now >= phase.giveUpAt)
    proposeCellOutcome(context, YIELD_OUTCOME);
  return undefined;
}

/** Handles the result of a task that prepares a cell to run, such as loading its variables. */
export function handlePrepareResult(
  context: SupervisorContext,
  task: SupervisorTask,
  phase: PreparingPhase,
  result: TaskResult,
): void {
  const cell = task.cell!;
  switch (result.kind) {
    case 'failed':
      failed(context, task, phase, result.message);
      return;
    case 'commanded':
      proposeCellOutcome(context, { type: 'command', result: result.result });
      return;
    case 'counted':
      counted(context, cell, phase, result);
      return;
    case 'opened':
      if (result.fits) setCellPreparationStage(context, phase, 'restore');
      // A neighbour has grown since the plan was made, so the scheduler must plan again.
      else if (context.ledger.neighboursMb() > 0) proposeCellOutcome(context, YIELD_OUTCOME);
      else
        rejectCell(
          context,
          'another program holds so much memory of its GPU that the variables of this kernel do ' +
            'not fit. They are kept: run the cell again later',
        );
      return;
    case 'restored':
      if (result.answer.state === 'refused') proposeCellOutcome(context, YIELD_OUTCOME);
      return;
    case 'probed':
      phase.isProbed = true;
      if (!result.findsGpus) startSupervisorTask(context, { to: 'verify', cell });
      return;
    default:
  }
  if (task.to === 'run') begin(context, cell, phase);
  else if (task.to === 'prepare-undo') phase.isUndoPrepared = true;
  else if (task.to === 'load' && phase.stage === 'load-gpu')
    setCellPreparationStage(context, phase, 'run');
  else if (task.to === 'vacate' && context.ledger.kept())
    startSupervisorTask(context, { to: 'verify', cell });
  else if (task.to === 'verify' && phase.stage === 'count')
    replaceProcess(context, { kind: 'voluntary' });
  else if (task.to === 'verify' && phase.stage === 'book') replaceForOtherGpus(context, cell);
  else if (task.to === 'verify' && !replaceProcess(context, { kind: 'voluntary' }))
    addUserNote(
      context,
      'CUDA or a library has started without a GPU in this kernel, and only a new process can find one. ' +
        `That would lose ${context.replica.held()}. Delete it, or run nbos sleep --force, and the next cell has its GPU.`,
    );
}

function failed(
  context: SupervisorContext,
  { to }: SupervisorTask,
  phase: PreparingPhase,
  why: string,
): void {
  const { now, state } = context;
  // The cell can still run in its present process.
  if (to === 'verify' && phase.stage === 'count') return;
  if (to === 'open' && now < phase.giveUpAt) phase.retryAt = now + GPU_RETRY_MS;
  else if (to === 'command') rejectCell(context, why);
  else if (to === 'count' && takesGpusOnDemand(state.cell!))
    proposeCellOutcome(context, { type: 'yield', ...UNCHECKED_CODE_GPU_NEED });
  else if (to === 'load' && state.lease === undefined) {
    const message = `No process could be started: ${why}.`;
    proposeCellOutcome(context, { type: 'abort', reason: 'executor-died', message });
  } else proposeCellOutcome(context, YIELD_OUTCOME);
}

/** Gives a cell back to the scheduler if it needs more GPUs than it was assigned. */
function counted(
  context: SupervisorContext,
  cell: SupervisedCell,
  phase: PreparingPhase,
  { gpus, why }: MinGpusWithReason,
): void {
  const { silent, store_history } = contentOf(cell);
  phase.borrows = gpus > cell.start.devices.length;
  // Silent or unnumbered requests come from extensions, not from the user, and never get GPUs.
  const isExtension = silent === true || store_history === false;
  if (!phase.borrows || isExtension) setCellPreparationStage(context, phase, 'book');
  else if (!phase.isRenewed && needsNewProcess(context, cell, gpus)) {
    phase.isRenewed = true;
    startSupervisorTask(context, { to: 'verify', cell });
  } else proposeCellOutcome(context, { type: 'yield', gpus, why });
}

/**
 * Whether a cell that has no GPUs yet should get a new process before it asks for them, so that no
 * GPU stands still during the start. A process cannot get more GPUs than CUDA has started with. One
 * that has started with several cannot share, and would have its neighbours suspended.
 */
function needsNewProcess(context: SupervisorContext, cell: SupervisedCell, gpus: number): boolean {
  const { ledger, replica } = context;
  const own = ledger.kept()?.cards.length ?? 0;
  if (
    !takesGpusOnDemand(cell) ||
    own === 0 ||
    !hasProcessStartedCuda(context) ||
    replica.held() !== ''
  )
    return false;
  const wanted = Math.max(gpus, askedGpus(cell));
  const wantsToShare = wanted === 1 && !cell.submit.asksForGpus && !replica.log().meta?.wholeGpus;
  return own < wanted || (own > 1 && wantsToShare && ledger.hasSharingNeighbours());
}

function askedGpus({ submit }: SupervisedCell): number {
  return Math.ceil(submit.need.gpuMillis / MILLIS_PER_GPU);
}

/** Replaces a process that is bound to other GPUs than the cell's, or refuses the cell. */
function replaceForOtherGpus(context: SupervisorContext, cell: SupervisedCell): void {
  const { ledger, replica } = context;
  const own = ledger.kept()?.cards.length ?? 0;
  if (own === 0 || replaceProcess(context, { kind: 'voluntary' })) return;
  if (own < cell.start.devices.length)
    rejectCell(
      context,
      `CUDA has started with ${own} GPU in this kernel, and a new process for more would lose ` +
        `${replica.held()}. Delete that in a cell that begins with "# nbos: gpus=${own}", or give it up with nbos sleep --force`,
    );
  else if (ledger.hasDeadGpu())
    replaceProcess(context, { kind: 'damaged', why: 'its GPU has failed' });
  else proposeCellOutcome(context, YIELD_OUTCOME);
}

/**
 * Lets the cell's code begin, unless the gateway may have given the cell up: a host that returns
 * reads the cell's START before it reads the ABORT that follows.
 */
function begin(context: SupervisorContext, cell: SupervisedCell, phase: PreparingPhase): void {
  const { state, ledger, replica, now } = context;
  if (cell.fence.paused) {
    phase.retryAt = now + GPU_RETRY_MS;
    return;
  }
  if (!replica.isCurrent(cell.fence.pauseAfterMs)) {
    startSupervisorTask(context, { to: 'catch-up', cell });
    return;
  }
  const { generation } = state.process!;
  cell.phase = { kind: 'running' };
  cell.run = { generation, at: now, notes: state.notes.splice(0), work: ledger.work() };
}

/**
 * The cell's `%undo`, `%keep` or `%states` command, if any. A request without an execution count is
 * never treated as one, because the undo history identifies cells by that count.
 */
function commandOf(
  { replica }: SupervisorContext,
  cell: SupervisedCell,
): HistoryCommand | undefined {
  if (
    !HISTORY_COMMAND_PRECHECK.test(cell.submit.content) ||
    replica.log().meta?.language !== 'python'
  )
    return undefined;
  const { code, silent, store_history } = contentOf(cell);
  return silent === true || store_history === false ? undefined : historyCommandOf(String(code));
}

function contentOf({ submit }: SupervisedCell): Record<string, unknown> {
  return parseObject(encodeUtf8(submit.content)) ?? {};
}
