import {
  computeEvictionCosts,
  EVICTION_COST,
  type EvictionMethod,
} from '../../../../core/allocation/eviction-methods.ts';
import type { GpuProcess } from '../../../../core/state/gpu.ts';
import type {
  GpuLeaseRecord,
  GpuLeaseResult,
  GpuLedgerSettings,
  GpuProcessRecord,
  GpuRequirements,
} from './lease-and-usage-records.ts';

/** The parts of `HostGpuLedger` that are needed to choose a cell's GPUs. */
export interface GpuChooserLedgerView {
  readonly count: number;
  readonly leases: readonly GpuLeaseRecord[];
  readonly processes: ReadonlyMap<string, GpuProcessRecord>;
  isDead(id: number): boolean;
  isUnwelcome(id: number): boolean;
  leasing(id: number): string[];
  residentsOn(id: number): string[];
  awaitedBy(id: number): readonly unknown[];
  isLeasing(kernel: string): boolean;
  leasedTo(kernel: string): readonly number[];
  wayOf(proc: GpuProcess): EvictionMethod | undefined;
}

/**
 * Decides which GPUs a cell gets. On a site that shares GPUs, these are the ones that the scheduler
 * has assigned. Elsewhere the host prefers those of the cell's own process, then empty ones, then
 * those whose process has been idle longest.
 */
export class GpuChooser {
  readonly #host: GpuChooserLedgerView;
  readonly #memory: GpuLedgerSettings;

  constructor(host: GpuChooserLedgerView, memory: GpuLedgerSettings) {
    this.#host = host;
    this.#memory = memory;
  }

  choose(kernel: string, allocated: readonly number[], asked: GpuRequirements): GpuLeaseResult {
    if (allocated.length === 0) return [];
    const isAssigned = asked.claim !== undefined || (asked.isAssigned && !asked.shared);
    return isAssigned
      ? this.#assigned(kernel, allocated, asked)
      : this.#cheapest(kernel, allocated, asked);
  }

