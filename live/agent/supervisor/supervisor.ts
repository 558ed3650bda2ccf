import { NbosError } from '../../../core/errors.ts';
import type { MemoryClaim } from '../../../core/state/gpu.ts';
import type { HostWaitCause } from '../../../core/status/wait-causes.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { KERNEL_DEATH_LOG_MESSAGE } from '../../protocol/exit-diagnosis.ts';
import type { StartEntry } from '../../protocol/log/entries.ts';
import { isBetweenCellGpuRequest } from '../../protocol/wire/between-cell-gpu.ts';
import type { ResumeAnswer, SuspendAnswer } from '../../protocol/wire/messages.ts';
import type { KernelGpuLedger } from '../gpu/kernel-gpu-handle.ts';
import type { GpuMemoryRequest } from '../kernel/memory-requests/request.ts';
import type { CellRunRequest, KernelEvents, KernelRuntime } from '../kernel/runtime.ts';
import { BetweenCellGpuDemand } from './between-cell-gpu-demand.ts';
import type { SupervisorContext, SupervisorReplicaView } from './context.ts';
import type { CellRunOutcome, SupervisorEffect, SupervisorEvent } from './events.ts';
import { performTask, type TaskDependencies, type VariableSaver } from './perform-task.ts';
import { SharedGpuCellMonitor } from './shared-gpu-cell-monitor.ts';
import {
  newSupervisorState,
  type SupervisedCell,
  type SupervisorState,
  type SupervisorTask,
  type SuspensionRequest,
  takesGpusOnDemand,
} from './state.ts';
import { stepSupervisor } from './step.ts';
import {
  messageOfError,
  SupervisedProcess,
  type SupervisedProcessDependencies,
} from './supervised-process.ts';

/** What a Supervisor needs from its replica to create processes, save variables and end cells. */
export interface SupervisorDependencies extends SupervisedProcessDependencies {
  readonly replica: SupervisorReplicaView;
  /**
   * Returns the object that saves variables. It is fetched lazily because it needs the supervisor's
   * process, and so is created after the supervisor.
   */
  saving(): VariableSaver & {
    forCell(gpus: readonly number[], notes: readonly string[]): CellGpuParameters;
    lossesFor(start: StartEntry): CellRunRequest['losses'];
  };
  /** Creates a runtime without starting it. */
  make(mayUsePrewarmed: boolean, events: KernelEvents): KernelRuntime;
  readonly runCommand: TaskDependencies['runCommand'];
  readonly prepareUndo: TaskDependencies['prepareUndo'];
  readonly catchUp: TaskDependencies['catchUp'];
  conclude(start: StartEntry, outcome: CellRunOutcome): void;
  /** Called after each step of the state machine. Tests use it to check the invariants. */
  readonly afterStep?: ((context: SupervisorContext) => void) | undefined;
}

/** The longest wait for GPU memory while variables load. It ends before the load times out. */
const MAX_LOAD_WAIT_MS = 300_000;
/** A cell that takes longer to get onto its GPUs is told why. */
const SLOW_HANDOVER_MS = 5_000;
/** What a cell's user is told while the cell waits for one of these tasks of its own kernel. */
const SLOW_TASKS: Partial<Record<SupervisorTask['to'], HostWaitCause>> = {
  'prepare-undo': 'saving-for-undo',
  restore: 'restoring',
  park: 'parking',
  save: 'saving',
  'finish-save': 'saving',
};

export type CellGpuParameters = Pick<CellRunRequest, 'devices' | 'cards' | 'budget'>;

/**
 * Owns one kernel's processes and GPU lease on this host. It feeds events to the state machine in
 * `step.ts` and performs the effects. No other code starts, pauses, parks or ends those processes.
 */
