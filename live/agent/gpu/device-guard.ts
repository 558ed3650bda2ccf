import { totalmem } from 'node:os';
import type { GpuWork, KeptGpus } from '../../../core/gpus/kept.ts';
import type { Claim } from '../../../core/state/gpu.ts';
import { inBackground } from '../../async/background.ts';
import type { GpuReport } from '../../wire/gpu-memory.ts';
import { spareMb } from '../../wire/memory-reserve.ts';
import type { HostMemory } from '../../wire/messages.ts';
import type { ShownDevices } from '../kernel/cuda.ts';
import { AGENT_LIMITS, type AgentLimits } from '../limits.ts';
import type { Logger } from '../raft/options.ts';
import type { GpuAccess, GpuUser } from './access.ts';
import { FreedMemory } from './freed-memory.ts';
import { GpuMeter } from './gpu-meter.ts';
import { type Asked, HostGpus, type Taken, type WayOut } from './host-gpus.ts';
import { memoryLimitMb } from './memory-limit.ts';
import { type Background, SharedGpus } from './shared-gpus.ts';

/** Interval of memory readings while a cell runs on a shared GPU. Otherwise it is `gpuLookMs`. */
const READ_MS = 400;

/** Demands that a kernel's process release devices for which it has no lease. */
export interface DeviceClaim {
  /**
   * True if the process may be restarted instead of killed, provided that no state would be lost.
   */
  readonly letsGo: boolean;
  /** The reason shown to the user if the process is killed for using the GPUs. */
  readonly exit: string;
}

/** One kernel's view of the host's GPUs. Methods without a comment are described in HostGpus
 * and SharedGpus. */
