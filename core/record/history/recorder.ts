import type { SchedulerEffect } from '../../effects.ts';
import type { SchedulerEvent } from '../../events.ts';
import { isLongCellWithoutGpuMemory } from '../../gpus/process-tracking.ts';
import { isArriving } from '../../gpus/usage.ts';
import { existingGpuMillis } from '../../state/cluster-totals.ts';
import { type Execution, hasRunInProgress } from '../../state/execution.ts';
import type { TrackedProcess } from '../../state/gpu.ts';
import { leasedDeviceBits } from '../../state/host.ts';
import type { Session } from '../../state/session.ts';
import type { SchedulerState } from '../../state/state.ts';
import { bySubmission } from '../../state/wait-queue.ts';
import { type GatewayKernelFacts, kernelFactsFromScheduler } from '../../status/notebook-state.ts';
import type { HostWaitCause } from '../../status/wait-causes.ts';
import type { HistoryLineWriter } from './line-writer.ts';
import {
  type CellProgress,
  type HistorySource,
  MAX_RANKED_CELLS,
  NEW_CELL,
  NEW_NOTEBOOK,
  type NotebookRecord,
} from './lines.ts';
import { cellProgressOf, gpuHoldingsOf, hostRecordOf, stepsSoFar } from './scheduler-records.ts';

/**
 * The cause of a wait can change without an event or effect that names the cell. Each flush looks
 * at this many waiting cells, in turn, so that a long queue costs no more than a short one.
 */
const MAX_CELLS_CHECKED = 32;

/** What the recorder keeps of an open notebook. */
interface WatchedNotebook {
  readonly id: number;
  readonly isAdopted: boolean;
  closedAt: number;
  peakMb: number;
  lostReplica: NotebookRecord['lostReplica'];
  /** the containers of its replicas, and their hosts, at the latest flush */
  containers: readonly number[];
  replicas: NotebookRecord['replicas'];
  /** the cell that the gateway has seen waiting on its host, and why it waits */
  onHost: { readonly cell: number; readonly cause: HostWaitCause } | undefined;
  isDirty: boolean;
}

/** What the recorder keeps of an unfinished cell. */
interface WatchedCell {
  readonly execution: Execution;
  isAdopted: boolean;
  onHost: HostWaitCause | undefined;
  startedAt: number;
  alsoOn: readonly number[];
  devices: number;
  record: CellProgress | undefined;
  /** the planner's answer at the time of `record` */
  wait: Execution['wait'];
}

/**
 * Records what the pages show of a scheduler, as history lines. `after` only notes which notebooks
 * and hosts an event has touched, and `flush` writes their changes. A gateway flushes a few times a
 * second, so that a short cell costs one line, and a simulation flushes after each event.
 */
export class HistoryRecorder {
  readonly #state: SchedulerState;
  readonly #writer: HistoryLineWriter;
  readonly #isSimulated: boolean;
  readonly #notebooks = new Map<number, WatchedNotebook>();
  /** by the slot of their execution */
  readonly #cells: (WatchedCell | undefined)[] = [];
  readonly #waiting = new Set<WatchedCell>();
  #nextWaiting = this.#waiting.values();
  /** the notebooks whose cells are expected on a GPU, which ends with time alone */
  readonly #arriving = new Set<number>();
  /** The scheduler has forgotten a container by the time that it reports its end. */
  readonly #byContainer = new Map<number, WatchedNotebook>();
  /** by host: a summary of each of its processes at the latest flush */
  readonly #processes = new Map<number, number[]>();
  /** by host: the GPUs that its processes hold, which they can lose without an event or effect */
  readonly #heldDevices = new Map<number, number>();
  /** the hosts whose last line has not been written */
  readonly #presentHosts = new Set<number>();
  #knownHosts: number;
  #draining: readonly number[] = [];
  #dirty: WatchedNotebook[] = [];
  readonly #changedHosts = new Set<number>();
  readonly #hostsWithWork = new Set<number>();