export class Supervisor {
  readonly process: SupervisedProcess;
  readonly betweenCells: BetweenCellGpuDemand;
  readonly state: Readonly<SupervisorState> = newSupervisorState();
  readonly #deps: SupervisorDependencies;
  readonly #ledger: KernelGpuLedger;
  /** Queue of state machine events: the one being handled, then any sent while it is handled. */
  readonly #events: SupervisorEvent[] = [];
  readonly #askers = new Map<SuspensionRequest, (answer: never) => void>();
  #lastSharedRun: SharedGpuCellMonitor | undefined;
  #runtime: KernelRuntime | undefined;
  /** Resolves when all earlier processes are gone. */
  #ended: Promise<unknown> = Promise.resolve();
  #awaitingIdle: (() => void)[] = [];
  /** the number of failed GPU allocations that are waiting for the agent to make room */
  #allocations = 0;
  /**
   * The cell that was interrupted while an allocation waited for memory. Its later allocations must
   * not wait, because JAX allocates again before Python handles the interrupt.
   */
  #stoppedWaiting: object | undefined;

  constructor(deps: SupervisorDependencies) {
    this.#deps = deps;
    this.process = new SupervisedProcess(deps, this.state, (event) => this.send(event));
    this.betweenCells = new BetweenCellGpuDemand(deps, this.state, this.process);
    // Read `#ended` in a microtask: by then the current step's effects have added the exit of the
    // ending process, which the next lease of its GPUs must wait for.
    const unbind = (): void => deps.devices.unbind(Promise.resolve().then(() => this.#ended));
    this.#ledger = Object.assign(Object.create(deps.devices), { unbind });
  }

  send(event: SupervisorEvent): void {
    const events = this.#events;
    if (events.push(event) > 1) return;
    try {
      for (const each of events) this.#step(each);
    } finally {
      events.length = 0;
    }
    if (this.#awaitingIdle.length > 0 && this.state.task === undefined)
      for (const resolve of this.#awaitingIdle.splice(0)) resolve();
  }

  #step(event: SupervisorEvent): void {
    const { replica, limits, devices, now, afterStep } = this.#deps;
    const context: SupervisorContext = {
      state: this.state,
      ledger: this.#ledger,
      replica,
      facts: this.process,
      limits,
      hasDevices: devices.open !== undefined,
      now: now(),
      effects: [],
    };
    stepSupervisor(context, event);
    afterStep?.(context);
    for (const effect of context.effects) this.#apply(effect);
  }

  get isBusy(): boolean {
    const { cell, task, failure, process } = this.state;
    return (
      (cell ?? task ?? failure) !== undefined || process?.kind === 'starting' || this.process.isBusy
    );
  }

  tick(): void {
    const { devices, now } = this.#deps;
    this.process.tick();
    this.send({ kind: 'tick', claim: devices.watch(this.process.pid, now()) });
    this.betweenCells.tick();
    const { task, process } = this.state;
    if (task === undefined && process?.kind === 'up') this.sharedRun?.tick();
  }

  /** Set while the current cell runs on a shared GPU. */
  get sharedRun(): SharedGpuCellMonitor | undefined {
    return this.#lastSharedRun?.cell === this.state.cell ? this.#lastSharedRun : undefined;
  }

  /** Why a cell that has been given GPUs is slow to get onto them, for its user; otherwise ''. */
  get slowHandover(): HostWaitCause | undefined {
    const { cell, task } = this.state;
    if (cell?.phase.kind !== 'preparing' || this.#deps.now() - cell.acceptedAt < SLOW_HANDOVER_MS)
      return undefined;
    if (task?.to === 'open' && this.#deps.devices.isTryingParking()) return 'testing-driver';
    const forRoom = this.#deps.devices.awaitsOthers() ? 'making-room' : undefined;
    return (task && SLOW_TASKS[task.to]) ?? forRoom;
  }

  /** Whether a failed GPU allocation waits for the answer of `makeRoom`. */
  get awaitsRoom(): boolean {
    return this.#allocations > 0;
  }

  /** Resolves true if a failed GPU allocation should be tried again. */
  async makeRoom(request: GpuMemoryRequest): Promise<boolean> {
    const { devices, now } = this.#deps;
    const { cell } = this.state;
    const { sharedRun } = this;
    const giveUpAt = cell?.phase.kind === 'preparing' ? now() + MAX_LOAD_WAIT_MS : Infinity;
    const mayWait = cell !== undefined && cell !== this.#stoppedWaiting;
    const isInCell = (): boolean =>
      mayWait && cell === this.state.cell && cell.result === undefined && now() < giveUpAt;
    this.#allocations++;
    const room = devices.makeRoom({ ...request, isInCell }).finally(() => this.#allocations--);
    if (sharedRun !== undefined) return sharedRun.awaitRoom(room, request.signal);
    return this.betweenCells.explainRefusal(room.then((answer) => answer === 'made'));
  }

  /** Resolves when the save, parking or replacement that is under way between cells has ended. */
  async idle(): Promise<void> {
    const { task } = this.state;
    if (task !== undefined && task.cell === undefined)
      await new Promise<void>((resolve) => this.#awaitingIdle.push(resolve));
  }

  suspend(attempt: number, maxMb: number): Promise<SuspendAnswer> {
    return this.#ask(attempt, { to: 'suspend', maxMb });
  }

  resume(attempt: number, claim?: MemoryClaim): Promise<ResumeAnswer> {
    return this.#ask(attempt, { to: 'resume', claim });
  }

  #ask<Answer>(attempt: number, request: SuspensionRequest): Promise<Answer> {
    return new Promise<Answer>((resolve) => {
      this.#askers.set(request, resolve);
      this.send({ kind: 'suspension-asked', attempt, request });
    });
  }

  /** Ends the process, and starts no other until one is needed. Idempotent. */
  async rest(isGraceful: boolean): Promise<void> {
    this.process.retire();
    this.send({ kind: 'rest', isGraceful });
    await this.#ended;
  }

  /** Ends the kernel's process and releases its GPUs. No process is started afterwards. */
  async stop(isGraceful: boolean): Promise<void> {
    this.process.retire();
    this.send({ kind: 'stop', isGraceful });
    this.#deps.devices.forget(this.#ended);
    await this.#ended;
  }

  #apply(effect: SupervisorEffect): void {
    const { kernel, log, limits, notify } = this.#deps;
    switch (effect.kind) {
      case 'start-process':
        this.#start(effect.mayUsePrewarmed);
        break;
      case 'end-process':
        this.#end(effect.why, effect.isGraceful);
        break;
      case 'pause':
        this.#runtime?.pause(this.state.cell?.phase.kind === 'suspended');
        break;
      case 'resume':
        this.#runtime?.resume();
        break;
      case 'interrupt':
        if (this.#allocations > 0) this.#stoppedWaiting = this.state.cell;
        if (this.#runtime !== undefined && this.state.process?.kind !== 'starting')
          runInBackground(log, 'a cell was not interrupted', this.#runtime.interrupt(), { kernel });
        break;
      case 'perform':
        this.#perform(effect.task);
        break;
      case 'conclude':
        if (this.sharedRun?.hasNews) queueMicrotask(this.#deps.devices.announce);
        this.#deps.conclude(effect.cell.start, effect.outcome);
        break;
      case 'answer':
        this.#askers.get(effect.request)?.(effect.answer as never);
        this.#askers.delete(effect.request);
        break;
      case 'report-death': {
        const { diedRecording } = this.process;
        log.warn(
          { kernel, exit: effect.why, ...(diedRecording && { diedRecording }) },
          KERNEL_DEATH_LOG_MESSAGE,
        );
        if (effect.wasUp) notify({ kind: 'died', exit: effect.why });
        break;
      }
      case 'report-failure': {
        const error = new NbosError(
          'kernel-failed',
          `the process of kernel ${kernel} ended ${effect.times} times in a row: ${effect.why}`,
          "Look into the kernel's log with `nbos logs`.",
        );
        this.process.settle(error);
        if (effect.times === limits.maxStarts + 1) notify({ kind: 'failed', error });
        break;
      }
      case 'warn':
        log.warn({ kernel, reason: effect.reason }, effect.message);
        break;
    }
  }

  #start(mayUsePrewarmed: boolean): void {
    const { make, notify } = this.#deps;
    const { process } = this.state;
    const isCurrent = (): boolean => process === this.state.process;
    const runtime = make(mayUsePrewarmed, {
      message: (channel, message) => {
        if (!isCurrent()) return;
        this.sharedRun?.heard(message);
        this.betweenCells.heard(message);
        notify({ kind: 'message', channel, message });
      },
      saved: (delta) => isCurrent() && notify({ kind: 'saved', delta }),
      died: (exit) => isCurrent() && this.process.died(exit),
    });
    this.#runtime = runtime;
    this.process.attach(runtime);
    runtime.start().then(
      () => isCurrent() && this.process.started(),
      (error: unknown) => isCurrent() && this.process.giveUp(error, messageOfError(error)),
    );
  }

  #end(why: string, isGraceful: boolean): void {
    const { kernel, log } = this.#deps;
    this.betweenCells.cancel();
    this.process.detach(why);
    const ended = this.#runtime
      ?.stop(!isGraceful)
      .catch((err: unknown) => log.warn({ kernel, err }, 'a kernel process did not end'));
    this.#runtime = undefined;
    this.#ended = this.#ended.then(() => ended);
  }

  #perform(task: SupervisorTask): void {
    const { kernel, log, devices, limits, saving, runCommand, prepareUndo, catchUp } = this.#deps;
    const parts = { process: this.process, devices, limits, runCommand, prepareUndo, catchUp };
    const failed = (err: unknown): void => {
      if (task !== this.state.task) return;
      log.warn({ kernel, task: task.to, err }, 'an operation on a kernel process failed');
      this.send({
        kind: 'task-ended',
        task,
        result: { kind: 'failed', message: messageOfError(err) },
      });
    };
    const work =
      task.to === 'run'
        ? this.process.use((runtime) => this.#run(runtime, task, task.cell!)).catch(failed)
        : performTask({ ...parts, saving: saving() }, task).then(
            (result) => this.send({ kind: 'task-ended', task, result }),
            failed,
          );
    runInBackground(log, "a task's result was not handled", work, { kernel });
  }

  async #run(runtime: KernelRuntime, task: SupervisorTask, cell: SupervisedCell): Promise<void> {
    this.send({ kind: 'task-ended', task, result: { kind: 'done' } });
    if (cell.phase.kind !== 'running') return;
    if (cell.fault === 'fail')
      queueMicrotask(() => this.process.died('ended by an injected fault'));
    try {
      const { cell: number, attempt, count } = cell.start;
      const gpus = this.#deps.saving().forCell(this.state.lease!.gpus, cell.run!.notes);
      const shared = this.#deps.devices.isShared()
        ? new SharedGpuCellMonitor(this.#deps, this.process, cell)
        : undefined;
      this.#lastSharedRun = shared;
      this.betweenCells.cellBegins(cell, gpus.devices);
      const result = await runtime.run({
        cell: number,
        attempt,
        count,
        request: cell.submit,
        maxStallMs: cell.fence.pauseAfterMs,
        ...gpus,
        losses: this.#deps.saving().lossesFor(cell.start),
        ...(takesGpusOnDemand(cell) && { cards: { ...gpus.cards, onDemand: true } }),
        ...(isBetweenCellGpuRequest(cell.submit) && { cards: { ...gpus.cards, isUnseen: true } }),
      });
      if (shared !== undefined) await shared.finish(result.reply, result.captureMs);
      this.send({ kind: 'cell-ran', cell, result });
    } catch (error) {
      if (runtime === this.#runtime) this.process.died(messageOfError(error));
    }
  }
}
