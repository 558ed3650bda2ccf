import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import * as assert from 'uvu/assert';
import type { ExecuteCell, ResumeExecution, SchedulerEffect } from '../../../core/effects.ts';
import { NbosError } from '../../../core/errors.ts';
import type { CellSubmitted, SchedulerEvent } from '../../../core/events.ts';
import {
  occupiedMb,
  UNALLOCATABLE_GPU_MB,
  withMarginMb,
} from '../../../core/gpus/memory-booking.ts';
import {
  gpuReportMatchesState,
  isLeavingReportedGpus,
} from '../../../core/gpus/process-tracking.ts';
import type { Policy } from '../../../core/policies/policy.ts';
import { sharedPolicy } from '../../../core/policies/shared.ts';
import { SchedulerCore } from '../../../core/scheduler.ts';
import { deviceIdsInBits, type MemoryClaim } from '../../../core/state/gpu.ts';
import { defaultResourcesForGpus } from '../../../core/state/resources.ts';
import {
  activeCellStatus,
  type GatewayKernelFacts,
  notebookState,
} from '../../../core/status/notebook-state.ts';
import { GpuAccessGuard } from '../../../live/agent/gpu/gpu-access-guard.ts';
import type { GpuFeatureTester, TrialVerdict } from '../../../live/agent/gpu/gpu-feature-gate.ts';
import type { KernelGpuHandle } from '../../../live/agent/gpu/kernel-gpu-handle.ts';
import type { MakeRoomResult } from '../../../live/agent/gpu/ledger/make-room.ts';
import { HelperGpuClient } from '../../../live/agent/kernel/kernel-gpu-operations.ts';
import { GpuFailureHistory } from '../../../live/gateway/control/cells/gpu-failure-history.ts';
import { sharedGpuClaimFor } from '../../../live/gateway/control/cells/shared-gpu-claim.ts';
import { buildRunConfig } from '../../../sim/policy-file.ts';
import { seedCount } from '../../support/seeds.ts';
import { SuspensionsServe } from '../../support/suspensions-serve.ts';
import type { Day, MemoryStep, Person } from './day.ts';
import { excuses } from './excuses.ts';
import { Machine, OutOfMemory, TorchProcess } from './machine.ts';
import { Reasons, type Truth } from './reasons.ts';
import { States, type TrueState } from './states.ts';

const TICK_MS = 250;
const YIELD_MS = 2_000;
const PARKED_MB = 100_000;
const MAX_DAY_MS = 3_600_000;
const NEED = defaultResourcesForGpus(1000);
const NO_TIMES = {
  stateReadMs: 0,
  electionMs: 0,
  deviceLoadMs: 0,
  deviceUnloadMs: 0,
  stateCommitMs: 0,
};

type Untimed<E> = E extends SchedulerEvent ? Omit<E, 'at'> : never;

function trialsWith(gpus: number, parking: TrialVerdict): GpuFeatureTester {
  return {
    models: new Array(gpus).fill('A'),
    recall: async (subject) => (subject === 'stand-in' ? { kind: 'passed' } : parking),
    forget: async () => undefined,
    users: () => [],
    run: async () => parking,
  };
}

/**
 * One server in virtual time, with the real scheduler and the real ledger of its agent. `Kernel`
 * stands in for the gateway and the supervisor between the two.
 */
export class Site {
  readonly machine: Machine;
  readonly guard: GpuAccessGuard;
  readonly core: SchedulerCore;
  readonly driver: Day['driver'];
  readonly kernels: Kernel[] = [];
  /** Everything that a plain process would not have met, such as `trim 0` or `wait 1`. */
  readonly seen: string[] = [];
  /** Further events that a batch of days should reach. They disturb nobody. */
  readonly counted: string[] = [];
  readonly #serving = new SuspensionsServe();
  readonly #reasons = new Reasons();
  readonly #states = new States();
  #measured = '';
  #ticked: Promise<void> | undefined;