  /** The scheduler may have a history already, as one that was restored from a snapshot. */
  constructor(state: SchedulerState, writer: HistoryLineWriter, { isSimulated = false } = {}) {
    this.#state = state;
    this.#writer = writer;
    this.#isSimulated = isSimulated;
    this.#knownHosts = state.hosts.length;
    for (const { id, state: is } of state.hosts) {
      if (is === 'gone') continue;
      this.#presentHosts.add(id);
      this.#changedHosts.add(id);
    }
    for (const session of state.sessions)
      if (session !== undefined && session.state !== 'closed') this.#open(session.id, false);
    this.#writeTotals();
    this.flush();
  }

  source(hasKernelLines: boolean): HistorySource {
    const { policy, sharesGpus: tracksMemory } = this.#state;
    return { policy: policy.name, isSimulated: this.#isSimulated, hasKernelLines, tracksMemory };
  }

  /** Call it after each step of the scheduler. */
  after(event: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    this.#noteEvent(event);
    for (let at = 0; at < effects.length; at++) this.#noteEffect(effects[at]!);
    if (!this.#state.inBatch) this.#writeTotals();
  }

  /** Takes what a gateway knows of the kernel's first unanswered cell. */
  noteKernel(session: number, { cell }: GatewayKernelFacts): void {
    const notebook = this.#mark(session);
    if (notebook === undefined) return;
    const isPreparing = cell?.stage === 'preparing';
    notebook.onHost = isPreparing
      ? { cell: cell.number, cause: cell.cause ?? 'preparing' }
      : undefined;
  }

  #noteEvent(event: SchedulerEvent): void {
    const { executions } = this.#state;
    switch (event.kind) {
      case 'session-opened':
      case 'session-adopted':
        this.#open(event.session, event.kind === 'session-adopted');
        return;
      case 'session-closed': {
        const notebook = this.#mark(event.session);
        if (notebook?.closedAt === -1) notebook.closedAt = event.at;
        return;
      }
      case 'execution-adopted': {
        const execution = executions.slots[this.#state.sessions[event.session]!.active];
        if (execution !== undefined) this.#watched(execution).isAdopted = true;
        break;
      }
      case 'timer':
        if (event.timer === 'sharing' || event.timer === 'resume')
          this.#hostsWithWork.add(event.key);
        else if (event.timer === 'reclaim' || event.timer === 'pin' || event.timer === 'retry')
          this.#mark(event.key);
        // A scaling round ends processes that wait for each other, without an effect.
        else if (event.timer === 'scaling' && this.#waiting.size > 0)
          for (const host of this.#state.up) this.#hostsWithWork.add(host);
        return;
      case 'host-lost':
      case 'device-excluded':
        for (const session of this.#notebooks.keys()) this.#mark(session);
        break;
      default:
    }
    if ('session' in event) this.#mark(event.session);
    if ('host' in event && event.host !== undefined) this.#changedHosts.add(event.host);
    if ('execution' in event) this.#markCell(executions.slots[event.execution]);
    if ('container' in event && event.container !== undefined)
      this.#noteContainer(event, event.container);
  }

  #noteContainer(event: SchedulerEvent, id: number): void {
    const container = this.#state.containers.get(id);
    const notebook = this.#mark(container?.session ?? this.#byContainer.get(id)?.id ?? -1);
    if (notebook === undefined) return;
    const host = container?.host ?? notebook.replicas[notebook.containers.indexOf(id)]?.[0];
    if (host === undefined) return;
    this.#hostsWithWork.add(host);
    if (event.kind === 'cards-kept' && event.kept !== undefined) {
      const { keptMb, cards } = event.kept;
      notebook.peakMb = Math.max(notebook.peakMb, Math.ceil(keptMb / Math.max(1, cards.length)));
    } else if (event.kind === 'container-lost' || event.kind === 'container-failed')
      if (container === undefined) notebook.lostReplica = [host, event.at];
  }

  #noteEffect(effect: SchedulerEffect): void {
    const { slots } = this.#state.executions;
    switch (effect.kind) {
      case 'reply':
        this.#end(effect.execution as Execution, effect.status);
        return;
      case 'execute':
      case 'resume-execution': {
        const execution = slots[effect.execution]!;
        const cell = this.#watched(execution);
        cell.startedAt = execution.executedAt;
        cell.alsoOn = furtherHostsOf(execution);
        cell.devices = leasedDeviceBits(execution);
        const notebook = this.#notebooks.get(effect.session);
        if (notebook !== undefined) notebook.onHost = undefined;
        this.#markCell(execution);
        return;
      }
      case 'suspend':
      case 'park-execution':
      case 'abort':
        this.#markCell(slots[effect.execution]);
        return;
      case 'stop-container':
        this.#mark(this.#byContainer.get(effect.container)?.id ?? -1);
        return;
      case 'start-container':
        // GPUs that are set aside for a migrating cell can change what its neighbours hold.
        this.#hostsWithWork.add(effect.host);
        this.#mark(effect.session);
        return;
      case 'join-replica':
      case 'hibernate':
        this.#mark(effect.session);
        return;
      case 'provision-host':
      case 'release-host':
        this.#changedHosts.add(effect.host);
        return;
      default:
    }
  }

  /** Writes a notebook's first line at once, because the lines of its cells depend on it. */
  #open(id: number, isAdopted: boolean): void {
    const notebook: WatchedNotebook = {
      id,
      isAdopted,
      closedAt: -1,
      peakMb: -1,
      lostReplica: NEW_NOTEBOOK.lostReplica,
      containers: [],
      replicas: NEW_NOTEBOOK.replicas,
      onHost: undefined,
      isDirty: false,
    };
    this.#notebooks.set(id, notebook);
    this.#writeNotebook(notebook, this.#state.sessions[id]!, this.#state.now);
    this.#mark(id);
  }

  #mark(session: number): WatchedNotebook | undefined {
    const notebook = this.#notebooks.get(session);
    if (notebook === undefined || notebook.isDirty) return notebook;
    notebook.isDirty = true;
    this.#dirty.push(notebook);
    return notebook;
  }

  #markCell(execution: Execution | undefined): void {
    if (execution === undefined) return;
    this.#mark(execution.session);
    if (execution.ranOn !== -1) this.#hostsWithWork.add(execution.ranOn);
  }

