import {
  type Execution,
  type ExecutionStage,
  gotGpusMidRun,
  isAwaitingRoom,
} from '../state/execution.ts';
import { canKernelRunCell, type Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import type { HostWaitCause } from './wait-causes.ts';

/**
 * What a notebook or job is doing. The toolbar, the pages and `nbos status` all show the result of
 * `notebookState`: for the present from the gateway, and for the past from the journal.
 */
export type NotebookState =
  | { readonly is: 'waiting'; readonly for: WaitingFor }
  /** its process is writing the variables, and ends afterwards */
  | { readonly is: 'saving'; readonly before: 'shutdown' | 'hibernation' }
  /** `parked`: idle, with its GPU memory in RAM. `unknown`: an old record lacks the state. */
  | { readonly is: 'running' | 'suspended' | 'starting' | 'idle' | 'parked' }
  | { readonly is: 'hibernated' | 'closed' | 'unknown' };

export type WaitingFor =
  | 'gpus'
  /** cores or RAM, for a cell without GPUs */
  | 'room'
  | 'quota'
  /** the cell has been given its GPU, and its host is making room there or loading the variables */
  | 'handover'
  /** an allocation of the running cell waits for GPU memory */
  | 'memory'
  /** its kernel is starting, waking, moving, or busy with its variables */
  | 'kernel'
  | 'host'
  /** no host is in service, as when the only one is drained */
  | 'any-host'
  /** too few of the kernel's replicas answer */
  | 'replicas'
  /** a job that has not asked the scheduler yet, as behind its user's earlier jobs */
  | 'turn';

/**
 * What the gateway knows of a kernel, and the scheduler does not. Journals store this, so only add
 * members.
 */
export interface GatewayKernelFacts {
  readonly life:
    | 'starting'
    | 'awake'
    | 'falling-asleep'
    | 'asleep'
    | 'closing'
    | 'closed'
    | 'host-away'
    | 'no-majority'
    | 'unknown';
  /**
   * The first unanswered cell. `preparing`: the scheduler has started the cell, but its code has
   * not begun. `making-room`: an allocation waits while other processes give way.
   */
  readonly cell?: {
    readonly number: number;
    readonly stage: 'queued' | 'preparing' | 'making-room' | 'running';
    /** what the host does in the stage `preparing`, if it has said so */
    readonly cause?: HostWaitCause;
    /** the number beside the cell in its notebook, once it has one */
    readonly count?: number;
  };
  /** its host reports that the process's GPU memory is in RAM */
  readonly isParked?: true;
  readonly isJob?: true;
}

/** What the scheduler knows of a notebook's first unanswered cell. */
export interface SchedulerCellStatus {
  readonly number: number;
  readonly stage: ExecutionStage;
  readonly hasGpus: boolean;
  /** why the cell's code stands still, in an allocation or from a request to suspend it on */
  readonly pause?: 'memory' | 'gpus' | 'other-work';
  /** set if no host is in service */
  readonly lacksHosts?: true;
}

export function notebookState(
  kernel: GatewayKernelFacts,
  scheduled: SchedulerCellStatus | undefined,
): NotebookState {
  const { life, cell } = kernel;
  if (life === 'closed') return { is: 'closed' };
  if (life === 'closing') return { is: 'saving', before: 'shutdown' };
  if (life === 'host-away') return waiting('host');
  if (life === 'no-majority') return waiting('replicas');
  if (scheduled !== undefined) return cellState(scheduled, cell);
  // After a gateway's restart, a cell can run before the scheduler has room to book it.
  if (cell !== undefined) return cell.stage === 'running' ? { is: 'running' } : waiting('kernel');
  if (kernel.isJob) return waiting('turn');
  if (life === 'falling-asleep') return { is: 'saving', before: 'hibernation' };
  if (life === 'asleep') return { is: 'hibernated' };
  if (life === 'awake') return { is: kernel.isParked ? 'parked' : 'idle' };
  return { is: life };
}

/** The state of one cell, whatever else happens to its kernel. */
export function cellState(
  scheduled: SchedulerCellStatus,
  known: GatewayKernelFacts['cell'],
): NotebookState {
  const { number, stage, hasGpus, pause, lacksHosts } = scheduled;
  if (pause !== undefined) return pause === 'other-work' ? { is: 'suspended' } : waiting(pause);
  switch (stage) {
    case 'new':
    case 'kernel-wait':
    case 'container-wait':
      return waiting('kernel');
    case 'gpu-wait':
      if (lacksHosts) return waiting('any-host');
      return waiting(hasGpus ? 'gpus' : 'room');
    case 'quota-wait':
      return waiting('quota');
    case 'suspending':
    case 'suspended':
      return { is: 'suspended' };
    default: {
      // The scheduler counts a cell as running from the moment that it assigns the cell its GPUs.
      const onHost = known?.number === number ? known.stage : undefined;
      if (onHost === 'preparing') return waiting(hasGpus ? 'handover' : 'kernel');
      return onHost === 'making-room' ? waiting('memory') : { is: 'running' };
    }
  }
}

function waiting(what: WaitingFor): NotebookState {
  return { is: 'waiting', for: what };
}

/** Whether a notebook has work that makes no progress. */
export function isNotebookStalled({ is }: NotebookState): boolean {
  return is === 'waiting' || is === 'suspended';
}

export function schedulerCellStatusOf(execution: Readonly<Execution>): SchedulerCellStatus {
  const { cell: number, state: stage, need, turn, reason } = execution;
  const cell = { number, stage, hasGpus: need.gpuMillis > 0 };
  if (turn?.pause === undefined)
    return isAwaitingRoom(execution) ? { ...cell, pause: 'memory' } : cell;
  // A cell keeps its reason for life, but only a suspension for other work passes this stage.
  if (stage === 'suspending') return { ...cell, pause: 'other-work' };
  if (turn.awaitedMb !== undefined || reason === 'waited-for-memory')
    return { ...cell, pause: 'memory' };
  return { ...cell, pause: gotGpusMidRun(execution) ? 'gpus' : 'other-work' };
}

export function activeCellStatus(
  state: SchedulerState,
  session: number,
): SchedulerCellStatus | undefined {
  const execution = state.executions.slots[state.sessions[session]?.active ?? -1];
  const status = execution && schedulerCellStatusOf(execution);
  return status && state.up.length === 0 ? { ...status, lacksHosts: true } : status;
}

/**
 * The facts of a kernel that no gateway has described: in a simulation, or in a journal before
 * version 3. In the latter, a kernel without processes may be hibernated or shut down.
 */
export function kernelFactsFromScheduler(
  state: SchedulerState,
  session: Session,
  isSimulated: boolean,
): GatewayKernelFacts {
  const { id, kernel, replicas } = session;
  if (!state.keepsKernels) return { life: 'awake' };
  const isAtRest = replicas.length > 0 && replicas.every((each) => each.state === 'recovering');
  if (kernel === 'idle' || isAtRest) return { life: isSimulated ? 'asleep' : 'unknown' };
  const isParked = replicas.some(({ host }) =>
    state.hosts[host]?.processes.some((proc) => proc.session === id && proc.state === 'parked'),
  );
  return { life: canKernelRunCell(session) ? 'awake' : 'starting', ...(isParked && { isParked }) };
}

export type StateCounts = Partial<Record<NotebookState['is'], number>>;

/** The totals of a table of notebooks. States that no row has are left out. */
export function countStates(states: Iterable<NotebookState>): StateCounts {
  const counts: StateCounts = {};
  for (const { is } of states) counts[is] = (counts[is] ?? 0) + 1;
  return counts;
}