  constructor(
    { gpusMb, driver, losesMapped, ...losses }: Pick<Day, 'gpusMb' | 'driver'> & Partial<Day>,
    policy: Policy = sharedPolicy,
  ) {
    this.driver = driver;
    this.machine = new Machine(gpusMb, losses);
    const log = pino({ level: 'silent' });
    const limits = { parkedMb: PARKED_MB, askForRoom: 1 };
    const parking: TrialVerdict =
      driver === 'cannot-restore'
        ? { kind: 'failed', reason: 'the restore failed' }
        : { kind: 'passed', ...(losesMapped && { whyNoExportable: 'the restore failed' }) };
    const trials = trialsWith(gpusMb.length, parking);
    this.guard = new GpuAccessGuard(gpusMb.length, this.machine, log, limits, undefined, trials);
    const server = {
      hosts: 1,
      fixed: true,
      replicas: 1,
      gpusPerHost: gpusMb.length,
      parkedMb: PARKED_MB,
    };
    this.core = SchedulerCore.create(buildRunConfig(policy, server), policy);
    this.post({ kind: 'cluster-started' });
    this.post({ kind: 'host-up', host: 0 });
  }

  async open(person: Partial<Person> = {}, forkOf?: Kernel): Promise<Kernel> {
    const session = this.kernels.length;
    const kernel = new Kernel(this, session, person);
    this.kernels.push(kernel);
    this.post({
      kind: 'session-opened',
      session,
      need: NEED,
      gpuType: '',
      user: person.isScript ? 99 : (forkOf?.session ?? session),
      forkOf: forkOf?.session,
    });
    await this.pass(3 * TICK_MS);
    return kernel;
  }

  post(untimed: Untimed<SchedulerEvent>): void {
    const event = { ...untimed, at: performance.now() } as SchedulerEvent;
    const effects = this.core.step(event);
    this.core.check();
    this.#serving.after(this.core.state, event, effects);
    for (const effect of effects) this.#perform(effect);
  }

  /** Prints the history of a single seed. */
  log(what: string): void {
    if (seedCount(Infinity) > 1) return;
    const sizes = this.kernels.map(({ phase, process: { gpu, reservedMb, isParked } }) =>
      gpu === -1 ? phase : `${phase} ${reservedMb}${isParked ? ' parked' : ''} on ${gpu}`,
    );
    console.log(`${performance.now()} ${what}: ${sizes.join(', ')}`);
  }

  #perform(effect: SchedulerEffect): void {
    if (effect.kind === 'execute' || effect.kind === 'resume-execution')
      this.log(`${effect.kind} ${effect.session} with ${effect.cards?.claim?.needMb} MB`);
    if (effect.kind === 'execute') this.kernels[effect.session]!.noteChoiceOfGpu();
    if (effect.kind === 'set-timer')
      setTimeout(
        () => this.post({ kind: 'timer', timer: effect.timer, key: effect.key }),
        effect.at - performance.now(),
      );
    else if (effect.kind === 'start-container')
      setTimeout(() => this.post({ kind: 'container-started', container: effect.container }));
    else if (effect.kind === 'reply')
      assert.is(effect.status, 'completed', effect.execution.reason);
    else if ('session' in effect) this.kernels[effect.session]?.orders.push(effect);
  }

  /** The site works only while somebody waits, so that its failures reach a test. */
  async until(holds: () => unknown): Promise<void> {
    while (!holds()) await (this.#ticked ??= this.#tick());
  }

  pass(ms: number): Promise<void> {
    const until = performance.now() + ms;
    return this.until(() => performance.now() >= until);
  }

  async #tick(): Promise<void> {
    await sleep(TICK_MS);
    assert.ok(performance.now() < MAX_DAY_MS, 'somebody never finishes');
    for (const kernel of this.kernels) await kernel.tick();
    this.heartbeat();
    this.#checkReasons();
    this.#checkStates();
    this.#ticked = undefined;
  }

  #checkStates(): void {
    for (const kernel of this.kernels) {
      if (kernel.phase === 'closed') continue;
      const scheduled = activeCellStatus(this.core.state, kernel.session);
      this.#states.check(
        kernel.session,
        notebookState(kernel.facts(), scheduled),
        kernel.trueState(),
      );
    }
  }

  #checkReasons(): void {
    const { core, machine } = this;
    const truths = this.kernels
      .filter(({ phase }) => phase !== 'closed')
      .map((each) => each.truth());
    this.#reasons.check(
      core.state.queue.inOrder().map((cell) => [cell, core.whyWaits(cell)]),
      truths,
      {
        canPark: this.kernels.every((each) => each.phase === 'closed' || each.survivesParking),
        timeSliceMs: core.state.config.timeSliceMs,
        usableOn: (gpu) => machine.shownUsableOn(gpu),
      },
    );
  }

  claimOf({ execution }: Pick<ExecuteCell, 'execution'>): MemoryClaim | undefined {
    const { state } = this.core;
    const kernels = { bySession: (session: number) => ({ id: `${session}` }) };
    return sharedGpuClaimFor(state, state.executions.slots[execution], kernels);
  }

  heartbeat(): void {
    this.guard.report(undefined);
    const { gpus } = this.guard.gpus.view([]);
    if (JSON.stringify(gpus) !== this.#measured)
      this.post({ kind: 'gpus-measured', host: 0, gpus });
    this.#measured = JSON.stringify(gpus);
    for (const kernel of this.kernels) {
      const { session, devices } = kernel;
      const container = this.core.state.sessions[session]!.replicas[0]?.container ?? -1;
      const kept = devices.kept();
      if (kept !== undefined && kernel.isPinned && !this.core.state.sessions[session]!.pinned)
        this.post({ kind: 'session-pinned', session, pinned: true });
      const isOutdated =
        kernel.phase === 'idle' && isLeavingReportedGpus(this.core.state, container, kept);
      if (!isOutdated && !gpuReportMatchesState(this.core.state, container, kept))
        this.post({ kind: 'cards-kept', container, kept });
      kernel.reportWait();
    }
  }
}

