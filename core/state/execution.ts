import { DELAY_STEPS, RUN_STEPS } from '../cell-step-names.ts';
import type { DelayReason } from '../delay-reasons.ts';
import { assert } from '../errors.ts';
import type { JobMetadata } from '../job-metadata.ts';
import type { CellWait, Nomination } from './cell-plan-types.ts';
import type { MemoryClaim, RerunCause } from './gpu.ts';
import type { DeviceLease } from './host.ts';
import { type ResourceVector, ZERO_RESOURCES } from './resources.ts';
import type { FairShareState } from './user-fair-share.ts';

/** Names of the steps that `Execution.steps` times, in the order of the columns of cells.csv. */
export const CELL_STEPS = [...DELAY_STEPS, ...RUN_STEPS] as const;
/** Maps the name of each timed phase of a cell, such as `queue`, to its index in `CELL_STEPS`. */
export const CELL_STEP_INDEX = Object.fromEntries(
  CELL_STEPS.map((step, index) => [step, index]),
) as {
  readonly [K in (typeof CELL_STEPS)[number]]: number;
};

/**
 * The stages of an execution:
 * - `new`: not yet examined by `settle`
 * - `kernel-wait`, `gpu-wait`: waiting for its kernel, or for GPUs
 * - `quota-wait`: waiting, outside the queue, for other cells of its user to release GPUs
 * - `container-wait`: waiting for a container to start or a replica to migrate
 * - `running`: from the effect `execute` until the GPUs are released
 * - `suspending`: the driver has been asked to suspend it
 * - `suspended`: paused in its process, and back in the wait queue
 * - `replying`: the GPUs are free and the reply is on its way
 * - `done`: answered
 */
export type ExecutionStage =
  | 'new'
  | 'kernel-wait'
  | 'gpu-wait'
  | 'quota-wait'
  | 'container-wait'
  | 'running'
  | 'suspending'
  | 'suspended'
  | 'replying'
  | 'done';

/** The resources and container that an execution holds on one host. */
export interface HostAllocation extends DeviceLease {
  readonly host: number;
  readonly need: Readonly<ResourceVector>;
  container: number;
}

/** What matters only for a cell that may share a GPU. */
export interface CellGpuSharingState {
  /** see `CellSubmitted` */
  repeat: RerunCause | undefined;
  readonly sweep: string | undefined;
  readonly leavesGpu?: true | undefined;
  /** the sessions on its GPU, as a policy's own `giveWay` sorted them when the cell started */
  givingWay?: readonly number[];
}

/**
 * The scheduler's record of one submitted cell, from its submission to its reply. Plain data. After
 * the reply, the object is reused for another cell.
 */
