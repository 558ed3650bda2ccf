import { displacedBy, EFFORT, survey, type WayOut, wayOut } from '../../../core/gpus/giving-way.ts';
import { type GpuHost, type Handover, planHandover } from '../../../core/gpus/handover.ts';
import type { GpuWork, KeptGpus, ProcessFacts } from '../../../core/gpus/kept.ts';
import { type Claim, type GpuProcess, isShareable } from '../../../core/state/gpu.ts';

/** A cell's lease on GPUs of this host. */
export interface Lease {
  readonly kernel: string;
  readonly cell: number;
  /** the device ids that the scheduler assigned */
  readonly allocated: readonly number[];
  /** the devices actually leased, in the order in which the process sees them */
  readonly devices: readonly number[];
  /** True if the cell has a claim or only a fraction of a GPU, so that others may use it too. */
  readonly shared: boolean;
  /** memory that the cell needs of each device, MB */
  readonly vramMb: number;
  claim?: Claim | undefined;
}

/** A kernel's process, as the planner sees it. */
export interface KernelOnGpus extends GpuProcess {
  readonly kernel: string;
}

interface KernelKeeper extends KernelOnGpus {
  /** MB that the process's tensors and caches take on all its GPUs, excluding CUDA contexts. */
  usedMb: number;
  /**
   * Number of leading GPUs in `cards` that the kernel's main process sees; only its children use
   * the rest. Undefined if the GPUs are known only from outside observation, which cannot tell the
   * main process from its children.
   */
  visible: number | undefined;
}

export type { WayOut };

/** The result of `take`: the leased devices, or the reason why the cell got none. */
export type Taken = readonly number[] | 'restart-process' | 'busy' | 'unknown-device';

/** A cell's requirements for its devices, besides their ids. */
export interface Asked {
  readonly shared: boolean;
  /** GPU memory that the cell needs on each device, in MB. */
  readonly vramMb: number;
  /** Set where the scheduler shares GPUs by their measured memory. It replaces `vramMb`. */
  readonly claim?: Claim | undefined;
}

/** The host's GPU memory sizes, and its settings for parking (moving GPU state to host memory). */
export interface GpuMemory {
  /** Total memory of each GPU in MB. 0 if unknown, which turns off memory checks for that GPU. */
  readonly memoryMb: readonly number[];
  /** MB that programs outside NotebookOS, such as a desktop, hold on a GPU. */
  readonly foreignMb?: (id: number) => number;
  /** size of the CUDA context that a process has on each visible device, used or not, MB */
  readonly contextMb: number;
  /** MB of host memory that may hold the GPU state of parked processes. Absent disables parking. */
  readonly parkedMb?: number;
  /** Whether GPU state that was moved to host memory may be restored on different GPUs. */
  readonly moves?: boolean;
}

const WHOLE: Asked = { shared: false, vramMb: 0 };
const UNKNOWN: GpuMemory = { memoryMb: [], contextMb: 0 };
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
const NO_WORK: GpuWork = { process: 'kept', parkings: 0, restarts: 0 };

/**
 * The agent's record of a host's GPUs: which cells lease them and which idle processes keep memory
 * on them. The scheduler decides how many GPUs a cell gets, and which cells share one. This class
 * decides which GPUs: those of the cell's own process, then empty ones, then those whose process
 * has been idle longest. It outlives a gateway, and never leases an occupied GPU, whatever the
 * scheduler says.
 */
export class HostGpus {
  readonly count: number;
  readonly #memory: GpuMemory;
  readonly #leases = new Map<string, Lease>();
  /** By kernel id: the GPU lease that its cell gave up when suspended, and needs back to resume. */
  readonly #suspended = new Map<string, Lease>();
  readonly #keepers = new Map<string, KernelKeeper>();
  /** by kernel: all devices ever leased to its process, and those of the latest lease */
  readonly #had = new Map<string, { all: Set<number>; latest: readonly number[] }>();
  /** by kernel: a pending request to free its GPUs, and the kernel that made the request */
  readonly #wanted = new Map<string, { way: WayOut; by: string }>();
  /**
   * By kernel id: how many other processes were moved off their GPUs for the kernel's next cell,
   * and whether the kernel's own process was restored or rebuilt.
   */
  readonly #work = new Map<string, GpuWork>();
  #leaseCount = 0;
  #measured: GpuHost<KernelOnGpus>['gpus'] = [];
  #parkedMb: number | undefined;
  #dead: readonly number[] = [];
  #unwelcome: readonly number[] = [];