export class Kernel {
  readonly session: number;
  readonly devices: KernelGpuHandle;
  readonly orders: SchedulerEffect[] = [];
  process: TorchProcess;
  /** False for a library whose failed allocations do not ask for room. */
  asksForRoom: boolean;
  phase: 'idle' | 'starting' | 'running' | 'suspended' | 'closed' = 'idle';
  readonly #site: Site;
  readonly #person: Partial<Person>;
  readonly #repeats = new GpuFailureHistory();
  #cell = 0;
  #endedCell = 0;
  #gpu = -1;
  /** the GPU for which the agent is making room, or -1 */
  #orderedGpu = -1;
  #run: Pick<ExecuteCell, 'execution' | 'ticket'> | undefined;
  #room: MakeRoomResult | undefined;
  /** By kernel: the memory that the agent had booked when it granted this kernel's latest lease. */
  #bookedMb = new Map<string, number>();
  /** The latest allocation that failed for good: on which GPU, and the size that it would have made. */
  #refusal = { gpu: -1, needMb: 0, isNearMiss: false, stuckMb: [0], waitingMb: 0 };
  #resuming: { order: ResumeExecution; until: number } | undefined;
  #stuckAtChoiceMb: readonly number[] = [];
  #isInCell = false;
  #promisedMb = 0;
  #latest: Pick<Truth, 'is'> & { since: number } = { is: 'idle', since: 0 };
  /** The model that the next process loads. */
  #savedMb = 0;

  constructor(site: Site, session: number, person: Partial<Person>) {
    this.#site = site;
    this.session = session;
    this.#person = person;
    this.asksForRoom = person.bypassesWrapper !== true;
    this.devices = site.guard.devicesOf(`${session}`);
    this.process = this.#newProcess();
  }