export interface Execution extends DeviceLease {
  /** index in `ExecutionTable.slots`; effects and events call this number `execution` */
  readonly slot: number;
  /** unique id, higher for later arrivals; breaks ties in the wait queue */
  id: number;
  session: number;
  cell: number;
  state: ExecutionStage;
  /**
   * Id of the cell's current run, or 0 if there is none. An event that reports on a run with
   * another id is outdated, and the scheduler ignores the event.
   */
  ticket: number;
  need: Readonly<ResourceVector>;
  gpuType: string;
  partition: string | undefined;
  /** the exact number of hosts of a multi-host job; undefined if the scheduler chooses it */
  hostCount: number | undefined;
  submittedAt: number;
  expectedMs: number;
  /**
   * time from the kernel's previous reply to this submission; negative if the cell was queued
   * behind the previous one
   */
  idleMs: number;
  /** time in ms that the cell has spent in each step so far, in the order of `CELL_STEPS` */
  readonly steps: number[];
  /**
   * the phase, such as queueing, that the cell has been in since `stepSince`, as an index in
   * `CELL_STEPS`
   */
  step: number;
  stepSince: number;
  attempt: number;
  /**
   * number of times the cell was suspended; added to `attempt` to seed the simulator's latencies
   */
  suspensions: number;
  migrations: number;
  /** id of the host on which the cell holds GPUs now; -1 if it holds none */
  host: number;
  /** id of the host of the cell's latest run; -1 if the cell has never run */
  ranOn: number;
  replica: number;
  container: number;
  reason: DelayReason;
  immediate: boolean;
  reused: boolean;
  /**
   * True once the policy has stopped the cell in mid-run. Reports then count all further waiting of
   * the cell as time in suspension.
   */
  started: boolean;
  executedAt: number;
  servedMs: number;
  /** see `ExecutionReleased` */
  slowedMs: number;
  /** true if the cell should run on a different replica than the previous cell, to test failover */
  moves: boolean;
  /**
   * true if the cell has waited for the specific GPUs on which its kernel's process started CUDA
   */
  awaitedOwnCard: boolean;
  /**
   * true if, to run this cell, its kernel's replicas may go to hosts that have already reached
   * their limit of oversubscription
   */
  isOverLimit: boolean;
  /** the cell may not take GPUs now, because of its user's quota; set by `applyQuotas` */
  isOverQuota?: boolean;
  /**
   * bit set of the replicas that were chosen for the cell but reported that they could not run it
   */
  yielded: number;
  /** id of the booting host on which this waiting cell is expected to run; -1 for none */
  nominated: number;
  /** when the execution began to wait for GPUs; -1 if it is not waiting */
  waitingSince: number;
  /**
   * when the execution was first seen as the oldest in the queue with a wait beyond `starvationMs`;
   * -1 until then
   */
  firstSince: number;
  rate: number;
  /** without fair sharing: the hosts whose next free GPUs go to this starving execution */
  readonly reserved: number[];
  /**
   * Set for a gang, a job with more GPUs than any host has: the parts of its latest attempt. `host`
   * and `container` are then those of the first part.
   */
  parts: readonly HostAllocation[] | undefined;
  job: JobMetadata | undefined;
  /**
   * The cell's queue rank and suspension state. Set under fair sharing, and for a suspended cell
   * that was taken over from an earlier scheduler.
   */
  turn: FairShareState | undefined;
  /** undefined if the cell must have its GPUs to itself; see `sharesGpu` */
  sharing: CellGpuSharingState | undefined;
  /** set while the cell shares the GPU `sharedDevice`: the memory with which it started there */
  claim: MemoryClaim | undefined;
  /** why the planner last let the cell wait; undefined once it has had a plan */
  wait: CellWait | undefined;
  nomination: Nomination | undefined;
}

/**
 * The execution's allocation on each of its hosts. A single-host execution is its own only part.
 */
export function hostAllocationsOf(execution: Execution): readonly HostAllocation[] {
  return execution.parts ?? [execution];
}

/** Whether the cell has a run in progress in its container, even a suspended one. */
export function hasRunInProgress({ state }: Execution): boolean {
  return state === 'running' || state === 'suspending' || state === 'suspended';
}

/** Whether the execution uses this container, on any of its hosts. */
export function usesContainer(execution: Execution, id: number): boolean {
  if (execution.container === id) return true;
  return execution.host !== -1 && (execution.parts?.some((part) => part.container === id) ?? false);
}

export function newExecution(slot: number): Execution {
  return {
    slot,
    id: -1,
    session: -1,
    cell: -1,
    state: 'done',
    ticket: 0,
    need: ZERO_RESOURCES,
    gpuType: '',
    partition: undefined,
    hostCount: undefined,
    submittedAt: 0,
    expectedMs: -1,
    idleMs: 0,
    steps: CELL_STEPS.map(() => 0),
    step: CELL_STEP_INDEX.queue,
    stepSince: 0,
    attempt: 0,
    suspensions: 0,
    migrations: 0,
    host: -1,
    ranOn: -1,
    replica: -1,
    container: -1,
    reason: 'immediate',
    immediate: false,
    reused: false,
    started: false,
    executedAt: 0,
    servedMs: 0,
    slowedMs: 0,
    moves: false,
    isOverLimit: false,
    awaitedOwnCard: false,
    yielded: 0,
    nominated: -1,
    waitingSince: -1,
    firstSince: -1,
    rate: 1,
    reserved: [],
    parts: undefined,
    job: undefined,
    turn: undefined,
    sharing: undefined,
    claim: undefined,
    wait: undefined,
    nomination: undefined,
    devices: 0,
    sharedDevice: -1,
  };
}

/** The records of executions, indexed by slot. `free` lists the slots that can be reused. */
export interface ExecutionTable {
  readonly slots: Execution[];
  readonly free: number[];
  nextId: number;
  nextTicket: number;
}

export function newExecutionTable(): ExecutionTable {
  return { slots: [], free: [], nextId: 0, nextTicket: 1 };
}

/**
 * Returns a reset execution record, reusing a free slot if any. The caller sets need, session and
 * cell.
 */