  /** The assigned GPUs, unless moving the process there would lose state. */
  #assigned(
    kernel: string,
    allocated: readonly number[],
    { claim }: GpuRequirements,
  ): GpuLeaseResult {
    const host = this.#host;
    const gpus = claim === undefined ? allocated : [this.#swapped(allocated[0]!)];
    if (gpus.some((id) => host.isDead(id))) return 'busy';
    const proc = host.processes.get(kernel);
    if (proc === undefined) return gpus;
    const own = proc.cards.slice(0, proc.visible).slice(0, gpus.length);
    const hasAsMany = proc.cards.length === gpus.length;
    if (gpus.every((id) => own.includes(id)) && (hasAsMany || claim === undefined)) return own;
    if (hasAsMany && this.#memory.moves && proc.state === 'parked') return gpus;
    const isUseless = own.length < gpus.length || own.some((id) => host.isDead(id));
    return proc.canRestart || isUseless ? 'restart-process' : own;
  }

  /** If a whole-GPU lease has taken this GPU instead of its assigned one, returns the GPU it left. */
  #swapped(gpu: number): number {
    const holder = this.#host.leases.find(
      ({ shared, devices }) => !shared && devices.includes(gpu),
    );
    return holder?.allocated.find((id) => !holder.devices.includes(id)) ?? gpu;
  }

  #cheapest(kernel: string, allocated: readonly number[], asked: GpuRequirements): GpuLeaseResult {
    const sharing = asked.shared ? this.#sharedAs(kernel, allocated) : [];
    const allowed = sharing.length > 0 ? sharing : this.#freeFor(kernel, allocated, asked);
    if (allowed.length < allocated.length) return 'busy';
    const others = allowed.slice(0, allocated.length).sort((a, b) => a - b);
    const proc = this.#host.processes.get(kernel);
    if (proc === undefined) return others;
    // CUDA numbers the visible GPUs from 0, so a cell with n GPUs must get the process's first n.
    const own = proc.cards.slice(0, proc.visible).slice(0, allocated.length);
    const needed = proc.state === 'parked' ? proc.cards : own;
    const fits = own.length === allocated.length;
    const canMove =
      this.#memory.moves && proc.state === 'parked' && fits && needed.length === own.length;
    // Avoid GPUs on which another kernel has memory while it runs a cell: freeing them would move
    // that memory to the host in mid-cell. Rather move or restart the requesting kernel's process.
    const isInUse = (id: number): boolean => this.#interrupts(id, kernel, allocated, asked);
    if (fits && needed.every((id) => allowed.includes(id))) {
      if (proc.state !== 'parked' || !needed.some(isInUse)) return own;
      if (canMove) return others;
      return proc.canRestart ? 'restart-process' : own;
    }
    // Whether a GPU that the scheduler assigned is probably busy only briefly: the other kernel's
    // cell has ended and this agent has not heard yet, or that kernel runs a cell without a GPU.
    const isLate = (id: number): boolean =>
      allocated.includes(id) &&
      [...this.#host.leasing(id), ...this.#host.residentsOn(id)].some(
        (other) => other !== kernel && this.#host.isLeasing(other),
      );
    if (fits && own.every((id) => allowed.includes(id) || isLate(id)))
      if (!asked.shared && own.some(isLate)) return 'busy';
    if (canMove) return others;
    // Waiting is no use if the process has too few GPUs, or one of them is dead.
    const canWait = fits && !own.some((id) => this.#host.isDead(id));
    return canWait && !proc.canRestart ? 'busy' : 'restart-process';
  }

  /**
   * Maps the scheduler's GPU ids to the physical GPUs that other kernels' fractional leases got for
   * the same ids, so that cells meant to share a GPU do share one.
   */
  #sharedAs(kernel: string, allocated: readonly number[]): number[] {
    const leases = this.#host.leases.filter((each) => each.shared);
    return allocated.flatMap((id) => {
      const other = leases.find((each) => each.kernel !== kernel && each.allocated.includes(id));
      return other?.devices[other.allocated.indexOf(id)] ?? [];
    });
  }

  /** The GPUs that a cell of this kernel could lease, the least disruptive choice first. */
  #freeFor(kernel: string, allocated: readonly number[], asked: GpuRequirements): number[] {
    const { effort, turn } = computeEvictionCosts(
      this.#host.count,
      this.#host.processes.values(),
      (proc, id) => {
        if (!this.#inTheWay(id, kernel, asked).includes(proc.kernel)) return 'stays';
        // While a cell runs, its process can at most be parked, and only if the cell has no GPUs.
        const onlyParks = !proc.canRestart && this.#host.leasedTo(proc.kernel).length === 0;
        return this.#host.isLeasing(proc.kernel) && !onlyParks ? undefined : this.#host.wayOf(proc);
      },
    );
    const free: { id: number; cost: number[] }[] = [];
    for (let id = 0; id < this.#host.count; id++) {
      if (this.#host.isDead(id) || this.#host.leasing(id).some((each) => each !== kernel)) continue;
      if (effort[id] === EVICTION_COST.impossible) continue;
      const cost = [
        this.#host.leasing(id).length > 0 ? 0 : 1,
        this.#host.isUnwelcome(id) ? 1 : 0,
        this.#host.awaitedBy(id).length > 0 && !allocated.includes(id) ? 1 : 0,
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
  #interrupts(
    id: number,
    kernel: string,
    allocated: readonly number[],
    asked: GpuRequirements,
  ): boolean {
    const others = allocated.includes(id) ? [] : this.#inTheWay(id, kernel, asked);
    return others.some((other) => this.#host.isLeasing(other));
  }

  /**
   * The other kernels that must free this GPU, because they keep memory on it without a lease.
   * Empty if the cell asks for a fraction of the GPU that fits beside their memory.
   */
  #inTheWay(id: number, kernel: string, asked: GpuRequirements): string[] {
    if (asked.shared && this.hasRoom(id, kernel, asked)) return [];
    const leasing = this.#host.leasing(id);
    return this.#host
      .residentsOn(id)
      .filter((other) => other !== kernel && !leasing.includes(other));
  }

  /**
   * Whether the GPU has enough memory for a fractional lease, beside the memory that other
   * processes use or were promised. Always true for a whole GPU.
   */
  hasRoom(id: number, kernel: string, { shared, vramMb }: GpuRequirements): boolean {
    const memoryMb = this.#memory.memoryMb[id] ?? 0;
    if (memoryMb === 0 || !shared) return true;
    const promised = new Map([[kernel, vramMb]]);
    for (const each of this.#host.leases)
      if (each.kernel !== kernel && each.devices.includes(id))
        promised.set(each.kernel, each.vramMb);
    const kernels = new Set([...promised.keys(), ...this.#host.residentsOn(id)]);
    // A cell that is alone gets what is left: waiting would not free a foreign program's memory.
    let needed = kernels.size > 1 ? (this.#memory.foreignMb?.(id) ?? 0) : 0;
    for (const each of kernels) {
      const { keptMb = 0, cards = [id] } = this.#host.processes.get(each) ?? {};
      needed += Math.max(this.#memory.contextMb + (promised.get(each) ?? 0), keptMb / cards.length);
    }
    return needed <= memoryMb;
  }
}

function compare(a: readonly number[], b: readonly number[]): number {
  const at = a.findIndex((each, index) => each !== b[index]);
  return at === -1 ? 0 : a[at]! - b[at]!;
}