  #newProcess(): TorchProcess {
    return new TorchProcess(this.#site.machine, `${this.session}`, {
      limitMb: () => this.devices.limitMb(true),
      makeRoom: async (mb, extraMb) => {
        if (!this.asksForRoom) return false;
        const { signal } = new AbortController();
        this.#room = await this.devices.makeRoom({ mb, extraMb, signal, isInCell: () => true });
        return this.#room === 'made';
      },
      idleMb: () => this.#checkedIdleMb(),
      releasesTracebacks: true,
      mapsMemory: this.#person.mapsMemory,
      refused: (mb) => this.#checkRefusal(mb),
      awake: () => this.#site.until(() => this.phase !== 'suspended'),
    });
  }

  get isPinned(): boolean {
    return this.#person.isPinned === true;
  }

  get canLeave(): boolean {
    return this.survivesParking || !this.#person.isPinned;
  }

  get survivesParking(): boolean {
    return this.#site.driver === 'parks' && !this.#hasLostMemory;
  }

  get #hasLostMemory(): boolean {
    return this.#person.mapsMemory === true && !this.devices.parksExportable();
  }

  /** Fails if the process is promised memory that no idle neighbour has, or is not told of some. */
  async #checkedIdleMb(): Promise<number> {
    if (!this.asksForRoom) return 0;
    const endedCells = this.#site.kernels.map((each) => each.#endedCell);
    // A neighbour that closes while the answer is on its way was idle when the answer was made.
    const others = this.#site.kernels.filter((each) => each !== this && each.phase !== 'closed');
    const { idleMb } = await this.devices.neighbours();
    if (this.phase !== 'running') return 0;
    const givenMb = ({ process, canLeave }: Kernel): number =>
      Math.min(process.mbOn(this.#gpu), canLeave ? Infinity : process.cacheMb);
    const idle = others.filter(({ phase }) => phase === 'idle' || phase === 'closed');
    const trueMb = idle.reduce((sum, each) => sum + givenMb(each), 0);
    const told = `${this.session} was told of ${idleMb} MB, and idle neighbours have ${trueMb}`;
    assert.ok(idleMb <= trueMb, told);
    if (others.every((each) => each.phase !== 'closed' && each.#cell === endedCells[each.session]))
      assert.is(idleMb, trueMb, told);
    if (idleMb > 0) this.#site.counted.push('available');
    return idleMb;
  }

  /** Asks as the supervisor does, through the agent's own client of the helper and checkpointer. */
  async #mayBeSuspended(): Promise<boolean> {
    if (this.#site.driver === 'old' || this.#hasLostMemory) return false;
    const isSilent = (): boolean => this.#person.holdsGil === true && this.process.isWaiting;
    if (!isSilent()) return true;
    const cuda = new HelperGpuClient({
      ask: async (_channel, _type, _content, ms = 0) => {
        const giveUpAt = performance.now() + ms;
        while (isSilent() && performance.now() < giveUpAt) await sleep(TICK_MS);
        if (isSilent()) throw new NbosError('kernel-timeout', 'no answer');
        return {};
      },
      checkpoint: async () => ({ state: 'done' }),
      runningCell: () => ({ hasGpus: true }),
      isRunnable: () => false,
      isWaitingForRoom: () => this.process.isWaiting,
    });
    this.#site.counted.push('silent');
    return (await cuda.measure()).reason === undefined;
  }

  /** What the gateway knows from the kernel's messages and its host's heartbeat. */
  facts(): GatewayKernelFacts {
    const isOrdered = this.#orderedGpu !== -1 || this.orders.some(({ kind }) => kind === 'execute');
    const started = this.process.isWaiting ? 'making-room' : 'running';
    const stage = isOrdered ? 'preparing' : this.phase === 'idle' ? 'queued' : started;
    return {
      life: 'awake',
      ...(this.#isInCell && { cell: { number: this.#cell, stage } }),
      ...(this.devices.kept()?.state === 'parked' && { isParked: true }),
    };
  }

  trueState(): TrueState {
    const { isParked, isWaiting } = this.process;
    const hasBegun = this.#isInCell && this.#orderedGpu === -1 && this.phase !== 'idle';
    const computes = hasBegun && !isParked && !isWaiting;
    return { isInCell: this.#isInCell, computes, isParked, isBlockedInAllocation: isWaiting };
  }

  /** Call at every tick. */
  truth(): Truth {
    const { session, process, phase, canLeave } = this;
    const isReturning = this.orders.some(({ kind }) => kind === 'resume-execution');
    const isStopped = phase === 'idle' || phase === 'suspended' || this.devices.awaitedMb() > 0;
    const hasTurn = this.#orderedGpu !== -1 || isReturning || !isStopped;
    const is = this.#isInCell ? (hasTurn ? 'running' : 'queued') : 'idle';
    if (is !== this.#latest.is) this.#latest = { is, since: performance.now() };
    const [gpu = -1] = [this.#orderedGpu, phase === 'idle' ? process.gpu : this.#gpu].filter(
      (id) => id !== -1,
    );
    const forMs = performance.now() - this.#latest.since;
    return {
      session,
      gpu,
      heldMb: gpu === -1 ? 0 : process.mbOn(gpu),
      // A parked process that has its turn is about to hold all its memory again.
      promisedMb: Math.max(this.#promisedMb, process.isParked ? withMarginMb(process.sizeMb) : 0),
      is,
      forMs,
      canLeave,
    };
  }

  /** By GPU: the memory of neighbours that can be neither parked nor restarted. */
  #stuckMb(): number[] {
    const { machine, kernels } = this.#site;
    const stuck = kernels.filter(
      (each) => each !== this && each.phase !== 'closed' && !each.canLeave,
    );
    return machine.memoryMb.map((_, gpu) =>
      stuck.reduce((sum, each) => sum + each.process.mbOn(gpu), 0),
    );
  }

  /** The scheduler cannot know that a stuck neighbour is about to be closed. */
  noteChoiceOfGpu(): void {
    this.#stuckAtChoiceMb = this.#stuckMb();
  }

  /** Whether the manual allows that this kernel's repeated cell has failed again. */
  mayFailAgain(): boolean {
    const { machine } = this.#site;
    const { gpu, needMb, stuckMb } = this.#refusal;
    const reachable = this.#person.isPinned ? [gpu] : [...machine.memoryMb.keys()];
    const isTooSmall = needMb > machine.usableOn(gpu);
    const freeableMb = (id: number): number => machine.usableOn(id) - stuckMb[id]!;
    // GPUs that differ by less than the margin count as equally large.
    const isNoBetter = (id: number): boolean =>
      needMb > freeableMb(id) || (id !== gpu && freeableMb(id) <= withMarginMb(freeableMb(gpu)));
    return excuses.applies({
      'a repeat of a pinned notebook fails on a GPU that is too small for it':
        this.#person.isPinned === true && this.process.gpu === gpu && isTooSmall,
      'a repeat fails beside a stuck notebook, and no GPU that it can reach has room':
        stuckMb.some(Boolean) && reachable.every(isNoBetter),
    });
  }

  #isOn(gpu: number): boolean {
    return this.process.mbOn(gpu) > 0 || (this.#isInCell && this.#gpu === gpu);
  }

  #mayFailToLoad(): boolean {
    const { gpu, needMb, stuckMb, waitingMb, isNearMiss } = this.#refusal;
    const keptMb = stuckMb[gpu]! + waitingMb;
    return excuses.applies({
      'variables do not load in a library that cannot ask, and only just fit': isNearMiss,
      'variables do not load beside a stuck notebook, or a waiting cell that cannot be parked':
        keptMb > 0 && needMb + keptMb > this.#site.machine.usableOn(gpu),
    });
  }

  /** Tells the scheduler of an allocation that waits, as the gateway does at a heartbeat. */
  reportWait(): void {
    if (this.#run === undefined) return;
    const { state, turn } = this.#site.core.state.executions.slots[this.#run.execution]!;
    const neededMb = this.devices.awaitedMb();
    const mayQueue = state === 'suspended' || (state === 'running' && turn!.pause === undefined);
    if (!mayQueue || neededMb === (turn!.awaitedMb ?? 0)) return;
    if (neededMb > 0) this.#note('queue');
    this.#site.post({ kind: 'memory-awaited', ...this.#run, neededMb });
  }

  #note(what: string): void {
    this.#site.seen.push(`${what} ${this.session}`);
    this.#site.log(`${what} ${this.session}`);
  }

  /** Runs a cell that goes on until `isOver`. Returns false if it has run out of memory. */
  async run(
    steps: readonly MemoryStep[],
    isOver = (): boolean => true,
    fields: Partial<CellSubmitted> = {},
  ): Promise<boolean> {
    const { session, devices } = this;
    const site = this.#site;
    const code = JSON.stringify(steps);
    const cell = {
      session,
      cell: ++this.#cell,
      need: NEED,
      expectedMs: -1,
      submittedAt: performance.now(),
    };
    site.post({
      kind: 'cell-submitted',
      ...cell,
      isJob: this.#person.isScript === true,
      repeat: this.#repeats.repeatOf(code),
      ...fields,
    });
    this.#isInCell = true;
    const { execution, ticket } = await this.#start();
    const startedAt = performance.now();
    this.#run = { execution, ticket };
    this.#room = undefined;
    const isFine = await this.#execute(steps);
    if (isFine && this.#person.idlesInCell) {
      site.post({ kind: 'cell-prompted', session, on: true });
      await site.until(isOver);
      site.post({ kind: 'cell-prompted', session, on: false });
    }
    await site.until(() => this.phase === 'running' && (!isFine || isOver()));
    this.#run = undefined;
    this.phase = 'starting';
    await devices.read();
    devices.measureContext(this.process.reservedMb);
    if (this.process.gpu !== -1) devices.bind([this.#gpu]);
    if (!isFine) devices.ranOutOfMemory(true);
    const isHopeless = this.#room === 'too-large' && !devices.hasRoomierGpu();
    if (!isFine && !isHopeless) {
      site.heartbeat();
      site.post({ kind: 'memory-exhausted', session });
    }
    this.#repeats.ended(code, isFine || isHopeless ? 'fine' : 'lacked-memory');
    this.phase = 'idle';
    this.#isInCell = false;
    this.#describe();
    devices.release(this.#cell);
    site.heartbeat();
    site.post({
      kind: 'execution-released',
      execution,
      ticket,
      ...NO_TIMES,
      runMs: performance.now() - startedAt,
    });
    this.orders.length = 0;
    this.#endedCell = this.#cell;
    site.post({ kind: 'execution-replied', execution, ticket, stateCommitMs: 0, replyMs: 0 });
    return isFine;
  }

  async #execute(steps: readonly MemoryStep[]): Promise<boolean> {
    let isRunning = true;
    const work = async (): Promise<boolean> => {
      try {
        if (this.#savedMb > 0)
          await this.process.run(this.#gpu, [{ to: 'load', mb: this.#savedMb }]);
        this.#savedMb = 0;
        await this.process.run(this.#gpu, steps);
        return true;
      } catch (error) {
        if (!(error instanceof OutOfMemory)) throw error;
        assert.ok(
          this.#savedMb === 0 || this.#mayFailToLoad(),
          `${this.session} failed for the memory that it gave`,
        );
        this.#note('error');
        return false;
      } finally {
        isRunning = false;
      }
    };
    return (await Promise.all([work(), this.#site.until(() => !isRunning)]))[0];
  }

  async #start(): Promise<ExecuteCell> {
    const site = this.#site;
    const isOrdered = (): boolean => this.orders.some(({ kind }) => kind === 'execute');
    for (;;) {
      if (!isOrdered()) this.#note('wait');
      await site.until(isOrdered);
      const order = this.orders
        .splice(0, this.orders.findIndex(({ kind }) => kind === 'execute') + 1)
        .pop() as ExecuteCell;
      const isLeased = await this.#lease(deviceIdsInBits(order.devices), this.#site.claimOf(order));
      this.#orderedGpu = -1;
      this.#latest = { is: 'running', since: performance.now() };
      if (isLeased) return order;
      this.#note('yield');
      this.phase = 'idle';
      this.devices.release(this.#cell);
      site.post({ kind: 'execution-yielded', execution: order.execution, ticket: order.ticket });
    }
  }

  async #lease(gpus: number[], claim: MemoryClaim | undefined): Promise<boolean> {
    this.#promisedMb = claim?.needMb ?? 0;
    this.#orderedGpu = gpus[0]!;
    const asked = { shared: claim !== undefined, vramMb: 0, claim, isAssigned: true };
    for (let until = performance.now() + YIELD_MS; performance.now() < until;) {
      const taken = this.devices.take(this.#cell, gpus, asked);
      if (typeof taken !== 'string') {
        this.phase = 'starting';
        this.#gpu = taken[0]!;
        const { processes } = this.#site.guard.gpus.view(taken);
        this.#bookedMb = new Map(processes.map((each) => [each.kernel, occupiedMb(each)]));
        return this.#enter();
      }
      if (taken === 'restart-process') this.#end('move');
      if (this.devices.awaitsOthers()) until = performance.now() + YIELD_MS;
      await this.#site.pass(TICK_MS);
    }
    return false;
  }

  async #enter(): Promise<boolean> {
    if (this.process.isParked) {
      if (!(await this.devices.fits([this.#gpu]))) return false;
      assert.ok(this.survivesParking, 'a restore has destroyed a process');
      this.process.isParked = false;
      assert.ok(this.#site.machine.freeOn(this.#gpu) >= 0, 'a restore found too little memory');
      this.devices.restored([this.#gpu]);
    }
    this.phase = 'running';
    return true;
  }

  async tick(): Promise<void> {
    if (this.phase === 'closed') return;
    assert.is(this.devices.watch(this.session + 1, performance.now()), undefined);
    this.#describe();
    if (this.phase === 'idle') await this.#giveWay();
    else if (this.#isAskedToPark && (await this.#mayBeSuspended()) && this.#isAskedToPark)
      this.#suspend();
    const [order] = this.orders;
    if (order !== undefined && order.kind !== 'execute' && (await this.#obey(order)))
      if (this.orders[0] === order) this.orders.shift();
  }

  get #isAskedToPark(): boolean {
    return this.devices.awaitedMb() > 0 && this.devices.wayOut() === 'park';
  }

  #describe(): void {
    const { reservedMb: usedMb, cacheMb } = this.process;
    const sizes = this.phase === 'idle' && { usedMb, cacheMb };
    this.devices.describe({
      ...sizes,
      canPark: this.#site.driver !== 'old' && !this.#hasLostMemory,
      canRestart: !this.#person.isPinned,
    });
  }

  async #giveWay(): Promise<void> {
    const { devices, process } = this;
    const way = devices.wayOut();
    if (way === 'restart') this.#end('end');
    else if (way === 'park') {
      this.#note('park');
      process.isParked = true;
      devices.parked();
    } else if (way === 'trim') {
      this.#note('trim');
      devices.givesCache();
      process.emptyCache();
      await devices.read();
      this.#describe();
    }
    devices.dropRequest();
  }

  /** Returns false if the order must be tried again. */
  async #obey(order: SchedulerEffect): Promise<boolean> {
    const { devices, process } = this;
    const site = this.#site;
    if (order.kind === 'vacate-gpu' && this.phase === 'idle' && this.orders.length === 1) {
      this.#end('move');
      site.post({ kind: 'gpu-vacated', container: order.container });
    } else if (order.kind === 'park-execution') {
      const run = { execution: order.execution, ticket: order.ticket };
      await devices.read();
      const canPark =
        devices.roomToSuspendMb(this.#cell) !== undefined && (await this.#mayBeSuspended());
      if (canPark && this.phase === 'running' && process.gpu !== -1) this.#suspend();
      if (this.phase === 'suspended')
        site.post({ kind: 'execution-parked', ...run, usedMb: process.reservedMb });
      else site.post({ kind: 'suspension-refused', ...run, why: canPark ? 'busy' : 'unparkable' });
    } else if (order.kind === 'resume-execution') {
      const claim = site.claimOf(order);
      this.#promisedMb = claim?.needMb ?? 0;
      this.#latest = { is: 'running', since: performance.now() };
      if (this.phase !== 'suspended') devices.endWait(claim);
      else if (devices.reclaim(this.#cell, claim) === undefined) return this.#handsBack(order);
      else if (!(await this.#enter())) {
        devices.suspend(this.#cell, process.reservedMb);
        return this.#handsBack(order);
      }
      site.post({ kind: 'execution-resumed', execution: order.execution, ticket: order.ticket });
    }
    return true;
  }

  /** Gives up a resumption that has found no room for a while, as the supervisor does. */
  #handsBack(order: ResumeExecution): boolean {
    const now = performance.now();
    if (this.#resuming?.order !== order || this.devices.awaitsOthers())
      this.#resuming = { order, until: now + YIELD_MS };
    if (now < this.#resuming.until) return false;
    this.#note('hand-back');
    this.devices.withdraw();
    const { execution, ticket } = order;
    this.#site.post({ kind: 'resumption-refused', execution, ticket });
    return true;
  }

  #suspend(): void {
    this.#note('suspend');
    this.phase = 'suspended';
    this.process.isParked = true;
    this.devices.suspend(this.#cell, this.process.reservedMb);
  }

  #end(why: 'end' | 'move'): void {
    assert.not.ok(this.#person.isPinned, 'a pinned process was ended');
    this.#note(why);
    this.#savedMb ||= this.process.modelMb;
    this.#site.machine.beginExit(`${this.session}`);
    this.process = this.#newProcess();
    this.devices.unbind();
  }

  /** The memory that running neighbours hold beyond what was booked for them at the lease. */
  #unforeseenMb(): number {
    const running = this.#site.kernels.filter((each) => each !== this && each.phase === 'running');
    const grownMb = ({ session, process }: Kernel): number =>
      Math.max(0, process.mbOn(this.#gpu) - (this.#bookedMb.get(`${session}`) ?? 0));
    return running.reduce((sum, each) => sum + grownMb(each), 0);
  }

  /**
   * Fails if the allocation would have fitted without the idle neighbours that could give way, or,
   * where parking works, alone on the GPU.
   */
  #checkRefusal(mb: number): void {
    const { machine, guard, kernels } = this.#site;
    const { gpus, processes } = guard.gpus.view([this.#gpu]);
    const others = kernels.filter((each) => each !== this && each.phase !== 'closed');
    const needMb = this.process.mbOn(this.#gpu) + mb;
    const isNearMiss =
      !this.asksForRoom && mb <= machine.shownFreeOn(this.#gpu) + this.#unforeseenMb();
    const stuckMb = this.#stuckMb().map((mb, gpu) =>
      gpu === this.#gpu ? mb : Math.max(mb, this.#stuckAtChoiceMb[gpu] ?? 0),
    );
    const waiting = others.filter(
      (each) => each.canLeave && !each.survivesParking && each.process.isWaiting,
    );
    const waitingMb = waiting.reduce((sum, each) => sum + each.process.mbOn(this.#gpu), 0);
    const marginMb = this.process.gpu === -1 ? UNALLOCATABLE_GPU_MB : 0;
    this.#refusal = { gpu: this.#gpu, needMb: needMb + marginMb, isNearMiss, stuckMb, waitingMb };
    if (needMb > machine.usableOn(this.#gpu)) return;
    const isExcused = excuses.applies({
      'a library that cannot ask for room fails for a neighbour': !this.asksForRoom,
      'a CUDA context fails before the host has measured one':
        this.process.gpu === -1 && gpus[0]!.contextMb === undefined,
    });
    if (isExcused) return;
    assert.ok(
      excuses.applies({
        'an allocation fails where a process on its GPU cannot be parked': [this, ...others].some(
          (each) => !each.survivesParking && each.#isOn(this.#gpu),
        ),
      }),
      `${this.session} failed for a neighbour`,
    );
    let freeMb = machine.freeOn(this.#gpu);
    for (const { session, process, canLeave } of others) {
      const running = processes.find(({ kernel, claim }) => kernel === `${session}` && claim);
      const heldMb = process.mbOn(this.#gpu);
      if (running !== undefined) freeMb -= Math.max(0, occupiedMb(running) - heldMb);
      else if (heldMb > 0 && !guard.gpus.isLeasing(`${session}`))
        freeMb += canLeave ? heldMb : process.cacheMb;
    }
    assert.ok(
      freeMb < mb ||
        excuses.applies({ 'a CUDA context would fit, but not its margin': freeMb < mb + marginMb }),
      `${this.session} was refused ${mb} MB that idle neighbours could give`,
    );
  }

  close(): void {
    this.phase = 'closed';
    this.#site.machine.processes.delete(`${this.session}`);
    this.devices.forget();
    this.#site.post({ kind: 'session-closed', session: this.session });
  }
}
