import {
  type EvictionMethod,
  evictionMethod,
  parkedProcessesToEnd,
} from '../../../../core/allocation/eviction-methods.ts';
import {
  type HandoverHostView,
  type HandoverPlan,
  planHandover,
} from '../../../../core/allocation/handover.ts';
import { cudaContextMbOf, memoryBookingOf } from '../../../../core/gpus/memory-booking.ts';
import {
  type GpuProcess,
  hasCudaStarted,
  isOnGpu,
  isShareable,
  type MemoryClaim,
} from '../../../../core/state/gpu.ts';
import type { IdleGpuState } from '../../../../core/state/idle-gpu-state.ts';
import { GpuChooser } from './gpu-choice.ts';
import type {
  GpuLeaseRecord,
  GpuLeaseResult,
  GpuLedgerSettings,
  GpuProcessRecord,
  GpuProcessUpdate,
  GpuRequirements,
  KernelGpuUsage,
} from './lease-and-usage-records.ts';
import { GpuReleaseRequests } from './release-requests.ts';

/** GPU memory stays reserved for a cell for this long after the cell last asked for its lease. */
const KEPT_ROOM_MS = 5_000;

const WHOLE: GpuRequirements = { shared: false, vramMb: 0 };
const UNKNOWN: GpuLedgerSettings = { memoryMb: [], contextMb: 0 };
const UNBOUND: GpuProcess = {
  state: 'unbound',
  cards: [],
  isBusy: false,
  claim: undefined,
  keptMb: 0,
  canPark: false,
  canRestart: true,
  turn: 0,
};

/**
 * The agent's record of a host's GPUs: which cells lease them and which idle processes keep memory
 * on them. It outlives a gateway, and never leases an occupied GPU, whatever the scheduler says.
 */
export class HostGpuLedger {
  readonly count: number;
  readonly requests = new GpuReleaseRequests();
  readonly #choice: GpuChooser;
  readonly #memory: GpuLedgerSettings;
  readonly #leases = new Map<string, GpuLeaseRecord>();
  /** By kernel id: the GPU lease that its cell gave up when suspended, and needs back to resume. */
  readonly #suspended = new Map<string, GpuLeaseRecord>();
  /** By kernel id: the memory that its cell waits for in an allocation, with what it holds. */
  readonly #awaited = new Map<string, number>();
  /** By kernel id, oldest first: the GPU memory reserved for a cell that has no lease yet. */
  readonly #kept = new Map<string, { gpu: number; needMb: number; until: number }>();
  readonly #processes = new Map<string, GpuProcessRecord>();
  /** by kernel: all devices ever leased to its process, and those of the latest lease */
  readonly #had = new Map<string, { all: Set<number>; latest: readonly number[] }>();
  #leaseCount = 0;
  #measured: HandoverHostView<KernelGpuUsage>['gpus'] = [];
  #parkedMb: number | undefined;
  #dead: readonly number[] = [];
  #unwelcome: readonly number[] = [];

  constructor(count: number, memory: GpuLedgerSettings = UNKNOWN) {
    this.count = count;
    this.#memory = memory;
    this.#choice = new GpuChooser(this, memory);
    this.#parkedMb = memory.parkedMb;
  }