export interface KernelDevices {
  /** Most host memory, in MB per GPU, for copies of GPU variables that are waiting to be saved. */
  readonly copyMb: number;
  take(cell: number, allocated: readonly number[], asked: Asked): Taken;
  /** After `take` returned `busy`: whether other processes are freeing the GPUs for the cell. */
  awaitsOthers(): boolean;
  /**
   * What was done to give the cell its GPUs: how many other processes were parked (moved to host
   * memory) or restarted, and whether its own was restored or rebuilt. Undefined if nothing was.
   */
  work(): GpuWork | undefined;
  shown(devices: readonly number[]): ShownDevices;
  /**
   * The [old, new] GPU UUID pairs with which the driver restores the parked process on `devices`.
   * Empty if the process stays on the GPUs that it had.
   */
  pairs(devices: readonly number[]): string[][];
  /**
   * Whether these GPUs have enough free memory to restore the process's GPU state from host memory.
   * A restore without enough memory destroys the process.
   */
  fits(devices: readonly number[]): Promise<boolean>;
  release(cell: number): void;
  roomToSuspendMb(cell: number): number | undefined;
  suspend(cell: number, usedMb: number | undefined): readonly number[];
  reclaim(cell: number, claim?: Claim): readonly number[] | undefined;
  /** Whether the running cell has a shared lease. */
  isShared(): boolean;
  /** Whether the driver reports the memory of each process. */
  isMetered(): boolean;
  /** While the driver fails, a process that left its GPU could not return to it. */
  isDriverFailing(): boolean;
  limitMb(): number | undefined;
  neighboursMb(): number;
  hasRoomToReturn(idleMs: number): boolean;
  /** Forgets how much memory the kernel has needed, because its user has restarted it. */
  forgetPeak(): void;
  /** Reads the memory of all processes now. */
  read(): Promise<void>;
  /** Sends a heartbeat now, so that the scheduler places the next cell with current facts. */
  announce(): void;
  withdraw(): void;
  /**
   * Lets a process open the cell's devices until they are released. Rejects `gpu-lease-failed`.
   * Undefined if the GPUs are only simulated.
   */
  readonly open?: ((pid: number, devices: readonly number[]) => Promise<void>) | undefined;
  /**
   * While `work` runs, lets the process open the GPUs that hold its state. A parked process (whose
   * GPU state is in host memory) gets this access only if `parked` is true.
   */
  withAccess<Result>(pid: number, work: () => Promise<Result>, parked?: boolean): Promise<Result>;
  bind(devices: readonly number[], isObserved?: boolean): void;
  describe(facts: Parameters<HostGpus['describe']>[1], background?: Background): void;
  /**
   * GPU memory of the kernel's processes in MB as the driver reports it, minus their CUDA contexts.
   * 0 if unknown.
   */
  measureMb(): Promise<number>;
  kept(): KeptGpus | undefined;
  /** Whether the running cell has leased all GPUs on which the process keeps state. */
  leasesAll(): boolean;
  awaitLease(cell: number, devices: readonly number[], asked: Asked): void;
  hasDeadGpu(): boolean;
  wayOut(): WayOut | undefined;
  /** Clears the request to free this kernel's GPUs. A cell that still needs them must ask again. */
  dropRequest(): void;
  parked(): void;
  restored(devices: readonly number[]): void;
  /**
   * Reports a failed CUDA checkpoint. After failures in `parkingFailures` kernels in a row, this
   * host stops parking (moving GPU state to host memory) for `parkingOffMs`.
   */
  checkpointFailed(): void;
  /**
   * Marks the kernel's GPUs as free if the last poll found none of its processes using them. For
   * kernels in which only child processes have used CUDA.
   */
  vacate(): void;
  /** Asks the driver now, and marks the kernel's GPUs as free if its processes use none of them. */
  vacateNow(): Promise<void>;
  /**
   * Call when the kernel's process is ending. Other cells can lease its GPUs at once, but get
   * access to them only after the promise `ended` settles.
   */
  unbind(ended?: Promise<unknown>): void;
  /**
   * Call on each tick with the pid of the kernel's process, or 0 if there is none. Returns, once,
   * any demand that the process release GPUs that it uses without a lease.
   */
  watch(pid: number, now: number): DeviceClaim | undefined;
  /** How long all GPUs that the kernel has leased exclusively have been at 0 % utilization. */
  idleMs?(): number;
  /** Used and total memory of the GPUs that the running cell has to itself, at the last poll. */
  memory?(): { usedMb: number; totalMb: number } | undefined;
  /** Drops the kernel's leases and other GPU records when its replica leaves this host. */
  forget(ended?: Promise<unknown>): void;
}

/** The synchronous methods of KernelDevices that the supervisor's state machine uses. */
export type GpuLedger = Omit<
  KernelDevices,
  | 'read'
  | 'announce'
  | 'open'
  | 'withAccess'
  | 'fits'
  | 'measureMb'
  | 'vacateNow'
  | 'watch'
  | 'forget'
>;

/**
 * Manages a host's GPUs for all its kernels: tracks leases, allows and denies devices, and polls
 * their actual use. Open file descriptors outlive a lease, so only the first use can be refused;
 * later misuse is detected and stopped.
 */
