import type { GpuHandoverReport } from '../../../core/state/idle-gpu-state.ts';
import { cellOrJobNoun } from '../../protocol/api/job-types.ts';
import { DEFAULT_GRACE_PERIOD } from '../../protocol/log/silent-host-grace.ts';
import type { SupervisorContext } from './context.ts';
import type { CellRunOutcome } from './events.ts';
import { IsolationFence } from './isolation-fence.ts';
import type { PreparingPhase, SupervisedCell, SuspensionRequest } from './state.ts';

export const YIELD_OUTCOME: CellRunOutcome = { type: 'yield' };
/**
 * If more processes than this end while a cell is prepared, the cell goes back to the scheduler.
 */
const MAX_REPLACEMENTS = 5;

/** Takes on a cell that the log has started on this replica, and begins preparing it to run. */
export function acceptCell(
  context: SupervisorContext,
  asked: Pick<SupervisedCell, 'start' | 'submit' | 'fault'>,
): void {
  const { state, limits, now } = context;
  const { start, submit, fault } = asked;
  const { fenceMarginMs: marginMs, contactMs } = limits;
  state.cell = {
    start,
    submit,
    fault,
    fence: new IsolationFence({
      gracePeriod: start.patience ?? DEFAULT_GRACE_PERIOD,
      marginMs,
      contactMs,
    }),
    acceptedAt: now,
    phase: {
      kind: 'preparing',
      stage: 'load',
      stageAt: now,
      giveUpAt: now,
      retryAt: 0,
      replacements: 0,
      isProbed: false,
      isUndoPrepared: false,
      isRenewed: false,
      borrows: false,
    },
    requests: [],
    suspendedAt: undefined,
    suspendedMs: 0,
    isInterrupted: false,
  };
  // The START may have been on its way for the whole silence, and the gateway have given it up.
  state.cell.fence.check(now, context.replica.endedSilenceMs());
  if (fault === 'yield' || prefersOtherHost(context, state.cell))
    proposeCellOutcome(context, YIELD_OUTCOME);
}

/**
 * A replica without spare disk space for the variables gives a cell back once, because a majority
 * of the replicas already has their files.
 */
function prefersOtherHost(context: SupervisorContext, cell: SupervisedCell): boolean {
  const { facts, replica } = context;
  if (facts.isLoaded || replica.log().meta?.replicas === 1) return false;
  return yieldsOf(context, cell) === 0 && facts.lacksDisk;
}

function yieldsOf({ replica }: SupervisorContext, { start }: SupervisedCell): number {
  return replica.log().open.get(start.cell)?.yields ?? 0;
}

export function setCellPreparationStage(
  { now, limits }: SupervisorContext,
  phase: PreparingPhase,
  stage: PreparingPhase['stage'],
): void {
  phase.stage = stage;
  phase.stageAt = now;
  phase.giveUpAt = now + limits.devicesMs;
}

/**
 * Proposes the cell's outcome to the log, once. The cell keeps its GPUs until an outcome commits.
 */
export function proposeCellOutcome(context: SupervisorContext, outcome: CellRunOutcome): void {
  const { cell } = context.state;
  if (cell === undefined || cell.phase.kind === 'over') return;
  close(context, cell);
  context.effects.push({ kind: 'conclude', cell, outcome });
}

export function proposeCellEnd(
  context: SupervisorContext,
  { result, run, acceptedAt }: SupervisedCell,
): void {
  const prepareMs = run!.at - acceptedAt;
  const cards = sumOfWork(run!.work, context.ledger.work());
  proposeCellOutcome(context, { type: 'end', result: result!, prepareMs, cards });
}

