import { hostRefusalsOf } from '../../cells/record-explanation-facts.ts';
import { holderOf, isArriving, isWaiting, sizesOfGpus, waiterOf } from '../../gpus/usage.ts';
import {
  CELL_STEP_INDEX,
  type Execution,
  hasRunInProgress,
  hostAllocationsOf,
  stoodStillMs,
  waitBeganAt,
} from '../../state/execution.ts';
import {
  deviceIdsInBits,
  isOnGpu,
  isShareable,
  processInContainer,
  type TrackedProcess,
} from '../../state/gpu.ts';
import { type DeviceLease, type Host, leasedDeviceBits } from '../../state/host.ts';
import type { Session } from '../../state/session.ts';
import type { SchedulerState } from '../../state/state.ts';
import { schedulerCellStatusOf } from '../../status/notebook-state.ts';
import {
  type HostWaitCause,
  isHostWaitCause,
  isShortage,
  type WaitCause,
} from '../../status/wait-causes.ts';
import { withWaitPart } from './line-writer.ts';
import {
  type CellProgress,
  type GpuHolding,
  type HostRecord,
  NEW_HOST,
  type RecordedRefusals,
} from './lines.ts';

/** Reads the records of history lines off the scheduler's state. Nothing here changes that state. */

/** A waiting cell has the reasons of at most this many hosts, beginning with its replicas' hosts. */
const MAX_REFUSALS = 16;

const HOST_STATES = {
  pending: 'coming',
  up: 'up',
  draining: 'draining',
  releasing: 'leaving',
  gone: 'gone',
} as const;

export function hostRecordOf(state: SchedulerState, host: Host): HostRecord {
  const { gpus } = host;
  const contextsMb = gpus.flatMap(({ contextMb }) => contextMb || []);
  const hasOutside = gpus.some(({ outsideMb }) => outsideMb > 0);
  return {
    state: state.config.fixed && host.state === 'pending' ? 'expected' : HOST_STATES[host.state],
    gpuType: host.gpuType,
    pricePerHour: state.hostTypes[host.type]!.pricePerHour,
    sizesMb: sizesOfGpus(state, host),
    outsideMb: hasOutside ? gpus.map(({ outsideMb }) => outsideMb) : NEW_HOST.outsideMb,
    excluded: host.excludedDevices & ~(host.missingDevices ?? 0),
    isSuspect: host.isSuspect,
    isDrained: host.drainOrdered,
    hasSharedGpus: gpus.some(isShareable),
    contextMb: contextsMb.length === 0 ? 0 : Math.min(...contextsMb),
    parkableMb: host.parkableMb ?? -1,
    requestedAt: host.requestedAt,
    upAt: host.upAt,
    endAt: host.endAt,
    end: host.end,
  };
}

type NewHolding = { -readonly [K in keyof GpuHolding]: GpuHolding[K] };

/** One session's part of `clusterUsage`, without its waiting cell. */
export function gpuHoldingsOf(state: SchedulerState, session: Session): GpuHolding[] {
  const holds: NewHolding[] = [];
  if (state.keepsGpus) {
    for (const replica of session.replicas) addProcess(state, holds, replica);
    for (const migration of session.migrations) addProcess(state, holds, migration);
  }
  const cell = state.executions.slots[session.active];
  if (state.reserves)
    for (const replica of session.replicas)
      addLease(state, holds, session, replica, session.need.gpuMillis);
  else if (cell !== undefined && cell.host !== -1) {
    const isShared = cell.claim && isShareable(state.hosts[cell.host]!.gpus[cell.sharedDevice]);
    for (const part of isShared ? [] : hostAllocationsOf(cell))
      addLease(state, holds, session, part, cell.claim ? 1000 : part.need.gpuMillis);
  }
  return holds;
}

function holdingOf(
  state: SchedulerState,
  session: number,
  proc: TrackedProcess | undefined,
  host: number,
  gpus: readonly number[],
): NewHolding {
  const holder = holderOf(state, session, proc, state.now);
  return {
    host,
    gpus,
    gpuMillis: undefined,
    state: holder.state,
    memoryMb: holder.memoryMb || undefined,
    since: holder.forMs === undefined ? undefined : state.now - holder.forMs,
    leasedShare: undefined,
    isStuck: holder.isStuck,
    isArriving: undefined,
    isParked: undefined,
  };
}