export class DeviceGuard {
  readonly gpus: HostGpus;
  readonly #access: GpuAccess | undefined;
  readonly #limits: AgentLimits;
  readonly #copyMb: number;
  readonly #moves: boolean;
  readonly #freed: FreedMemory;
  readonly #meter: GpuMeter;
  readonly #shared: SharedGpus;
  readonly #announce: () => void;
  /** By kernel id: the shared GPU that stays open between cells, while the process is on it. */
  readonly #homes = new Map<string, readonly number[]>();
  /** The reading that is under way, and the one that is queued behind it. */
  #reading: Promise<void> = Promise.resolve();
  #nextReading: Promise<void> | undefined;
  #readAt = Number.NEGATIVE_INFINITY;
  #parkableMb: number | undefined;
  readonly #accesses = new Set<{ kernel: string; ids: readonly number[] }>();
  /**
   * Counts the times that a process left its GPUs or was restored to them. A poll of GPU use during
   * which the count changed is discarded as stale.
   */
  #changes = 0;
  /**
   * Leases that ended during the current poll of GPU use. The poll may still show these GPUs in
   * use, which must not count as use without a lease.
   */
  #released: { kernel: string; ids: readonly number[] }[] | undefined;
  /** Kernels whose processes used no GPU in a poll made after their last lease ended. */
  readonly #unused = new Set<string>();
  /** Measured GPU memory of each kernel in MB, cached until the kernel's next lease ends. */
  readonly #measuredMb = new Map<string, number>();
  readonly #log: Logger;
  readonly #claims = new Map<string, DeviceClaim>();
  readonly #pids = new Map<string, number>();
  /** By kernel id: resolves once the kernel's new process has been denied access to all GPUs. */
  readonly #denied = new Map<string, Promise<void> | undefined>();
  /** performance.now() since which each kernel's devices have been idle. */
  readonly #idleSince = new Map<string, number>();
  readonly #memory = new Map<string, { usedMb: number; totalMb: number }>();
  /** Kernels whose checkpoint has failed since the last successful restore on this host. */
  readonly #failedCheckpoints = new Set<string>();
  #parkingOffUntil = 0;
  #isPolling = false;
  #nextPollAt = 0;
  #failed = '';