  #watched(execution: Execution): WatchedCell {
    const hasRun = execution.ranOn !== -1;
    this.#cells[execution.slot] ??= {
      execution,
      isAdopted: false,
      onHost: undefined,
      startedAt: hasRun ? execution.executedAt : -1,
      alsoOn: hasRun ? furtherHostsOf(execution) : NEW_CELL.alsoOn,
      devices: hasRunInProgress(execution) ? leasedDeviceBits(execution) : 0,
      record: undefined,
      wait: undefined,
    };
    return this.#cells[execution.slot]!;
  }

  /** Writes a cell's last line at once, because the scheduler reuses its execution. */
  #end(execution: Execution, status: CellProgress['status']): void {
    const { now } = this.#state;
    const cell = this.#watched(execution);
    const record = cellProgressOf(this.#state, execution, status, cell, now);
    this.#writer.cell(now, execution.session, execution.cell, record, execution.steps);
    this.#cells[execution.slot] = undefined;
    this.#waiting.delete(cell);
    this.#markCell(execution);
  }

  #writeTotals(): void {
    const { totals, now } = this.#state;
    this.#writer.totals(now, {
      provisioned: existingGpuMillis(totals),
      allocated: totals.allocatedGpuMillis,
      bound: totals.boundGpuMillis,
      demanded: totals.demandedGpuMillis,
      counts: false,
    });
  }

  /**
   * Writes what has changed since the last flush. `at` may be later than the scheduler's latest
   * event. Does nothing in the middle of a batch of events.
   */
  flush(at = this.#state.now): void {
    const state = this.#state;
    if (state.inBatch) return;
    this.#flushHosts(at);
    for (const [host, held] of this.#heldDevices)
      if (state.hosts[host]!.heldDevices !== held) this.#hostsWithWork.add(host);
    if (this.#hostsWithWork.size > 0) {
      if (state.keepsGpus) for (const host of this.#hostsWithWork) this.#checkProcesses(host);
      this.#hostsWithWork.clear();
    }
    this.#checkWaitingCells();
    for (const session of this.#arriving) {
      const cell = state.executions.slots[state.sessions[session]!.active];
      if (cell !== undefined && isLongCellWithoutGpuMemory(state, cell)) this.#mark(session);
    }
    const dirty = this.#dirty;
    if (dirty.length > 0) this.#dirty = [];
    for (const notebook of dirty) {
      notebook.isDirty = false;
      const session = state.sessions[notebook.id]!;
      this.#writeNotebook(notebook, session, at);
      if (session.active === -1) continue;
      this.#writeCell(notebook, state.executions.slots[session.active]!, at);
      // A cell behind another one does not change until it is the first.
      let first = session.queue.length;
      while (first > 0 && this.#cells[session.queue[first - 1]!]?.record === undefined) first--;
      for (; first < session.queue.length; first++)
        this.#writeCell(notebook, state.executions.slots[session.queue[first]!]!, at);
    }
    if (state.queue.size > 1 && state.queue.compare !== bySubmission) this.#writeQueue(at);
  }

  #flushHosts(at: number): void {
    const { hosts, draining } = this.#state;
    const changed = this.#changedHosts;
    // The autoscaler begins and ends drains without an effect.
    if (
      draining.length !== this.#draining.length ||
      draining.some((id, at) => id !== this.#draining[at])
    ) {
      for (const id of [...this.#draining, ...draining]) changed.add(id);
      this.#draining = draining.slice();
    }
    for (; this.#knownHosts < hosts.length; this.#knownHosts++) {
      this.#presentHosts.add(this.#knownHosts);
      changed.add(this.#knownHosts);
    }
    if (changed.size === 0) return;
    for (const id of changed) {
      const host = hosts[id];
      if (host === undefined || !this.#presentHosts.has(id)) continue;
      this.#writer.host(at, id, hostRecordOf(this.#state, host));
      if (host.state === 'gone') {
        this.#presentHosts.delete(id);
        this.#processes.delete(id);
        continue;
      }
      // A GPU that can no longer be shared changes how its holders are shown.
      for (const { session } of host.processes) this.#mark(session);
    }
    changed.clear();
  }

  /** Marks the notebooks whose processes a neighbour's cell has parked, trimmed or ended. */
  #checkProcesses(host: number): void {
    const { processes, heldDevices } = this.#state.hosts[host]!;
    if (heldDevices === 0) this.#heldDevices.delete(host);
    else this.#heldDevices.set(host, heldDevices);
    const known = this.#processes.get(host) ?? [];
    this.#processes.set(host, known);
    for (let at = 0; at < processes.length; at++) {
      const summary = this.#summaryOf(processes[at]!);
      if (known[at] !== summary) this.#mark(processes[at]!.session);
      known[at] = summary;
    }
  }

  /** Notes the session's processes as they are being written, so that any later change shows. */
  #noteWrittenProcesses({ id, replicas }: Session): void {
    for (const { host } of replicas) {
      const known = this.#processes.get(host);
      if (known === undefined) continue;
      const { processes } = this.#state.hosts[host]!;
      const at = processes.findIndex(({ session }) => session === id);
      if (at !== -1) known[at] = this.#summaryOf(processes[at]!);
    }
  }

  /** A number that changes whenever the process changes in a way that the pages show. */
  #summaryOf(proc: TrackedProcess): number {
    const arrives = proc.claim !== undefined && isArriving(this.#state, proc);
    const flags = 4 * PROCESS_STATES[proc.state] + (proc.isWorking ? 2 : 0) + (arrives ? 1 : 0);
    return mixed(mixed(mixed(mixed(proc.container, flags), proc.keptMb), proc.devices), proc.held);
  }

  #checkWaitingCells(): void {
    const hasNoHost = this.#state.up.length === 0;
    for (let left = Math.min(MAX_CELLS_CHECKED, this.#waiting.size); left > 0; left--) {
      let cell = this.#nextWaiting.next().value;
      if (cell === undefined) {
        this.#nextWaiting = this.#waiting.values();
        cell = this.#nextWaiting.next().value!;
      }
      const { execution } = cell;
      const { stage, step, reason, cause } = cell.record!;
      const isSame =
        execution.state === stage &&
        execution.reason === reason &&
        execution.wait === cell.wait &&
        (execution.step === step || stage === 'suspended') &&
        (cause === 'no-host') === hasNoHost;
      if (!isSame) this.#mark(execution.session);
    }
  }

  #writeNotebook(notebook: WatchedNotebook, session: Session, at: number): void {
    const state = this.#state;
    const { id } = notebook;
    const isGone = session.state === 'closed';
    const { replicas } = session;
    this.#watchReplicas(notebook, isGone ? [] : replicas);
    this.#noteWrittenProcesses(session);
    const facts = isGone
      ? NEW_NOTEBOOK
      : kernelFactsFromScheduler(state, session, this.#isSimulated);
    const holds = isGone ? NEW_NOTEBOOK.holds : gpuHoldingsOf(state, session);
    if (holds.some((each) => each.isArriving)) this.#arriving.add(id);
    else this.#arriving.delete(id);
    this.#writer.notebook(at, id, {
      openedAt: session.openedAt,
      closedAt: notebook.closedAt === -1 && isGone ? at : notebook.closedAt,
      isGone,
      isAdopted: notebook.isAdopted,
      need: session.need,
      gpuType: session.gpuType,
      life: facts.life,
      isParked: facts.isParked ?? false,
      replicas: notebook.replicas,
      lastHost: replicas[session.lastReplica]?.host ?? -1,
      lostReplica: notebook.lostReplica,
      executed: session.executed,
      moves: session.migrated,
      holds,
      peakMb: notebook.peakMb,
    });
    if (isGone) this.#notebooks.delete(id);
  }

  #watchReplicas(notebook: WatchedNotebook, replicas: Session['replicas']): void {
    const isSame =
      replicas.length === notebook.replicas.length &&
      replicas.every(
        ({ container, state }, at) =>
          container === notebook.containers[at] && state === notebook.replicas[at]![1],
      );
    if (isSame) return;
    for (const container of notebook.containers) this.#byContainer.delete(container);
    notebook.containers = replicas.map(({ container }) => container);
    notebook.replicas = replicas.map(({ host, state }) => [host, state]);
    for (const container of notebook.containers)
      if (container !== -1) this.#byContainer.set(container, notebook);
  }

  #writeCell({ onHost }: WatchedNotebook, execution: Execution, at: number): void {
    const cell = this.#watched(execution);
    cell.onHost = onHost?.cell === execution.cell ? onHost.cause : undefined;
    const record = cellProgressOf(this.#state, execution, 'unfinished', cell, at);
    cell.record = record;
    cell.wait = execution.wait;
    const steps = stepsSoFar(execution, record, at);
    this.#writer.cell(at, execution.session, execution.cell, record, steps);
    const { stage } = record;
    const isAtWork = stage === 'running' || stage === 'suspending' || stage === 'replying';
    if (isAtWork || record.cause === 'kernel-busy') this.#waiting.delete(cell);
    else this.#waiting.add(cell);
  }

  #writeQueue(at: number): void {
    const { queue, sessions, executions } = this.#state;
    const isQueued = (session: number): boolean =>
      (executions.slots[sessions[session]!.active]?.waitingSince ?? -1) !== -1;
    const front = queue.front().slice(0, MAX_RANKED_CELLS);
    this.#writer.queue(
      at,
      front.map(({ session }) => session),
      isQueued,
    );
  }
}

function furtherHostsOf({ parts }: Execution): readonly number[] {
  return parts?.slice(1).map(({ host }) => host) ?? NEW_CELL.alsoOn;
}

const PROCESS_STATES = { unbound: 0, ended: 1, resident: 2, stuck: 3, parked: 4 } as const;

function mixed(hash: number, value: number): number {
  return (Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) + value) | 0;
}