function addProcess(
  state: SchedulerState,
  holds: NewHolding[],
  place: { readonly host: number; readonly container: number },
): void {
  const host = state.hosts[place.host];
  const proc = host && processInContainer(host, place.container);
  if (host === undefined || proc === undefined) return;
  const { session, cards } = proc;
  if (proc.state === 'parked') {
    if (isWaiting(state, session)) return;
    const parked = holdingOf(state, session, proc, host.id, [cards[0] ?? 0]);
    holds.push({ ...parked, memoryMb: proc.keptMb, isParked: true });
    return;
  }
  const arrives = isArriving(state, proc);
  if (!isOnGpu(proc) && !arrives) return;
  const holding = holdingOf(state, session, proc, host.id, cards);
  if (arrives) holding.isArriving = true;
  const held =
    proc.held === 0
      ? []
      : cards.filter((gpu) => (proc.held & (1 << gpu)) !== 0 && !isShareable(host.gpus[gpu]));
  if (held.length > 0) {
    holds.push({ ...holding, gpus: held, leasedShare: 1 });
    holding.gpus = cards.filter((gpu) => !held.includes(gpu));
  }
  if (holding.gpus.length > 0) holds.push(holding);
}

/** Adds a lease. On the GPUs where the session has a process, it marks that process's holding. */
function addLease(
  state: SchedulerState,
  holds: NewHolding[],
  session: Session,
  lease: DeviceLease & { readonly host: number },
  gpuMillis: number,
): void {
  const { host } = lease;
  if (host === -1 || gpuMillis === 0) return;
  const leasedShare = Math.min(1, gpuMillis / 1000);
  let bits = leasedDeviceBits(lease);
  for (let at = holds.length - 1; at >= 0; at--) {
    const holding = holds[at]!;
    if (holding.host !== host || holding.isParked) continue;
    const leased = holding.gpus.filter((gpu) => (bits & (1 << gpu)) !== 0);
    for (const gpu of leased) bits &= ~(1 << gpu);
    if (leased.length === 0) continue;
    if (leased.length < holding.gpus.length)
      holds.push({ ...holding, gpus: holding.gpus.filter((gpu) => !leased.includes(gpu)) });
    holding.gpus = leased;
    holding.leasedShare = leasedShare;
    holding.isArriving = undefined;
  }
  const { deviceIds } = state.config;
  if (deviceIds && bits === 0) return;
  const rest = holdingOf(state, session.id, undefined, host, deviceIdsInBits(bits));
  rest.leasedShare = leasedShare;
  if (!deviceIds) rest.gpuMillis = gpuMillis;
  holds.push(rest);
}

/** What the recorder knows of a cell besides the scheduler's state. */
export interface CellCircumstances {
  /** the cell's previous record, if it has one */
  readonly record: CellProgress | undefined;
  readonly isAdopted: boolean;
  /** what its host does, if the gateway has seen the cell wait there */
  readonly onHost: HostWaitCause | undefined;
  readonly startedAt: number;
  readonly alsoOn: readonly number[];
  readonly devices: number;
}

/** The record of a cell at the time `at`. */
export function cellProgressOf(
  state: SchedulerState,
  cell: Readonly<Execution>,
  status: CellProgress['status'],
  { record: before, isAdopted, onHost, startedAt, alsoOn, devices }: CellCircumstances,
  at: number,
): CellProgress {
  const isOpen = status === 'unfinished';
  const pause = (isOpen && cell.turn && schedulerCellStatusOf(cell).pause) || '';
  const cause = isOpen ? waitCauseOf(state, cell, pause, onHost) : '';
  const isSameRun = before?.startedAt === startedAt;
  let { causeSince = -1, waits = NO_WAITS } = before ?? {};
  let preparedMs = isSameRun ? before.preparedMs : 0;
  const earlier = before?.cause ?? '';
  if (cause !== earlier) {
    // A cell goes on running if its host refuses to suspend it.
    const wasRefused = before?.stage === 'suspending' && cell.state === 'running' && pause === '';
    if (!wasRefused) waits = withWaitPart(waits, earlier, causeSince, at);
    if (isSameRun && isHostWaitCause(earlier)) preparedMs += at - causeSince;
    // The gateway notices a slow preparation only after a while.
    const beganWithRun = isHostWaitCause(cause) && isSameRun && earlier === '' && preparedMs === 0;
    causeSince = cause === '' ? -1 : beganWithRun && cell.suspensions === 0 ? startedAt : at;
  }
  const isQueued = isOpen && cell.waitingSince !== -1;
  const waiter = isQueued && state.keepsGpus ? waiterOf(state, cell, at) : undefined;
  const rule = (isQueued && cell.wait?.cause) || '';
  return {
    submittedAt: cell.submittedAt,
    need: cell.need,
    isAdopted,
    status,
    stage: isOpen ? cell.state : (before?.stage ?? 'running'),
    pause,
    step: isOpen ? growingStepOf(cell, cause) : -1,
    cause,
    rule: rule === 'no-gpus' ? '' : rule,
    queuedAt: isQueued ? waitBeganAt(cell) : -1,
    neededMb: waiter?.neededMb ?? 0,
    lackingMb: waiter?.memoryMb ?? 0,
    isParked: waiter?.isParked ?? false,
    refusals: before?.refusals || (isQueued && !cell.started && refusalsOf(state, cell)),
    movesTo: cause === 'migrated' ? cell.host : -1,
    startedAt,
    preparedMs,
    ranOn: cell.ranOn,
    alsoOn,
    devices,
    replica: cell.replica,
    reason: cell.reason,
    immediate: cell.immediate,
    reused: cell.reused,
    attempt: cell.attempt,
    migrations: cell.migrations,
    causeSince,
    waits,
  };
}