  /** Sets what the driver shows of the GPUs, and optionally a new budget for parked processes. */
  measured(gpus: HandoverHostView<KernelGpuUsage>['gpus'], parkedMb = this.#parkedMb): void {
    this.#measured = gpus;
    if (this.#parkedMb !== undefined) this.#parkedMb = parkedMb;
  }

  /** The processes that have started CUDA, by kernel. */
  get processes(): ReadonlyMap<string, GpuProcessRecord> {
    return this.#processes;
  }

  /** The current leases, oldest first. */
  get leases(): readonly GpuLeaseRecord[] {
    return [...this.#leases.values()].filter(({ devices }) => devices.length > 0);
  }

  /**
   * Sets the unhealthy GPUs. `dead` GPUs are no longer leased. `unwelcome` GPUs have a lesser
   * problem, and are still leased as a last resort, because the scheduler keeps assigning cells to
   * them until the gateway has excluded them.
   */
  avoid(dead: readonly number[], unwelcome: readonly number[]): void {
    this.#dead = dead;
    this.#unwelcome = unwelcome;
  }

  isUnwelcome(id: number): boolean {
    return this.#unwelcome.includes(id);
  }

  isDead(id: number): boolean {
    return this.#dead.includes(id);
  }

  /** Cells that have a lease of this device. */
  cellsOn(id: number): { kernel: string; cell: number }[] {
    const leases = [...this.#leases.values()].filter(({ devices }) => devices.includes(id));
    return leases.map(({ kernel, cell }) => ({ kernel, cell }));
  }

  /**
   * Leases as many devices to a cell of `kernel` as are `allocated`, all or none.
   *
   * Returns `restart-process` if the kernel's process is bound to other devices: the caller must
   * restart it from its saved state and call `unbind` first. Returns `busy` if the devices are
   * taken, or other processes have yet to free them (see `wayOut`). If the process is parked, the
   * caller must restore it and call `restored` before the cell runs.
   */
  take(
    kernel: string,
    cell: number,
    allocated: readonly number[],
    wish: GpuRequirements = WHOLE,
  ): GpuLeaseResult {
    if (allocated.some((id) => !Number.isInteger(id) || id < 0 || id >= this.count))
      return 'unknown-device';
    this.requests.withdraw(kernel);
    const asked = wish.claim && !isShareable(this.#measured[allocated[0]!]) ? WHOLE : wish;
    const devices = this.#choice.choose(kernel, allocated, asked);
    if (devices === 'restart-process') this.requests.note(kernel, { process: 'rebuilt' });
    if (typeof devices === 'string') return devices;
    const proc = this.#processes.get(kernel);
    // Restoring a parked process needs as many GPUs as it had, even if this cell asks for fewer.
    const needed =
      proc?.state === 'parked' && devices.length > 0 ? this.#target(proc, devices) : devices;
    if (!this.#clear(kernel, needed, asked)) return 'busy';
    this.#leases.set(keyOf(kernel, cell), {
      kernel,
      cell,
      allocated,
      devices,
      ...asked,
      at: performance.now(),
    });
    this.#remember(kernel, devices);
    if (proc !== undefined && devices.length > 0) proc.turn = ++this.#leaseCount;
    return devices;
  }

  #target({ cards }: GpuProcess, devices: readonly number[]): readonly number[] {
    return devices[0] === cards[0] && cards.length > devices.length ? cards : devices;
  }

  #displaced(proc: GpuProcess, own = proc): GpuProcessRecord[] | undefined {
    const parked = [...this.#processes.values()].filter(
      (each) =>
        each !== own && (each.state === 'parked' || this.requests.wayOut(each.kernel) === 'park'),
    );
    const mayEnd = ({ kernel, state }: GpuProcessRecord) =>
      state === 'parked' && !this.isLeasing(kernel) && !this.isSuspended(kernel);
    return parkedProcessesToEnd(proc, parked, this.#parkedMb ?? -1, mayEnd);
  }

  wayOf(proc: GpuProcess): EvictionMethod | undefined {
    return evictionMethod(proc, this.#displaced(proc) !== undefined);
  }

  /** Whether the GPUs are ready for the cell. If not, asks the processes in its way to leave. */
  #clear(kernel: string, gpus: readonly number[], asked: GpuRequirements): boolean {
    const excludes = (other: GpuLeaseRecord): boolean =>
      other.kernel !== kernel &&
      !(other.shared && asked.shared) &&
      other.devices.some((id) => gpus.includes(id));
    if (this.#workingLeases().some(excludes)) return false;
    const isFraction = asked.shared && asked.claim === undefined;
    const fits = isFraction && gpus.every((id) => this.#choice.hasRoom(id, kernel, asked));
    if (fits || gpus.length === 0) return true;
    const claim = gpus.length > 1 ? undefined : asked.claim;
    const { steps, blockers, isShort } = this.plan(kernel, gpus, claim);
    // As in the scheduler, a new cell does not start with too little beside a cell that waits for
    // memory. That cell cannot give way, and may have begun to wait after the scheduler's decision.
    const waitsHere = (other: string): boolean =>
      other !== kernel && this.leasedTo(other).includes(gpus[0]!);
    if (isShort && !this.isSuspended(kernel) && this.#awaited.keys().some(waitsHere)) {
      this.#kept.delete(kernel);
      return false;
    }
    if (blockers.length === 0 || isFraction) this.requests.perform(kernel, steps);
    if (claim !== undefined && blockers.length === 0 && steps.length > 0)
      this.keepRoom(kernel, gpus[0]!, claim);
    else this.#kept.delete(kernel);
    return !isFraction && steps.length + blockers.length === 0;
  }

  /**
   * Reserves GPU memory for a cell that cannot have its lease yet. Otherwise later cells would take
   * the memory that neighbours free for this cell, and even more neighbours would have to give way.
   */
  keepRoom(kernel: string, gpu: number, { needMb }: MemoryClaim): void {
    this.#kept.set(kernel, { gpu, needMb, until: performance.now() + KEPT_ROOM_MS });
  }

  /**
   * Cancels the kernel's requests for room and its reservation, because its cell no longer waits.
   */
  withdraw(kernel: string): void {
    this.requests.withdraw(kernel);
    this.#kept.delete(kernel);
  }

  /**
   * Returns a copy of the host's state in which GPU memory counts as used if another kernel's cell
   * reserved it before this kernel's cell did.
   */
  #withKeptRoom(
    host: HandoverHostView<KernelGpuUsage>,
    kernel: string,
  ): HandoverHostView<KernelGpuUsage> {
    let { processes } = host;
    for (const [other, { gpu, needMb, until }] of this.#kept) {
      if (other === kernel) break;
      const proc = processes.find((each) => each.kernel === other) ?? { ...UNBOUND, kernel: other };
      if (performance.now() >= until || needMb === 0) continue;
      const cards = isOnGpu(proc) ? proc.cards : [gpu];
      const booked = { ...proc, cards, isBusy: true, claim: { needMb, spareMb: 0 } };
      processes = [...processes.filter((each) => each !== proc), booked];
    }
    return { ...host, processes };
  }

  /** The leases without those of cells that wait for memory, which give way like idle kernels. */
  #workingLeases(): GpuLeaseRecord[] {
    return this.leases.filter(({ kernel }) => !this.#awaited.has(kernel));
  }

  /** The host as the planner sees it, for a handover of these GPUs. */
  view(gpus: readonly number[]): HandoverHostView<KernelGpuUsage> {
    const leases = this.#workingLeases();
    const kernels = new Set([...this.#processes.keys(), ...leases.map(({ kernel }) => kernel)]);
    const isAffected = (ids: readonly number[]): boolean => ids.some((id) => gpus.includes(id));
    let parkedBudgetMb = this.#parkedMb ?? -1;
    const processes = Array.from(kernels, (kernel): KernelGpuUsage => {
      const lease = leases.findLast((each) => each.kernel === kernel && isAffected(each.devices));
      const claim = lease && this.#bookingOf(lease);
      const proc = this.#processes.get(kernel);
      if (proc === undefined) return { ...UNBOUND, kernel, cards: this.leasedTo(kernel), claim };
      const cards = this.occupiedBy(kernel);
      // A resident process that runs a cell without these GPUs is asked to leave after that cell.
      const isBusy = cards.length === 0 && (this.isLeasing(kernel) || this.isSuspended(kernel));
      if (cards.length === 0) return { ...proc, isBusy };
      if (this.requests.wayOut(kernel) === 'park' && !isAffected(cards))
        parkedBudgetMb -= proc.keptMb;
      return { ...proc, state: 'resident', cards, claim, isBusy: this.#awaited.has(kernel) };
    });
    const parkedMoves = this.#memory.moves === true;
    return { gpus: this.#measured, processes, parkedBudgetMb, parkedMoves };
  }

  /**
   * The view without other kernels that book only a CUDA context. They may never start CUDA, so no
   * allocation of this kernel must fail for them.
   */
  certainView(kernel: string, gpu: number): HandoverHostView<KernelGpuUsage> {
    const host = this.#withKeptRoom(this.view([gpu]), kernel);
    const contextMb = cudaContextMbOf(host.gpus[gpu] ?? {});
    const isCertain = (proc: KernelGpuUsage): boolean =>
      proc.kernel === kernel || hasCudaStarted(proc) || (proc.claim?.needMb ?? 0) > contextMb;
    return { ...host, processes: host.processes.filter(isCertain) };
  }

  #bookingOf({ kernel, claim, at, room, shared, vramMb, devices }: GpuLeaseRecord): MemoryClaim {
    if (claim !== undefined) {
      const now = performance.now();
      const { keptMb = 0, cards = devices } = this.#processes.get(kernel) ?? {};
      const { needMb } = memoryBookingOf(claim, now - at, keptMb / cards.length);
      return { needMb: Math.max(needMb, room && now < room.until ? room.needMb : 0), spareMb: 0 };
    }
    const { contextMb, memoryMb } = this.#memory;
    return { needMb: shared ? vramMb + contextMb : (memoryMb[devices[0]!] ?? 0), spareMb: 0 };
  }

  /** The steps that other kernels must take before this one can use the GPUs. */
  plan(
    kernel: string,
    gpus: readonly number[],
    claim?: MemoryClaim,
    host = this.#withKeptRoom(this.view(gpus), kernel),
  ): HandoverPlan<KernelGpuUsage> {
    const own = host.processes.find((each) => each.kernel === kernel) ?? { ...UNBOUND, kernel };
    const listed =
      claim?.givingWay ?? this.leases.find((each) => each.kernel === kernel)?.claim?.givingWay;
    const plan = planHandover({ ...host, order: listed && listedFirst(listed) }, own, gpus, claim);
    return { ...plan, steps: plan.steps.filter(({ of }) => of !== own) };
  }

  residentsOn(id: number): string[] {
    return [...this.#processes.keys()].filter((kernel) => this.occupiedBy(kernel).includes(id));
  }

  /**
   * The devices on which the kernel's process has memory. A parked process with a lease is about to
   * be restored, so it already occupies all its devices, including those that it has not leased.
   */
  occupiedBy(kernel: string): readonly number[] {
    const proc = this.#processes.get(kernel);
    if (proc?.state !== 'parked') return proc?.cards ?? [];
    const leased = this.leasedTo(kernel);
    return leased.length === 0 ? [] : this.#target(proc, leased);
  }

  /**
   * The devices on which the kernel's processes may have memory that is not reported yet: a cell
   * can start CUDA at any moment, and a restore may be under way.
   */
  possiblyUsedBy(kernel: string): number[] {
    const latest = this.#had.get(kernel)?.latest ?? [];
    const unshared = [...latest, ...(this.#processes.get(kernel)?.cards ?? [])].filter((id) =>
      [...this.leasing(id), ...this.residentsOn(id)].every((each) => each === kernel),
    );
    return [...this.leasedTo(kernel), ...unshared];
  }

  leasedTo(kernel: string): readonly number[] {
    const isOwn = (each: GpuLeaseRecord): boolean =>
      each.kernel === kernel && each.devices.length > 0;
    return [...this.#leases.values()].findLast(isOwn)?.devices ?? [];
  }

  leasing(id: number): string[] {
    return this.cellsOn(id).map(({ kernel }) => kernel);
  }

  isLeasing(kernel: string): boolean {
    return [...this.#leases.values()].some((each) => each.kernel === kernel);
  }

  #remember(kernel: string, devices: readonly number[]): void {
    if (devices.length === 0) return;
    const all = this.#had.get(kernel)?.all ?? new Set();
    for (const id of devices) all.add(id);
    this.#had.set(kernel, { all, latest: devices });
  }

  /** Ends a cell's lease and returns its devices, or an empty list if there was no lease. */
  release(kernel: string, cell: number): readonly number[] {
    const lease = this.#leases.get(keyOf(kernel, cell));
    this.#leases.delete(keyOf(kernel, cell));
    if (this.#suspended.get(kernel)?.cell === cell) this.#suspended.delete(kernel);
    if (lease?.claim) this.used(kernel);
    return lease?.devices ?? [];
  }

  /** Makes the kernel's process the last one to be parked. */
  used(kernel: string): void {
    const proc = this.#processes.get(kernel);
    if (proc !== undefined) proc.turn = ++this.#leaseCount;
  }

  /**
   * The most MB of GPU state, excluding CUDA contexts, that host memory could hold if the kernel's
   * running cell were suspended now. Undefined if parking is disabled.
   */
  roomToSuspendMb(kernel: string, cell: number): number | undefined {
    const { contextMb } = this.#memory;
    const parkedMb = this.#parkedMb;
    if (parkedMb === undefined) return undefined;
    const gpus =
      this.#processes.get(kernel)?.cards ?? this.#leases.get(keyOf(kernel, cell))?.devices;
    let roomMb = parkedMb - (gpus?.length ?? 0) * contextMb;
    // A suspended cell that will resume on these GPUs is about to free its host memory.
    let leavingMb = 0;
    for (const {
      kernel: other,
      state,
      canRestart,
      keptMb,
      cards: theirs,
    } of this.#processes.values()) {
      if (state === 'parked' && (!canRestart || this.isSuspended(other))) roomMb -= keptMb;
      if (this.isSuspended(other) && theirs.some((id) => gpus?.includes(id)))
        leavingMb = Math.max(leavingMb, keptMb);
    }
    return roomMb + leavingMb;
  }

  /**
   * Ends a suspended cell's lease, remembers it for `reclaim` and returns its devices. `usedMb` is
   * given if the process was parked; other parked processes are then asked to restart if host
   * memory is short.
   */
  suspend(kernel: string, cell: number, usedMb: number | undefined): readonly number[] {
    const lease = this.#leases.get(keyOf(kernel, cell));
    if (lease === undefined) return [];
    this.release(kernel, cell);
    this.#suspended.set(kernel, lease);
    if (usedMb === undefined) return lease.devices;
    // Tie the kernel to its GPUs without assuming that its main process uses them: CUDA may have
    // started only in a child. The Python helper reports on the main process after the cell.
    this.bind(kernel, lease.devices, true);
    this.describe(kernel, { usedMb, canPark: true });
    const proc = this.#processes.get(kernel)!;
    for (const other of this.#displaced({ ...proc, canRestart: false }, proc) ?? [])
      this.requests.ask(other.kernel, 'restart', '');
    this.parked(kernel);
    return lease.devices;
  }

  /** Treats a running cell without GPUs as one that was suspended on `devices`. */
  awaitLease(
    kernel: string,
    cell: number,
    devices: readonly number[],
    asked: GpuRequirements,
  ): void {
    this.release(kernel, cell);
    this.#suspended.set(kernel, { kernel, cell, allocated: devices, devices, ...asked, at: 0 });
  }

  /** Gives a suspended cell its lease back. Returns undefined while the devices are occupied. */
  reclaim(kernel: string, cell: number, claim?: MemoryClaim): readonly number[] | undefined {
    const before = this.#suspended.get(kernel);
    if (before?.cell !== cell) return undefined;
    const shares = claim !== undefined && isShareable(this.#measured[before.devices[0]!]);
    const lease = shares ? { ...before, shared: true, claim } : before;
    this.requests.withdraw(kernel);
    const needed = this.#processes.get(kernel)?.cards ?? lease.devices;
    if (!this.#clear(kernel, needed, lease)) return undefined;
    this.#suspended.delete(kernel);
    this.#awaited.delete(kernel);
    this.#leases.set(keyOf(kernel, cell), { ...lease, at: performance.now() });
    return lease.devices;
  }

  /** The kernel's cell begins to wait in an allocation, until its process can have `needMb`. */
  beginWait(kernel: string, needMb: number): void {
    this.#awaited.set(kernel, needMb);
    this.describe(kernel, {});
  }

  /** Returns whether the cell was waiting. With a `claim`, the scheduler has given it its turn. */
  endWait(kernel: string, claim?: MemoryClaim): boolean {
    if (!this.#awaited.delete(kernel)) return false;
    this.requests.dropRequest(kernel);
    for (const [key, lease] of this.#leases)
      if (lease.kernel === kernel && claim !== undefined)
        this.#leases.set(key, { ...lease, claim, at: performance.now() });
    return true;
  }

  awaitedMb(kernel: string): number {
    return this.#awaited.get(kernel) ?? 0;
  }

  isSuspended(kernel: string): boolean {
    return this.#suspended.has(kernel);
  }

  /** Suspended cells that need this device to go on. */
  awaitedBy(id: number): { kernel: string; cell: number }[] {
    const leases = [...this.#suspended.values()].filter(({ devices }) => devices.includes(id));
    return leases.map(({ kernel, cell }) => ({ kernel, cell }));
  }

  /** CUDA has started in the kernel's process with these devices visible. */
  bind(kernel: string, devices: readonly number[], isObserved = false): void {
    if (devices.length === 0) return;
    const known = this.#processes.get(kernel);
    const visible = isObserved ? undefined : devices.length;
    if (known !== undefined) {
      if (known.visible === undefined)
        Object.assign(known, { cards: [...new Set([...devices, ...known.cards])], visible });
      return;
    }
    const facts = { ...UNBOUND, state: 'resident', usedMb: 0 } as const;
    const turn = ++this.#leaseCount;
    this.#processes.set(kernel, { ...facts, kernel, cards: [...devices], turn, visible });
    this.describe(kernel, {});
  }

  /**
   * Updates the GPU memory use of a kernel's process, and whether it can be parked or restarted.
   */
  describe(kernel: string, facts: GpuProcessUpdate): void {
    const proc = this.#processes.get(kernel);
    if (proc === undefined) return;
    const { usedMb = proc.usedMb } = facts;
    // A library that reports more than the driver's figure has grown since that reading.
    if (usedMb > Math.max(proc.usedMb, proc.heldMb ?? 0)) proc.heldMb = undefined;
    Object.assign(proc, facts);
    // PyTorch empties its cache before it waits for memory, so none is left.
    if (this.#awaited.has(kernel)) Object.assign(proc, { cacheMb: 0, canRestart: false });
    proc.keptMb = proc.heldMb ?? proc.usedMb + proc.cards.length * this.#memory.contextMb;
    // The kernel's own code can forge the size of its cache.
    proc.cacheMb &&= proc.cards.length === 1 ? Math.min(proc.cacheMb, proc.keptMb) : 0;
  }

  /** The process has moved its GPU state into host memory. */
  parked(kernel: string): void {
    const proc = this.#processes.get(kernel);
    if (proc !== undefined) proc.state = 'parked';
    this.requests.gaveWay(kernel, 'parkings');
  }

  /**
   * Records that a parked process's GPU state was restored for a cell that has leased `devices`.
   */
  restored(kernel: string, devices: readonly number[]): void {
    const proc = this.#processes.get(kernel);
    if (proc === undefined) return;
    proc.cards = this.#target(proc, devices);
    proc.state = 'resident';
    this.requests.note(kernel, { process: 'restored' });
  }

  /** Marks a kernel's GPUs as free after the child processes that used them have left. */
  vacated(kernel: string): void {
    // Keep the record of a process whose GPU state is in host memory. The driver does not list such
    // a process, but it will need its GPUs again.
    if (this.#processes.get(kernel)?.state === 'parked') return;
    this.#processes.delete(kernel);
    this.requests.dropRequest(kernel);
    // A terminal keeps its lease for days, so its next program is shown the neighbours afresh.
    for (const lease of this.#leases.values())
      if (lease.kernel === kernel && lease.shown) lease.shown.isOutdated = true;
  }

  /** The kernel's process has ended, and its memory is free. Leases stay as they are. */
  unbind(kernel: string): void {
    this.#processes.delete(kernel);
    this.#had.delete(kernel);
    // A running lease outlives the process, so record its GPUs as allowed for the kernel's next
    // one.
    this.#remember(kernel, this.leasedTo(kernel));
    if (this.requests.gaveWay(kernel, 'restarts'))
      this.requests.note(kernel, { process: 'rebuilt' });
  }

  /** Forgets a kernel that has left this host, including its leases. */
  forget(kernel: string): void {
    for (const [key, lease] of this.#leases) if (lease.kernel === kernel) this.#leases.delete(key);
    this.unbind(kernel);
    this.requests.forget(kernel);
    this.#suspended.delete(kernel);
    this.#awaited.delete(kernel);
    this.#kept.delete(kernel);
  }

  /**
   * Records that the kernel's process was seen using these GPUs, so that they count as occupied by
   * it. Returns the GPUs that it must not use: those `never` leased to it, and those `taken` by
   * another kernel since.
   */
  seen(kernel: string, used: readonly number[]): { never: number[]; taken: number[] } {
    const had = this.#had.get(kernel);
    const never = used.filter((id) => had?.all.has(id) !== true);
    const fair = used.filter((id) => !never.includes(id));
    const latest = had?.latest ?? [];
    const isLatest = fair.length > 0 && fair.every((id) => latest.includes(id));
    if (!this.#processes.has(kernel)) this.bind(kernel, isLatest ? latest : fair, true);
    const proc = this.#processes.get(kernel);
    // A child process may still be on a device of an earlier lease.
    if (proc?.state === 'resident')
      proc.cards = [...new Set([...proc.cards.slice(0, proc.visible), ...fair])];
    // The GPUs of a parked kernel count as free for others. So if a background job of that kernel
    // starts to use one, report the GPU as `taken`, which forces the job off it.
    if (proc?.state === 'parked' && this.leasedTo(kernel).length === 0) {
      proc.cards = [...new Set([...proc.cards, ...fair])];
      return { never, taken: fair };
    }
    const holders = this.holders();
    const lost = (id: number): boolean =>
      holders[id] !== undefined && !this.leasing(id).includes(kernel);
    return { never, taken: fair.filter(lost) };
  }

  /**
   * Which GPUs the kernel's process keeps memory on, how much, and whether it can free them.
   * Undefined until CUDA has started in the process.
   */
  keptBy(kernel: string): IdleGpuState | undefined {
    const proc = this.#processes.get(kernel);
    if (proc === undefined) return undefined;
    const { cards, keptMb, canPark, canRestart, cacheMb, keepLevel } = proc;
    const onGpus = this.wayOf(proc) === undefined ? 'stuck' : 'resident';
    const state = proc.state === 'parked' ? 'parked' : onGpus;
    return {
      state,
      cards,
      keptMb,
      canPark,
      canRestart,
      ...(cacheMb && { cacheMb }),
      ...(keepLevel && { keepLevel }),
    };
  }

  /** Which kernel has each device for itself, undefined for a free or shared one. */
  holders(): readonly (string | undefined)[] {
    const whole = [...this.#leases.values()].filter(({ shared }) => !shared);
    return Array.from(
      { length: this.count },
      (_, id) => whole.find(({ devices }) => devices.includes(id))?.kernel,
    );
  }
}

/** A policy's order of giving way. Kernels that came after the policy was asked are last. */
function listedFirst(kernels: readonly string[]): HandoverHostView<KernelGpuUsage>['order'] {
  const rankOf = ({ kernel }: KernelGpuUsage): number =>
    kernels.includes(kernel) ? kernels.indexOf(kernel) : kernels.length;
  return (a, b) => rankOf(a) - rankOf(b) || a.turn - b.turn;
}

function keyOf(kernel: string, cell: number): string {
  return `${kernel}/${cell}`;
}