/** Neighbours give way before a cell starts, and also for its allocations while it runs. */
function sumOfWork(
  before: GpuHandoverReport | undefined,
  during: GpuHandoverReport | undefined,
): GpuHandoverReport | undefined {
  if (during === undefined) return before;
  const { process = 'kept', parkings = 0, restarts = 0 } = before ?? {};
  const reserveParkings = (before?.reserveParkings ?? 0) + (during.reserveParkings ?? 0);
  if (during.parkings + during.restarts + reserveParkings === 0) return before;
  return {
    process,
    parkings: parkings + during.parkings,
    restarts: restarts + during.restarts,
    ...(reserveParkings > 0 && { reserveParkings }),
  };
}

export function rejectCell(context: SupervisorContext, why: string): void {
  const message = `The ${cellOrJobNoun(context.replica.log().meta)} did not run: ${why}.`;
  proposeCellOutcome(context, { type: 'abort', reason: 'rejected', message });
}

/**
 * Forgets the current cell. Its GPU lease ends once no variables are being loaded onto the GPUs.
 */
export function forgetCurrentCell(context: SupervisorContext): void {
  const { state, ledger } = context;
  const { cell } = state;
  if (cell === undefined) return;
  close(context, cell);
  state.cell = undefined;
  // A suspended cell has no lease, but the host still records the GPUs that it wants back.
  if (state.lease === undefined) ledger.release(cell.start.cell);
}

function close(context: SupervisorContext, cell: SupervisedCell): void {
  const { state, ledger } = context;
  if (cell.phase.kind === 'over') return;
  const wasSuspended = cell.phase.kind === 'suspended';
  cell.phase = { kind: 'over', wasSuspended };
  ledger.withdraw();
  for (const request of cell.requests.splice(0))
    refuseSuspensionRequest(context, request, !wasSuspended);
  // Abandon the cell's task if it changes nothing on the GPUs, since it might wait for a long time.
  const to = state.task?.cell === cell ? state.task.to : undefined;
  if (
    to === 'count' ||
    to === 'watch' ||
    to === 'catch-up' ||
    to === 'run' ||
    (to === 'load' && !state.lease?.allowsLoading)
  )
    state.task = undefined;
}

/** Answers a request to suspend or resume a cell that is neither running nor suspended. */
export function refuseSuspensionRequest(
  { effects }: SupervisorContext,
  request: SuspensionRequest,
  isResumed: boolean,
): void {
  const answer = request.to === 'suspend' ? ({ refused: 'busy' } as const) : { isResumed };
  effects.push({ kind: 'answer', request, answer });
}

/**
 * Handles the current cell when its process ends. A cell whose code was not yet sent to the process
 * is prepared again in the next process.
 */
export function handleProcessLoss(context: SupervisorContext, why: string): void {
  const { cell, task } = context.state;
  if (cell === undefined) return;
  const { phase } = cell;
  if (phase.kind === 'preparing') {
    setCellPreparationStage(context, phase, 'load');
    // Do not count a process that ended while loading variables: SupervisedProcess limits those
    // retries.
    if (task?.to !== 'load' && ++phase.replacements > MAX_REPLACEMENTS)
      proposeCellOutcome(context, YIELD_OUTCOME);
  } else if (cell.result !== undefined) proposeCellEnd(context, cell);
  else if (phase.kind !== 'over') proposeCellOutcome(context, outcomeOfLoss(context, cell, why));
}

/**
 * The outcome of a cell whose process died. A cell that had not begun goes back to the scheduler,
 * but at most `maxYields` times, because user code can make a cell look as if it had not begun.
 */
function outcomeOfLoss(
  context: SupervisorContext,
  cell: SupervisedCell,
  why: string,
): CellRunOutcome {
  const { facts, replica, limits } = context;
  if (!facts.hasBegun && yieldsOf(context, cell) < limits.maxYields) return YIELD_OUTCOME;
  const when = facts.diedRecording
    ? "while NotebookOS recorded its variables, not in the cell's own code. If it crashed, please report this as a fault of NotebookOS"
    : `while this ${cellOrJobNoun(replica.log().meta)} ran`;
  const message = `The kernel process died (${why}) ${when}. ${replica.survivors()}`;
  return { type: 'abort', reason: 'executor-died', message };
}