  constructor(
    count: number,
    access: GpuAccess | undefined,
    log: Logger,
    limits: Partial<AgentLimits> = {},
    announce = (): void => undefined,
  ) {
    this.#announce = announce;
    this.#limits = { ...AGENT_LIMITS, ...limits };
    const { gpuContextMb: contextMb, parking, parkedMb, parkedMoves, gpuCopyMb } = this.#limits;
    // Containers are outside the agent's cgroup, so its limit does not apply to them.
    const hostMb = access?.isContained ? totalmem() / 2 ** 20 : memoryLimitMb();
    this.#copyMb = gpuCopyMb < 0 ? Math.floor(hostMb / 8 / Math.max(1, count)) : gpuCopyMb;
    // A process can move only to GPUs that it could open when CUDA started.
    this.#moves = parkedMoves === 1 && access?.enforced === 'none';
    if (parkedMoves === 1 && !this.#moves)
      log.warn({}, 'parkedMoves is off: leases are enforced here');
    this.gpus = new HostGpus(count, {
      memoryMb: access?.memoryMb ?? [],
      foreignMb: (id) => access?.foreignMb?.(id) ?? 0,
      contextMb,
      ...(parking === 1 && { parkedMb: parkedMb < 0 ? hostMb / 4 : parkedMb }),
      moves: this.#moves,
    });
    this.#freed = new FreedMemory(access, this.#limits);
    this.#meter = new GpuMeter(access);
    this.#shared = new SharedGpus(this.gpus, this.#meter, contextMb);
    this.#access = access;
    this.#log = log;
  }

  devicesOf(kernel: string): KernelDevices {
    const { gpus } = this;
    const shared = this.#shared;
    let waitsForCalm = false;
    const mustWait = (gpu: number | undefined, claim: Claim | undefined): boolean => {
      waitsForCalm =
        gpu !== undefined && claim !== undefined && shared.mustWait(kernel, gpu, claim);
      return waitsForCalm;
    };
    const leaveHome = (): void => {
      const ids = this.#homes.get(kernel) ?? [];
      this.#homes.delete(kernel);
      this.#close(kernel, ids);
    };
    const vacated = (): void => {
      gpus.vacated(kernel);
      leaveHome();
    };
    const resident = (): readonly number[] => {
      const kept = gpus.keptBy(kernel);
      return kept === undefined || kept.state === 'parked' ? [] : kept.cards;
    };
    const own = (): GpuUser[] => this.users().filter(({ id }) => id === kernel);
    const unbind = (ended?: Promise<unknown>): void => {
      this.#freed.expect(resident(), own(), ended);
      this.#freed.expectExit(gpus.possiblyUsedBy(kernel), ended);
      gpus.unbind(kernel);
      leaveHome();
      this.#claims.delete(kernel);
      // Revoke the old process's GPU access now, because the cell's lease may outlive the process.
      this.#deny(kernel, gpus.leasedTo(kernel));
      // Forget the pid, so that a poll in progress does not blame the kernel's next process for the
      // old process's GPU use.
      this.#pids.delete(kernel);
      this.#unused.delete(kernel);
      this.#measuredMb.delete(kernel);
    };
    return {
      copyMb: this.#copyMb,
      take: (cell, ids, asked) => {
        if (ids.length > 0) shared.note(kernel, { shares: asked.claim !== undefined });
        return mustWait(ids[0], asked.claim) ? 'busy' : gpus.take(kernel, cell, ids, asked);
      },
      isShared: () => shared.leaseOf(kernel) !== undefined,
      isMetered: () => this.#meter.tellsProcesses,
      isDriverFailing: () => this.#meter.isFailing,
      limitMb: () => shared.limitMb(kernel),
      neighboursMb: () => shared.neighboursMb(kernel),
      hasRoomToReturn: (idleMs) => shared.hasRoomToReturn(kernel, idleMs),
      forgetPeak: () => this.#meter.forget(kernel),
      read: () => this.read(),
      announce: this.#announce,
      awaitsOthers: () => waitsForCalm || gpus.askedBy(kernel).length > 0,
      work: () => {
        const work = gpus.workFor(kernel);
        return work.process === 'kept' && work.parkings + work.restarts === 0 ? undefined : work;
      },
      shown: (ids) => this.#shown(ids),
      pairs: (ids) => this.#pairs(gpus.keptBy(kernel)?.cards ?? [], ids),
      fits: (ids) => {
        const { keptMb = 0, cards = ids } = gpus.keptBy(kernel) ?? {};
        return this.#freed.hasRoom(cards.length > ids.length ? cards : ids, keptMb / cards.length);
      },
      release: (cell) => {
        this.#idleSince.delete(kernel);
        this.#memory.delete(kernel);
        gpus.withdraw(kernel);
        const stays = shared.leaseOf(kernel) !== undefined && resident().length > 0;
        const ids = gpus.release(kernel, cell);
        if (ids.length > 0) {
          shared.note(kernel, { usedAt: performance.now() });
          this.#unused.delete(kernel);
          if (stays) this.#homes.set(kernel, ids);
          else {
            leaveHome();
            this.#measuredMb.delete(kernel);
          }
        }
        this.#released?.push({ kernel, ids });
        this.#close(kernel, ids);
      },
      roomToSuspendMb: (cell) => (this.#parks ? gpus.roomToSuspendMb(kernel, cell) : undefined),
      suspend: (cell, usedMb) => {
        const before = resident();
        const ids = gpus.suspend(kernel, cell, usedMb);
        if (usedMb !== undefined) this.#freed.expect(before.length > 0 ? before : ids, own());
        this.#idleSince.delete(kernel);
        this.#changes++;
        leaveHome();
        this.#close(kernel, ids);
        return ids;
      },
      awaitLease: (cell, ids, asked) => gpus.awaitLease(kernel, cell, ids, asked),
      reclaim: (cell, claim) =>
        mustWait(gpus.keptBy(kernel)?.cards[0], claim)
          ? undefined
          : gpus.reclaim(kernel, cell, claim),
      withdraw: () => gpus.withdraw(kernel),
      open: this.#access && ((pid, ids) => this.#open(kernel, pid, ids)),
      withAccess: (pid, work, parked) => {
        const ids = parked ? (gpus.keptBy(kernel)?.cards ?? []) : resident();
        return ids.length === 0 ? work() : this.#withAccess(kernel, pid, ids, work);
      },
      bind: (ids, isObserved) => gpus.bind(kernel, ids, isObserved),
      describe: (facts, background) => {
        if (background !== undefined) shared.note(kernel, { background });
        gpus.describe(kernel, {
          ...facts,
          // Take the driver's measurement if it is larger: the Python helper does not see GPU
          // memory that libraries other than PyTorch allocate.
          usedMb: Math.max(facts.usedMb ?? 0, this.#measuredMb.get(kernel) ?? 0),
          ...(!this.#parks && { canPark: false }),
        });
      },
      measureMb: () => this.#measure(kernel),
      kept: () => shared.keptBy(kernel),
      leasesAll: () => resident().every((id) => this.#leases(kernel, id)),
      hasDeadGpu: () => gpus.keptBy(kernel)?.cards.some((id) => gpus.isDead(id)) === true,
      wayOut: () => gpus.wayOut(kernel),
      dropRequest: () => gpus.dropRequest(kernel),
      parked: () => {
        this.#freed.expect(resident(), own());
        gpus.parked(kernel);
        shared.note(kernel, { usedAt: performance.now() });
        leaveHome();
        this.#changes++;
      },
      restored: (ids) => {
        this.#failedCheckpoints.clear();
        this.#changes++;
        this.#unused.delete(kernel);
        gpus.restored(kernel, ids);
      },
      checkpointFailed: () => this.#checkpointFailed(kernel),
      vacate: () => {
        if (this.#unused.has(kernel)) vacated();
      },
      vacateNow: async () => {
        const used = await this.#access?.usedBy(own()).catch(() => undefined);
        if (used?.[0]?.length !== 0) return;
        vacated();
        this.#changes++;
      },
      unbind,
      watch: (pid, now) => this.#watch(kernel, pid, now),
      idleMs: () => {
        const since = this.#idleSince.get(kernel);
        return since === undefined ? 0 : performance.now() - since;
      },
      memory: () => (gpus.holders().includes(kernel) ? this.#memory.get(kernel) : undefined),
      forget: (ended) => {
        unbind(ended);
        this.#forget(kernel);
      },
    };
  }

  /** Returns the GPUs' memory for a heartbeat, and starts a reading when one is due. */
  report(host: HostMemory | undefined): { gpuReport?: GpuReport } {
    if (this.#access?.read === undefined) return {};
    const isShared = this.gpus.leases.some(({ claim }) => claim !== undefined);
    if (performance.now() - this.#readAt >= (isShared ? READ_MS : this.#limits.gpuLookMs))
      inBackground(this.#log, 'the memory of the GPUs was not read', this.read());
    if (host !== undefined && this.#limits.parkedMb < 0) {
      const parked = this.gpus.view([]).processes.filter(({ state }) => state === 'parked');
      const freeMb = Math.max(0, spareMb(host));
      // A process that is being parked fills host memory before it counts as parked.
      if (this.#accesses.size === 0)
        this.#parkableMb = Math.floor(parked.reduce((sum, each) => sum + each.keptMb, freeMb));
    }
    const gpus = this.#shared.memoryUse();
    const isStale = !this.#meter.isCurrent;
    return gpus.length === 0 ? {} : { gpuReport: { gpus, isStale, parkableMb: this.#parkableMb } };
  }

  /** Resolves after a reading that began after this call. One reading runs at a time. */
  read(): Promise<void> {
    this.#nextReading ??= Promise.allSettled([this.#reading]).then(() => {
      this.#nextReading = undefined;
      this.#readAt = Number.POSITIVE_INFINITY;
      this.#reading = this.#read().finally(() => {
        this.#readAt = performance.now();
      });
      return this.#reading;
    });
    return this.#nextReading;
  }

  async #read(): Promise<void> {
    const { gpus } = this;
    const users = this.users();
    const changes = this.#changes;
    await this.#meter.read(users);
    if (!this.#meter.isCurrent) return;
    gpus.measured(this.#meter.gpus(), this.#shared.isInUse ? this.#parkableMb : undefined);
    for (const { id: kernel, pid } of users) {
      const heldMb = this.#pids.get(kernel) === pid ? this.#meter.observe(kernel) : 0;
      if (heldMb === 0) continue;
      const leased = this.#shared.leaseOf(kernel)?.devices ?? [];
      if (leased.some((gpu) => this.#meter.heldMb(kernel, gpu) > 0))
        gpus.bind(kernel, leased, true);
      const kept = gpus.keptBy(kernel);
      if (kept === undefined || kept.state === 'parked') continue;
      // While a process is parked or restored, the driver shows only a part of its memory.
      const isMoving =
        changes !== this.#changes || [...this.#accesses].some((each) => each.kernel === kernel);
      if (isMoving && heldMb < kept.keptMb) continue;
      const usedMb = Math.max(0, heldMb - kept.cards.length * this.#limits.gpuContextMb);
      this.#measuredMb.set(kernel, usedMb);
      if (heldMb > kept.keptMb) gpus.describe(kernel, { usedMb });
    }
    this.#shared.follow();
  }

  /** Whether GPU use is being polled, or a replica has yet to pick up a lease violation. */
  get isBusy(): boolean {
    return this.#isPolling || this.#claims.size > 0;
  }

  get #parks(): boolean {
    return this.#limits.parking === 1 && performance.now() >= this.#parkingOffUntil;
  }

  #checkpointFailed(kernel: string): void {
    const { parkingFailures, parkingOffMs } = this.#limits;
    if (this.#failedCheckpoints.add(kernel).size < parkingFailures) return;
    this.#log.error(
      { kernels: [...this.#failedCheckpoints], parkingOffMs },
      'parking is switched off on this host after repeated failures; run `nbos doctor --gpu`',
    );
    this.#failedCheckpoints.clear();
    this.#parkingOffUntil = performance.now() + parkingOffMs;
  }

  /** Maps device ids to CUDA's numbers, which count only accessible GPUs, in bus order. */
  #shown(ids: readonly number[]): ShownDevices {
    const { enforced = 'none', numbers = [] } = this.#access ?? {};
    if (enforced !== 'none')
      return { devices: ids.map((id) => ids.filter((other) => other < id).length) };
    const devices = ids.map((id) => numbers[id] ?? id);
    if (!this.#moves || ids.length === 0) return { devices };
    return { devices, spare: numbers.filter((each) => !devices.includes(each)) };
  }

  /**
   * Builds the [old, new] UUID pairs that move a process between GPUs. The driver requires a
   * permutation of all visible GPUs, so unused GPUs are paired too.
   */
  #pairs(from: readonly number[], to: readonly number[]): string[][] {
    if (!this.#moves || to.every((id, at) => from[at] === id)) return [];
    const uuids = this.#access?.uuids ?? [];
    const ordered = (first: readonly number[]): string[] => [
      ...first.map((id) => uuids[id]!),
      ...uuids.filter((_, id) => !first.includes(id)),
    ];
    const targets = ordered(to);
    return ordered(from).map((uuid, at) => [uuid, targets[at]!]);
  }

  #leases(kernel: string, id: number): boolean {
    return this.gpus.cellsOn(id).some((each) => each.kernel === kernel);
  }

  async #withAccess<Result>(
    kernel: string,
    pid: number,
    ids: readonly number[],
    work: () => Promise<Result>,
  ): Promise<Result> {
    const access = { kernel, ids };
    this.#accesses.add(access);
    try {
      await this.#open(kernel, pid, ids);
      return await work();
    } finally {
      this.#accesses.delete(access);
      this.#close(kernel, ids);
    }
  }

  /** Processes of kernels on this host. */
  users(): GpuUser[] {
    return Array.from(this.#pids, ([id, pid]) => ({ id, pid }));
  }

  async #open(kernel: string, pid: number, ids: readonly number[]): Promise<void> {
    try {
      await this.#seen(kernel, pid);
    } catch (error) {
      // Denying the GPUs to the new process failed. Forget its pid, so that the next call retries.
      this.#pids.delete(kernel);
      throw error;
    }
    if (ids.length === 0) return;
    const holders = this.gpus.holders();
    const isAlone = (id: number): boolean => holders[id] === kernel;
    const { state = 'parked', keptMb = 0 } = this.gpus.keptBy(kernel) ?? {};
    const needed = new Set([...ids, ...this.gpus.occupiedBy(kernel)]);
    await this.#freed.wait([...needed], isAlone, state === 'parked' ? 0 : keptMb);
    await this.#access?.lease({ id: kernel, pid }, ids);
  }

  /** Denies all devices to a process when it is first seen, before any user code runs in it. */
  async #seen(kernel: string, pid: number): Promise<void> {
    if (this.#pids.get(kernel) !== pid) {
      this.#pids.set(kernel, pid);
      this.#denied.set(kernel, this.#access?.started({ id: kernel, pid }));
    }
    await this.#denied.get(kernel);
  }

  #close(kernel: string, opened: readonly number[]): void {
    const accessed = [...this.#accesses].flatMap((each) =>
      each.kernel === kernel ? each.ids : [],
    );
    accessed.push(...(this.#homes.get(kernel) ?? []));
    const ids = opened.filter((id) => !accessed.includes(id) && !this.#leases(kernel, id));
    this.#deny(kernel, ids);
  }

  #deny(kernel: string, ids: readonly number[]): void {
    const pid = this.#pids.get(kernel);
    if (pid === undefined || ids.length === 0) return;
    const ended = this.#access?.end({ id: kernel, pid }, ids);
    if (ended !== undefined) inBackground(this.#log, 'devices stay open', ended, { kernel });
  }

  #forget(kernel: string): void {
    this.gpus.forget(kernel);
    this.#meter.forget(kernel);
    this.#shared.forget(kernel);
    this.#denied.delete(kernel);
    this.#memory.delete(kernel);
  }

  /**
   * Called on every replica's tick. Starts a poll of GPU use if one is due, and returns any pending
   * demand that the kernel release GPUs.
   */
  #watch(kernel: string, pid: number, now: number): DeviceClaim | undefined {
    if (this.#access !== undefined) this.#attend(kernel, pid, now);
    const claim = this.#claims.get(kernel);
    this.#claims.delete(kernel);
    return claim;
  }

  #attend(kernel: string, pid: number, now: number): void {
    if (pid === 0) this.#pids.delete(kernel);
    else if (this.#pids.get(kernel) !== pid)
      inBackground(
        this.#log,
        'devices were not taken from a new process',
        this.#seen(kernel, pid),
        { kernel },
      );
    if (this.#isPolling || now < this.#nextPollAt) return;
    this.#isPolling = true;
    this.poll()
      .then(
        () => {
          this.#failed = '';
        },
        (error: unknown) => this.#pollFailed(String(error)),
      )
      .finally(() => {
        this.#isPolling = false;
        this.#nextPollAt = now + this.#limits.gpuLookMs;
      });
  }

  /** Logs a repeated failure only once. */
  #pollFailed(reason: string): void {
    if (reason !== this.#failed)
      this.#log.warn({ reason }, 'what uses the GPUs cannot be seen at the moment');
    this.#failed = reason;
  }

  /** Polls GPU use, binds kernels to the GPUs they use, and flags use without a lease. */
  async poll(): Promise<void> {
    const users = this.users();
    if (users.length === 0) return;
    if (this.gpus.holders().some((kernel) => kernel !== undefined)) await this.#pollUtilization();
    const changes = this.#changes;
    const released: { kernel: string; ids: readonly number[] }[] = [];
    this.#released = released;
    const used = await this.#access?.usedBy(users).finally(() => {
      this.#released = undefined;
    });
    if (changes !== this.#changes) return;
    for (const [index, { id, pid }] of users.entries()) {
      // Skip replaced processes, and suspended cells: their paused workers still have inherited GPU
      // device files open, which would look like use without a lease.
      if (this.#pids.get(id) !== pid || this.gpus.isSuspended(id)) continue;
      const stale = released.flatMap(({ kernel, ids }) => (kernel === id ? ids : []));
      const ids = (used?.[index] ?? []).filter((each) => !stale.includes(each));
      if (ids.length > 0) this.#judge(id, ids);
      if (ids.length + stale.length > 0) this.#unused.delete(id);
      else this.#unused.add(id);
    }
    for (const { id } of users)
      if (this.gpus.keptBy(id)?.state === 'resident' && !this.#measuredMb.has(id))
        await this.#measure(id);
    const suspects = this.#shared.isInUse ? users.filter(({ id }) => this.#shared.mayWork(id)) : [];
    // Some GPUs do not report the utilization of each process.
    const working =
      suspects.length > 0 && (await this.#access?.working?.(suspects).catch(() => []));
    this.#shared.foundWorking((working || []).map(({ id }) => id));
  }

  async #measure(kernel: string): Promise<number> {
    const [pid, changes] = [this.#pids.get(kernel), this.#changes];
    if (pid === undefined) return 0;
    const heldMb = (await this.#access?.heldMb?.({ id: kernel, pid }).catch(() => 0)) ?? 0;
    const contexts = this.gpus.keptBy(kernel)?.cards.length ?? 1;
    const mb = Math.max(0, heldMb - contexts * this.#limits.gpuContextMb);
    // Do not cache the result if the process was replaced during the query, or may have been
    // parked: the driver reports 0 MB for a parked process.
    const isStale = this.#pids.get(kernel) !== pid || (heldMb === 0 && changes !== this.#changes);
    if (!isStale) this.#measuredMb.set(kernel, mb);
    return mb;
  }

  /** Records idle time and memory use for the kernels that hold GPUs. */
  async #pollUtilization(): Promise<void> {
    const [busy = [], used = []] = await Promise.all([
      this.#access?.busy?.(),
      this.#access?.usedMb?.(),
    ]);
    const holders = this.gpus.holders();
    for (const kernel of new Set(holders)) {
      if (kernel === undefined) continue;
      const sum = (mb: readonly (number | undefined)[]): number =>
        holders.reduce(
          (all, each, id) => (each === kernel ? all + (mb[id] ?? Number.NaN) : all),
          0,
        );
      const memory = { usedMb: sum(used), totalMb: sum(this.#access?.memoryMb ?? []) };
      if (memory.usedMb + memory.totalMb > 0) this.#memory.set(kernel, memory);
      const isIdle = holders.every((each, id) => each !== kernel || busy[id] === 0);
      if (!isIdle) this.#idleSince.delete(kernel);
      else if (!this.#idleSince.has(kernel)) this.#idleSince.set(kernel, performance.now());
    }
  }

  #judge(kernel: string, used: readonly number[]): void {
    const { never, taken } = this.gpus.seen(kernel, used);
    const [ids, why] =
      never.length > 0 ? [never, 'was never given'] : [taken, 'does not have any more'];
    if (ids.length === 0) return;
    this.#log.warn({ kernel, devices: ids }, 'a kernel uses GPUs that it has no lease for');
    const hint = never.length > 0 ? ' (did a program set CUDA_VISIBLE_DEVICES, or ignore it?)' : '';
    const exit = `it used GPU ${ids.join(', ')}, which it ${why}${hint}`;
    this.#claims.set(kernel, { letsGo: never.length === 0, exit });
  }
}