export function allocateExecution(table: ExecutionTable): Execution {
  const slot = table.free.pop();
  let execution: Execution;
  if (slot === undefined) {
    execution = newExecution(table.slots.length);
    table.slots.push(execution);
  } else {
    execution = table.slots[slot]!;
    execution.steps.fill(0);
  }
  execution.id = table.nextId++;
  execution.state = 'new';
  execution.attempt = 1;
  execution.suspensions = 0;
  execution.migrations = 0;
  execution.host = -1;
  execution.ranOn = -1;
  execution.replica = -1;
  execution.container = -1;
  execution.reason = 'immediate';
  execution.immediate = true;
  execution.reused = false;
  execution.started = false;
  execution.servedMs = 0;
  execution.slowedMs = 0;
  execution.moves = false;
  execution.idleMs = 0;
  execution.isOverLimit = false;
  if (execution.isOverQuota) execution.isOverQuota = false;
  execution.awaitedOwnCard = false;
  execution.yielded = 0;
  execution.nominated = -1;
  execution.waitingSince = -1;
  execution.firstSince = -1;
  execution.rate = 1;
  execution.parts = undefined;
  execution.job = undefined;
  execution.turn = undefined;
  execution.wait = undefined;
  execution.sharing = undefined;
  return execution;
}

export function freeExecution(table: ExecutionTable, execution: Execution): void {
  assert(execution.host === -1 && execution.devices === 0, 'an execution ended with GPUs bound');
  execution.state = 'done';
  execution.ticket = 0;
  table.free.push(execution.slot);
}

/**
 * Adds the time up to `at` to the cell's current phase (such as queueing), and starts timing the
 * phase `step`, an index in `CELL_STEPS`.
 */
export function enterStep(execution: Execution, step: number, at: number): void {
  execution.steps[execution.step]! += at - execution.stepSince;
  execution.stepSince = at;
  // After a cell's first suspension, all its waiting counts as time in suspension.
  execution.step = execution.started ? CELL_STEP_INDEX.suspended : step;
}

/** Time in ms from a cell's submission until its code started, including runs lost to faults. */
export function startDelayMs(execution: { readonly steps: readonly number[] }): number {
  let sum = 0;
  for (let step = 0; step < DELAY_STEPS.length; step++) sum += execution.steps[step]!;
  return sum;
}

/** Whether the cell began without GPUs, called CUDA, and has not been suspended for others. */
export function gotGpusMidRun({ reason }: Execution): boolean {
  return reason === 'needed-gpus';
}

/** Whether the cell waits because the policy's `gpu` has said so. */
export function isDeferredByPolicy({ wait }: Execution): boolean {
  return wait?.reason === 'policy';
}

/** Total time, in ms, for which the cell has been paused during its current run. */
export function totalSuspendedMs({ turn }: Execution, now: number): number {
  if (turn === undefined) return 0;
  return turn.suspendedMs + (turn.pause === undefined ? 0 : now - turn.pause.since);
}

export function holdsGpus({ state, need }: Execution): boolean {
  return state !== 'suspended' && need.gpuMillis > 0;
}

/** How long the cell's current run has lasted, without the time for which its code stood still. */
export function activeRunMs({ now }: { readonly now: number }, execution: Execution): number {
  return now - execution.executedAt - totalSuspendedMs(execution, now);
}

export function isAwaitingRoom({ turn }: Readonly<Execution>): boolean {
  return turn?.room?.sinceRunMs !== undefined;
}

/** How long the allocations of the cell's current run have waited while the cell was not paused. */
export function roomWaitMs(cell: Execution, now: number): number {
  const { earlierMs = 0, sinceRunMs } = cell.turn?.room ?? {};
  return earlierMs + (sinceRunMs === undefined ? 0 : activeRunMs({ now }, cell) - sinceRunMs);
}

/** How long the code of the cell's current run has stood still: paused, or in an allocation. */
export function stoodStillMs(cell: Execution, now: number): number {
  return totalSuspendedMs(cell, now) + roomWaitMs(cell, now);
}

/**
 * When a queued cell's wait began for its user. Unlike `waitingSince`, this includes the time
 * before the cell had to leave the queue for a while, as when its kernel's process restarted.
 */
export function waitBeganAt(cell: Readonly<Execution>): number {
  // `idleMs` is negative by the time that the cell spent behind its notebook's earlier cells.
  return cell.suspensions > 0 || cell.steps[CELL_STEP_INDEX.lost]! > 0
    ? cell.waitingSince
    : cell.submittedAt - Math.min(0, cell.idleMs);
}

/** Whether the cell's request lets it share a GPU. Its process may still rule that out. */
export function mayShareGpu({ sharing, need }: Execution): boolean {
  return sharing !== undefined && need.gpuMillis > 0 && need.gpuMillis <= 1000;
}