const NO_WAITS: CellProgress['waits'] = [];
const PAUSE_CAUSES = {
  'other-work': 'suspended',
  memory: 'waited-for-memory',
  gpus: 'needed-gpus',
} as const;

function waitCauseOf(
  state: SchedulerState,
  cell: Readonly<Execution>,
  pause: CellProgress['pause'],
  onHost: HostWaitCause | undefined,
): WaitCause | '' {
  if (pause !== '') return PAUSE_CAUSES[pause];
  if (cell.state === 'running') return onHost ?? '';
  if (cell.state === 'suspending' || cell.state === 'replying') return '';
  if (cell.started) return 'suspended';
  const { active, migrations } = state.sessions[cell.session]!;
  if (active !== cell.slot) return 'kernel-busy';
  if (cell.state === 'quota-wait') return 'waited-for-quota';
  if (cell.step === CELL_STEP_INDEX.provisioning) return 'scaled-out';
  if (cell.state === 'container-wait')
    return migrations.some(({ execution }) => execution === cell.slot) ? 'migrated' : 'cold-start';
  if (state.up.length === 0) return 'no-host';
  if (cell.state !== 'gpu-wait') return 'kernel-starting';
  if (isShortage(cell.reason)) return cell.reason;
  // The cell keeps a weightier reason from earlier, such as a lost run.
  return cell.wait?.reason === 'memory' ? 'waited-for-gpus' : 'queue';
}

function preparationStepOf({ need }: Pick<Execution, 'need'>): number {
  return need.gpuMillis > 0 ? CELL_STEP_INDEX.device_load : CELL_STEP_INDEX.state_read;
}

function growingStepOf(cell: Readonly<Execution>, cause: WaitCause | ''): number {
  if (cell.state === 'replying') return -1;
  if (!hasRunInProgress(cell)) return cell.step;
  if (cause === '') return CELL_STEP_INDEX.run;
  return isHostWaitCause(cause) ? preparationStepOf(cell) : CELL_STEP_INDEX.suspended;
}

/** The time that an unfinished cell has spent in each step up to `at`. */
export function stepsSoFar(cell: Readonly<Execution>, record: CellProgress, at: number): number[] {
  const steps = cell.steps.slice();
  if (hasRunInProgress(cell)) {
    // The scheduler learns only at the end of a run how much of it was preparation.
    const stoodMs = stoodStillMs(cell, at);
    const activeMs = at - cell.executedAt - stoodMs;
    const ongoingMs = isHostWaitCause(record.cause) ? at - record.causeSince : 0;
    const preparedMs = Math.min(activeMs, record.preparedMs + ongoingMs);
    steps[preparationStepOf(cell)]! += preparedMs;
    steps[CELL_STEP_INDEX.run]! += activeMs - preparedMs;
    steps[CELL_STEP_INDEX.suspended]! += stoodMs;
  } else if (cell.state !== 'replying') steps[cell.step]! += at - cell.stepSince;
  return steps;
}

/** Why each host refuses a cell, as `nbos explain` says it. */
function refusalsOf(state: SchedulerState, cell: Execution): RecordedRefusals {
  const session = state.sessions[cell.session]!;
  const own = session.replicas.flatMap(({ host }) => (host === -1 ? [] : host));
  const others = [state.up, state.draining].flatMap((ids) => ids.slice(0, MAX_REFUSALS));
  const listed = [...new Set([...own, ...others])].slice(0, MAX_REFUSALS);
  const hosts: { -readonly [K in keyof RecordedRefusals['hosts']]: number[] } = {};
  const refusalAt = hostRefusalsOf(state, cell);
  for (const id of listed) {
    const why = refusalAt(state.hosts[id]!);
    if (why !== null) hosts[why] = [...(hosts[why] ?? []), id];
  }
  const unlisted = state.up.length + state.draining.length - listed.length;
  return {
    hosts,
    withReplica: own.length > 0 ? own : undefined,
    unlisted: unlisted > 0 ? unlisted : undefined,
  };
}