  constructor(count: number, memory: GpuMemory = UNKNOWN) {
    this.count = count;
    this.#memory = memory;
    this.#parkedMb = memory.parkedMb;
  }

  /** Sets what the driver shows of the GPUs, and optionally a new budget for parked processes. */
  measured(gpus: GpuHost<KernelOnGpus>['gpus'], parkedMb = this.#parkedMb): void {
    this.#measured = gpus;
    if (this.#parkedMb !== undefined) this.#parkedMb = parkedMb;
  }

  /** The current leases, oldest first. */
  get leases(): readonly Lease[] {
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
  take(kernel: string, cell: number, allocated: readonly number[], wish: Asked = WHOLE): Taken {
    if (allocated.some((id) => !Number.isInteger(id) || id < 0 || id >= this.count))
      return 'unknown-device';
    this.withdraw(kernel);
    const asked = wish.claim && !isShareable(this.#measured[allocated[0]!]) ? WHOLE : wish;
    const devices = asked.claim
      ? this.#chooseShared(kernel, allocated[0]!)
      : this.#choose(kernel, allocated, asked);
    if (devices === 'restart-process') this.#note(kernel, { process: 'rebuilt' });
    if (typeof devices === 'string') return devices;
    const keeper = this.#keepers.get(kernel);
    // Restoring a parked process needs as many GPUs as it had, even if this cell asks for fewer.
    const needed =
      keeper?.state === 'parked' && devices.length > 0 ? this.#target(keeper, devices) : devices;
    if (!this.#clear(kernel, needed, asked)) return 'busy';
    this.#leases.set(keyOf(kernel, cell), { kernel, cell, allocated, devices, ...asked });
    this.#remember(kernel, devices);
    if (keeper !== undefined && devices.length > 0) keeper.turn = ++this.#leaseCount;
    return devices;
  }

  #target({ cards }: GpuProcess, devices: readonly number[]): readonly number[] {
    return devices[0] === cards[0] && cards.length > devices.length ? cards : devices;
  }

  /** Chooses a shared cell's GPU: the assigned GPU, unless moving the process would lose state. */
  #chooseShared(kernel: string, assigned: number): Taken {
    // A whole-GPU lease may have swapped its own GPU for `assigned`. If so, use the GPU it left.
    const holder = this.leases.find(({ shared, devices }) => !shared && devices.includes(assigned));
    const gpu = holder?.allocated.find((id) => !holder.devices.includes(id)) ?? assigned;
    if (this.isDead(gpu)) return 'busy';
    const keeper = this.#keepers.get(kernel);
    if (keeper === undefined) return [gpu];
    const own = keeper.cards[0]!;
    const canMove = this.#memory.moves && keeper.state === 'parked';
    if (keeper.cards.length === 1 && (own === gpu || canMove)) return [gpu];
    return keeper.canRestart || this.isDead(own) ? 'restart-process' : [own];
  }

  #choose(kernel: string, allocated: readonly number[], asked: Asked): Taken {
    if (allocated.length === 0) return [];
    const sharing = asked.shared ? this.#sharedAs(kernel, allocated) : [];
    const allowed = sharing.length > 0 ? sharing : this.#freeFor(kernel, allocated, asked);
    if (allowed.length < allocated.length) return 'busy';
    const others = allowed.slice(0, allocated.length).sort((a, b) => a - b);
    const keeper = this.#keepers.get(kernel);
    if (keeper === undefined) return others;
    // CUDA numbers the visible GPUs from 0, so a cell with n GPUs must get the process's first n.
    const own = keeper.cards.slice(0, keeper.visible).slice(0, allocated.length);
    const needed = keeper.state === 'parked' ? keeper.cards : own;
    const fits = own.length === allocated.length;
    const canMove =
      this.#memory.moves && keeper.state === 'parked' && fits && needed.length === own.length;
    // Avoid GPUs on which another kernel has memory while it runs a cell: freeing them would move
    // that memory to the host in mid-cell. Rather move or restart the requesting kernel's process.
    const isInUse = (id: number): boolean => this.#interrupts(id, kernel, allocated, asked);
    if (fits && needed.every((id) => allowed.includes(id))) {
      if (keeper.state !== 'parked' || !needed.some(isInUse)) return own;
      if (canMove) return others;
      return keeper.canRestart ? 'restart-process' : own;
    }
    // Whether a GPU that the scheduler assigned is probably busy only briefly: the other kernel's
    // cell has ended and this agent has not heard yet, or that kernel runs a cell without a GPU.
    const isLate = (id: number): boolean =>
      allocated.includes(id) &&
      [...this.#leasing(id), ...this.residentsOn(id)].some(
        (other) => other !== kernel && this.#isLeasing(other),
      );
    if (fits && own.every((id) => allowed.includes(id) || isLate(id)))
      if (!asked.shared && own.some(isLate)) return 'busy';
    if (canMove) return others;
    // Waiting is no use if the process has too few GPUs, or one of them is dead.
    const canWait = fits && !own.some((id) => this.#dead.includes(id));
    return canWait && !keeper.canRestart ? 'busy' : 'restart-process';
  }

  /**
   * Maps the scheduler's GPU ids to the physical GPUs that other kernels' fractional leases got for
   * the same ids, so that cells meant to share a GPU do share one.
   */
  #sharedAs(kernel: string, allocated: readonly number[]): number[] {
    const leases = [...this.#leases.values()].filter((each) => each.shared);
    return allocated.flatMap((id) => {
      const other = leases.find((each) => each.kernel !== kernel && each.allocated.includes(id));
      return other?.devices[other.allocated.indexOf(id)] ?? [];
    });
  }

  /** The GPUs that a cell of this kernel could lease, the least disruptive choice first. */
  #freeFor(kernel: string, allocated: readonly number[], asked: Asked): number[] {
    const { effort, turn } = survey(this.count, this.#keepers.values(), (keeper, id) => {
      if (!this.#inTheWay(id, kernel, asked).includes(keeper.kernel)) return 'stays';
      // While a cell runs, its process can at most be parked, and only if the cell has no GPUs.
      const onlyParks = !keeper.canRestart && this.leasedTo(keeper.kernel).length === 0;
      return this.#isLeasing(keeper.kernel) && !onlyParks ? undefined : this.#wayOf(keeper);
    });
    const free: { id: number; cost: number[] }[] = [];
    for (let id = 0; id < this.count; id++) {
      if (this.#dead.includes(id) || this.#leasing(id).some((each) => each !== kernel)) continue;
      if (effort[id] === EFFORT.impossible) continue;
      const cost = [
        this.#leasing(id).length > 0 ? 0 : 1,
        this.#unwelcome.includes(id) ? 1 : 0,
        this.awaitedBy(id).length > 0 && !allocated.includes(id) ? 1 : 0,
        this.#interrupts(id, kernel, allocated, asked) ? 1 : 0,
        effort[id]!,
        allocated.includes(id) ? 0 : 1,
        turn[id]!,
      ];
      free.push({ id, cost });
    }
    return free.sort((a, b) => compare(a.cost, b.cost) || a.id - b.id).map(({ id }) => id);
  }

  /** Whether using this GPU would park a process in mid-cell, which the scheduler did not plan. */
  #interrupts(id: number, kernel: string, allocated: readonly number[], asked: Asked): boolean {
    const others = allocated.includes(id) ? [] : this.#inTheWay(id, kernel, asked);
    return others.some((other) => this.#isLeasing(other));
  }

  /**
   * The other kernels that must free this GPU, because they keep memory on it without a lease.
   * Empty if the cell asks for a fraction of the GPU that fits beside their memory.
   */
  #inTheWay(id: number, kernel: string, asked: Asked): string[] {
    if (asked.shared && this.#hasRoom(id, kernel, asked)) return [];
    const leasing = this.#leasing(id);
    return this.residentsOn(id).filter((other) => other !== kernel && !leasing.includes(other));
  }

  /**
   * Whether the GPU has enough memory for a fractional lease, beside the memory that other
   * processes use or were promised. Always true for a whole GPU.
   */
  #hasRoom(id: number, kernel: string, { shared, vramMb }: Asked): boolean {
    const memoryMb = this.#memory.memoryMb[id] ?? 0;
    if (memoryMb === 0 || !shared) return true;
    const promised = new Map([[kernel, vramMb]]);
    for (const each of this.#leases.values())
      if (each.kernel !== kernel && each.devices.includes(id))
        promised.set(each.kernel, each.vramMb);
    const kernels = new Set([...promised.keys(), ...this.residentsOn(id)]);
    // A cell that is alone gets what is left: waiting would not free a foreign program's memory.
    let needed = kernels.size > 1 ? (this.#memory.foreignMb?.(id) ?? 0) : 0;
    for (const each of kernels) {
      const { usedMb = 0, cards = [id] } = this.#keepers.get(each) ?? {};
      needed += this.#memory.contextMb + Math.max(promised.get(each) ?? 0, usedMb / cards.length);
    }
    return needed <= memoryMb;
  }

  #displaced(keeper: GpuProcess, own = keeper): KernelKeeper[] | undefined {
    const parked = [...this.#keepers.values()].filter(
      (each) => each !== own && (each.state === 'parked' || this.wayOut(each.kernel) === 'park'),
    );
    const mayEnd = ({ kernel, state }: KernelKeeper) =>
      state === 'parked' && !this.#isLeasing(kernel) && !this.isSuspended(kernel);
    return displacedBy(keeper, parked, this.#parkedMb ?? -1, mayEnd);
  }

  #wayOf(keeper: GpuProcess): WayOut | undefined {
    return wayOut(keeper, this.#displaced(keeper) !== undefined);
  }

  /** Whether the GPUs are ready for the cell. If not, asks the processes in its way to leave. */
  #clear(kernel: string, gpus: readonly number[], asked: Asked): boolean {
    const excludes = (other: Lease): boolean =>
      other.kernel !== kernel &&
      !(other.shared && asked.shared) &&
      other.devices.some((id) => gpus.includes(id));
    if (this.leases.some(excludes)) return false;
    const isFraction = asked.shared && asked.claim === undefined;
    const fits = isFraction && gpus.every((id) => this.#hasRoom(id, kernel, asked));
    if (fits || gpus.length === 0) return true;
    const { steps, blockers } = this.plan(kernel, gpus, gpus.length > 1 ? undefined : asked.claim);
    if (blockers.length === 0 || isFraction) this.perform(kernel, steps);
    return !isFraction && steps.length + blockers.length === 0;
  }

  /** The host as the planner sees it, for a handover of these GPUs. */
  view(gpus: readonly number[]): GpuHost<KernelOnGpus> {
    const { leases } = this;
    const kernels = new Set([...this.#keepers.keys(), ...leases.map(({ kernel }) => kernel)]);
    const isAffected = (ids: readonly number[]): boolean => ids.some((id) => gpus.includes(id));
    let parkedBudgetMb = this.#parkedMb ?? -1;
    const processes = Array.from(kernels, (kernel): KernelOnGpus => {
      const lease = leases.findLast((each) => each.kernel === kernel && isAffected(each.devices));
      const claim = lease && (lease.claim ?? this.#claimOf(lease));
      const keeper = this.#keepers.get(kernel);
      if (keeper === undefined) return { ...UNBOUND, kernel, cards: this.leasedTo(kernel), claim };
      const cards = this.occupiedBy(kernel);
      // A resident process that runs a cell without these GPUs is asked to leave after that cell.
      const isBusy = cards.length === 0 && (this.#isLeasing(kernel) || this.isSuspended(kernel));
      if (cards.length === 0) return { ...keeper, isBusy };
      if (this.wayOut(kernel) === 'park' && !isAffected(cards)) parkedBudgetMb -= keeper.keptMb;
      return { ...keeper, state: 'resident', cards, claim };
    });
    const parkedMoves = this.#memory.moves === true;
    return { gpus: this.#measured, processes, parkedBudgetMb, parkedMoves };
  }

  /** The memory of a lease that has no claim, but whole GPUs or a fraction. */
  #claimOf({ shared, vramMb, devices }: Lease): Claim {
    const { contextMb, memoryMb } = this.#memory;
    return { needMb: shared ? vramMb + contextMb : (memoryMb[devices[0]!] ?? 0), spareMb: 0 };
  }

  /** The steps that other kernels must take before this one can use the GPUs. */
  plan(kernel: string, gpus: readonly number[], claim?: Claim): Handover<KernelOnGpus> {
    const host = this.view(gpus);
    const own = host.processes.find((each) => each.kernel === kernel) ?? { ...UNBOUND, kernel };
    const { steps, blockers } = planHandover(host, own, gpus, claim);
    return { steps: steps.filter(({ of }) => of !== own), blockers };
  }

  /** Hands steps to the kernels' supervisors, which copy and save as part of parking or ending. */
  perform(by: string, steps: Handover<KernelOnGpus>['steps']): void {
    let awaitsHostMemory = false;
    for (const { kind, of } of steps) {
      if (kind !== 'park' && kind !== 'end') continue;
      // The remaining steps are planned again once the earlier ones are done.
      if ((kind === 'park' && awaitsHostMemory) || this.#wanted.get(of.kernel)?.by === by) return;
      awaitsHostMemory ||= of.state === 'parked';
      this.#wanted.set(of.kernel, { way: kind === 'park' ? 'park' : 'restart', by });
    }
  }

  residentsOn(id: number): string[] {
    return [...this.#keepers.keys()].filter((kernel) => this.occupiedBy(kernel).includes(id));
  }

  /**
   * The devices on which the kernel's process has memory. A parked process with a lease is about to
   * be restored, so it already occupies all its devices, including those that it has not leased.
   */
  occupiedBy(kernel: string): readonly number[] {
    const keeper = this.#keepers.get(kernel);
    if (keeper?.state !== 'parked') return keeper?.cards ?? [];
    const leased = this.leasedTo(kernel);
    return leased.length === 0 ? [] : this.#target(keeper, leased);
  }

  /**
   * The devices on which the kernel's processes may have memory that is not reported yet: a cell
   * can start CUDA at any moment, and a restore may be under way.
   */
  possiblyUsedBy(kernel: string): number[] {
    const latest = this.#had.get(kernel)?.latest ?? [];
    return [...latest, ...(this.#keepers.get(kernel)?.cards ?? [])].filter((id) =>
      [...this.#leasing(id), ...this.residentsOn(id)].every((each) => each === kernel),
    );
  }

  leasedTo(kernel: string): readonly number[] {
    const isOwn = (each: Lease): boolean => each.kernel === kernel && each.devices.length > 0;
    return [...this.#leases.values()].findLast(isOwn)?.devices ?? [];
  }

  #leasing(id: number): string[] {
    return this.cellsOn(id).map(({ kernel }) => kernel);
  }

  #isLeasing(kernel: string): boolean {
    return [...this.#leases.values()].some((each) => each.kernel === kernel);
  }

  #remember(kernel: string, devices: readonly number[]): void {
    if (devices.length === 0) return;
    const all = this.#had.get(kernel)?.all ?? new Set();
    for (const id of devices) all.add(id);
    this.#had.set(kernel, { all, latest: devices });
  }

  #note(kernel: string, work: Partial<GpuWork>): void {
    this.#work.set(kernel, { ...(this.#work.get(kernel) ?? NO_WORK), ...work });
  }

  /**
   * If the kernel was asked to free its GPUs, clears the request, counts the parking or restart for
   * the requesting kernel and returns true.
   */
  #gaveWay(kernel: string, how: 'parkings' | 'restarts'): boolean {
    const by = this.#wanted.get(kernel)?.by;
    if (by !== undefined) this.#note(by, { [how]: (this.#work.get(by)?.[how] ?? 0) + 1 });
    return this.#wanted.delete(kernel);
  }

  /**
   * Returns and resets the tally of process moves and restarts that were needed to give the
   * kernel's cell its GPUs.
   */
  workFor(kernel: string): GpuWork {
    const work = this.#work.get(kernel) ?? NO_WORK;
    this.#work.delete(kernel);
    return work;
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
    const keeper = this.#keepers.get(kernel);
    if (keeper !== undefined) keeper.turn = ++this.#leaseCount;
  }

  /**
   * The most MB of GPU state, excluding CUDA contexts, that host memory could hold if the kernel's
   * running cell were suspended now. Undefined if parking is disabled.
   */
  roomToSuspendMb(kernel: string, cell: number): number | undefined {
    const { contextMb } = this.#memory;
    const parkedMb = this.#parkedMb;
    if (parkedMb === undefined) return undefined;
    const gpus = this.#keepers.get(kernel)?.cards ?? this.#leases.get(keyOf(kernel, cell))?.devices;
    let roomMb = parkedMb - (gpus?.length ?? 0) * contextMb;
    // A suspended cell that will resume on these GPUs is about to free its host memory.
    let leavingMb = 0;
    for (const {
      kernel: other,
      state,
      canRestart,
      keptMb,
      cards: theirs,
    } of this.#keepers.values()) {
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
    const keeper = this.#keepers.get(kernel)!;
    for (const other of this.#displaced({ ...keeper, canRestart: false }, keeper) ?? [])
      this.#wanted.set(other.kernel, { way: 'restart', by: '' });
    keeper.state = 'parked';
    return lease.devices;
  }

  /** Treats a running cell without GPUs as one that was suspended on `devices`. */
  awaitLease(kernel: string, cell: number, devices: readonly number[], asked: Asked): void {
    this.release(kernel, cell);
    this.#suspended.set(kernel, { kernel, cell, allocated: devices, devices, ...asked });
  }

  /** Gives a suspended cell its lease back. Returns undefined while the devices are occupied. */
  reclaim(kernel: string, cell: number, claim?: Claim): readonly number[] | undefined {
    const before = this.#suspended.get(kernel);
    if (before?.cell !== cell) return undefined;
    const shares = claim !== undefined && isShareable(this.#measured[before.devices[0]!]);
    const lease = shares ? { ...before, shared: true, claim } : before;
    this.withdraw(kernel);
    const needed = this.#keepers.get(kernel)?.cards ?? lease.devices;
    if (!this.#clear(kernel, needed, lease)) return undefined;
    this.#suspended.delete(kernel);
    this.#leases.set(keyOf(kernel, cell), lease);
    return lease.devices;
  }

  isSuspended(kernel: string): boolean {
    return this.#suspended.has(kernel);
  }

  /** Suspended cells that need this device to go on. */
  awaitedBy(id: number): { kernel: string; cell: number }[] {
    const leases = [...this.#suspended.values()].filter(({ devices }) => devices.includes(id));
    return leases.map(({ kernel, cell }) => ({ kernel, cell }));
  }

  /** Cancels this kernel's requests that other processes free their GPUs. */
  withdraw(kernel: string): void {
    for (const [other, { by }] of this.#wanted) if (by === kernel) this.#wanted.delete(other);
  }

  /** How the kernel's process has been asked to free its GPUs; undefined if it has not. */
  wayOut(kernel: string): WayOut | undefined {
    return this.#wanted.get(kernel)?.way;
  }

  dropRequest(kernel: string): void {
    this.#wanted.delete(kernel);
  }

  /** The kernels that were asked to free GPUs for this kernel's cell, and how each is to do so. */
  askedBy(kernel: string): { kernel: string; way: WayOut }[] {
    const asked = [...this.#wanted].filter(([, { by }]) => by === kernel);
    return asked.map(([other, { way }]) => ({ kernel: other, way }));
  }

  /** CUDA has started in the kernel's process with these devices visible. */
  bind(kernel: string, devices: readonly number[], isObserved = false): void {
    if (devices.length === 0) return;
    const known = this.#keepers.get(kernel);
    const visible = isObserved ? undefined : devices.length;
    if (known !== undefined) {
      if (known.visible === undefined)
        Object.assign(known, { cards: [...new Set([...devices, ...known.cards])], visible });
      return;
    }
    const facts = { ...UNBOUND, state: 'resident', usedMb: 0 } as const;
    const turn = ++this.#leaseCount;
    this.#keepers.set(kernel, { ...facts, kernel, cards: [...devices], turn, visible });
    this.describe(kernel, {});
  }

  /**
   * Updates the GPU memory use of a kernel's process, and whether it can be parked or restarted.
   */
  describe(kernel: string, facts: Partial<ProcessFacts>): void {
    const keeper = this.#keepers.get(kernel);
    if (keeper === undefined) return;
    Object.assign(keeper, facts);
    keeper.keptMb = keeper.usedMb + keeper.cards.length * this.#memory.contextMb;
  }

  /** The process has moved its GPU state into host memory. */
  parked(kernel: string): void {
    const keeper = this.#keepers.get(kernel);
    if (keeper !== undefined) keeper.state = 'parked';
    this.#gaveWay(kernel, 'parkings');
  }

  /**
   * Records that a parked process's GPU state was restored for a cell that has leased `devices`.
   */
  restored(kernel: string, devices: readonly number[]): void {
    const keeper = this.#keepers.get(kernel);
    if (keeper === undefined) return;
    keeper.cards = this.#target(keeper, devices);
    keeper.state = 'resident';
    this.#note(kernel, { process: 'restored' });
  }

  /** Marks a kernel's GPUs as free after the child processes that used them have left. */
  vacated(kernel: string): void {
    // Keep the record of a process whose GPU state is in host memory. The driver does not list such
    // a process, but it will need its GPUs again.
    if (this.#keepers.get(kernel)?.state === 'parked') return;
    this.#keepers.delete(kernel);
    this.#wanted.delete(kernel);
  }

  /** The kernel's process has ended, and its memory is free. Leases stay as they are. */
  unbind(kernel: string): void {
    this.#keepers.delete(kernel);
    this.#had.delete(kernel);
    // A running lease outlives the process, so record its GPUs as allowed for the kernel's next
    // one.
    this.#remember(kernel, this.leasedTo(kernel));
    if (this.#gaveWay(kernel, 'restarts')) this.#note(kernel, { process: 'rebuilt' });
  }

  /** Forgets a kernel that has left this host, including its leases. */
  forget(kernel: string): void {
    for (const [key, lease] of this.#leases) if (lease.kernel === kernel) this.#leases.delete(key);
    this.unbind(kernel);
    this.withdraw(kernel);
    this.#work.delete(kernel);
    this.#suspended.delete(kernel);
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
    if (!this.#keepers.has(kernel)) this.bind(kernel, isLatest ? latest : fair, true);
    const keeper = this.#keepers.get(kernel);
    // A child process may still be on a device of an earlier lease.
    if (keeper?.state === 'resident')
      keeper.cards = [...new Set([...keeper.cards.slice(0, keeper.visible), ...fair])];
    // The GPUs of a parked kernel count as free for others. So if a background job of that kernel
    // starts to use one, report the GPU as `taken`, which forces the job off it.
    if (keeper?.state === 'parked' && this.leasedTo(kernel).length === 0) {
      keeper.cards = [...new Set([...keeper.cards, ...fair])];
      return { never, taken: fair };
    }
    const holders = this.holders();
    const lost = (id: number): boolean =>
      holders[id] !== undefined && !this.#leasing(id).includes(kernel);
    return { never, taken: fair.filter(lost) };
  }

  /**
   * Which GPUs the kernel's process keeps memory on, how much, and whether it can free them.
   * Undefined until CUDA has started in the process.
   */
  keptBy(kernel: string): KeptGpus | undefined {
    const keeper = this.#keepers.get(kernel);
    if (keeper === undefined) return undefined;
    const { cards, keptMb, canPark, canRestart } = keeper;
    const onGpus = this.#wayOf(keeper) === undefined ? 'stuck' : 'resident';
    const state = keeper.state === 'parked' ? 'parked' : onGpus;
    return { state, cards, keptMb, canPark, canRestart };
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

function compare(a: readonly number[], b: readonly number[]): number {
  const at = a.findIndex((each, index) => each !== b[index]);
  return at === -1 ? 0 : a[at]! - b[at]!;
}

function keyOf(kernel: string, cell: number): string {
  return `${kernel}/${cell}`;
}
