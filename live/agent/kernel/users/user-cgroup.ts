import type { MemoryAvailability } from '../../../protocol/wire/host-ram-reserve.ts';
import type { UserLimits, UserResourceUsage } from '../../../protocol/wire/user-resource-usage.ts';
import type { ProcessTree } from '../process-tree/process-tree.ts';
import { residentMb } from '../process-tree/resident-memory.ts';
import type { CgroupControllers, CgroupCounters } from './cgroup-controllers.ts';
import { adjustOomScoresByUser } from './oom-rank.ts';

const NONE = Number.POSITIVE_INFINITY;
/** A limit that is lowered stays this far above the memory in use, so that it kills nothing. */
const HEADROOM_MB = 64;
/** Processes are ranked again after this time, or a change by this share of the host's memory. */
const RANK_MS = 3_000;
const RANK_SHARE = 0.005;
/** Ranking reads files of each process, and must not hold up the agent. */
const MAX_RANKED = 1_000;

type Kernel = Pick<ProcessTree, 'pid' | 'members'>;

/** The cgroup above one user's kernels, jobs and terminals. */
export class UserCgroup {
  readonly name: string;
  readonly #controllers: CgroupControllers;
  /** The running kernels, each with the MB of GPU memory that it has parked in host memory. */
  readonly #kernels = new Map<Kernel, number>();
  #limits: UserLimits = { memoryMb: 0, cpus: 0 };
  #appliedMb = NONE;
  #parking = 0;
  #ranked = { at: 0, memoryMb: 0 };
  #reported: CgroupCounters & { at: number };

  constructor(name: string, controllers: CgroupControllers) {
    this.name = name;
    this.#controllers = controllers;
    controllers.make(name);
    // An earlier agent may have left the cgroup with its limits.
    controllers.limitMemory(name, NONE);
    controllers.limitCpus(name, NONE);
    this.#reported = { ...controllers.counters(name), at: performance.now() };
  }

  get isInUse(): boolean {
    return this.#kernels.size > 0;
  }

  add(kernel: Kernel): Promise<void> {
    // A kill that ended the user's last kernel was reported with that kernel's exit.
    if (!this.isInUse) this.report();
    this.#kernels.set(kernel, 0);
    return this.#controllers.add(this.name, kernel.pid);
  }

  remove(kernel: Kernel): void {
    this.#kernels.delete(kernel);
  }

  limit(limits: UserLimits): void {
    this.#limits = limits;
    this.#limitMemory();
    this.#controllers.limitCpus(this.name, limits.cpus || NONE);
  }

  /**
   * Runs `park`, which moves a kernel's GPU memory into its processes. The user has not asked for
   * that, so the limit is lifted meanwhile, then raised by the kernel's growth until `unparked`.
   */
  async whileParking<T>(kernel: Kernel, park: () => Promise<T>): Promise<T> {
    const sizeMb = (): number => residentMb(kernel.members()) ?? 0;
    const beforeMb = sizeMb();
    this.#parking++;
    try {
      this.#limitMemory();
      return await park();
    } finally {
      this.#parking--;
      const parkedMb = this.#kernels.get(kernel);
      if (parkedMb !== undefined)
        this.#kernels.set(kernel, parkedMb + Math.max(0, sizeMb() - beforeMb));
    }
  }

  unparked(kernel: Kernel): void {
    if (this.#kernels.has(kernel)) this.#kernels.set(kernel, 0);
  }

  /** Keeps the OOM killer's ranking and the memory limit up to date. */
  poll(hostMb: number): void {
    const memoryMb = this.#controllers.counters(this.name).memoryMb - this.#parkedMb();
    const at = performance.now();
    const hasChanged = Math.abs(memoryMb - this.#ranked.memoryMb) > RANK_SHARE * hostMb;
    if (hasChanged || at > this.#ranked.at + RANK_MS) {
      this.#ranked = { at, memoryMb };
      adjustOomScoresByUser(
        this.#controllers.members(this.name).slice(0, MAX_RANKED),
        memoryMb,
        hostMb,
      );
    }
    this.#limitMemory();
  }

  /** The user's memory limit and what is left of it. Undefined without a limit. */
  pool(): MemoryAvailability | undefined {
    const totalMb = this.#limits.memoryMb;
    if (totalMb === 0) return undefined;
    const usedMb = this.#controllers.counters(this.name).memoryMb - this.#parkedMb();
    return { totalMb, availableMb: totalMb - usedMb };
  }

  /** The user's load since the last call. */
  report(): Omit<UserResourceUsage, 'user'> {
    const before = this.#reported;
    const now = { ...this.#controllers.counters(this.name), at: performance.now() };
    this.#reported = now;
    return {
      memoryMb: Math.max(0, Math.round(now.memoryMb - this.#parkedMb())),
      cpus: (now.cpuMs - before.cpuMs) / Math.max(1, now.at - before.at),
      oomKills: now.oomKills - before.oomKills,
      limits: this.#limits,
    };
  }

  #parkedMb(): number {
    return [...this.#kernels.values()].reduce((sum, mb) => sum + mb, 0);
  }

  #limitMemory(): void {
    const wantedMb = this.#parking > 0 ? NONE : (this.#limits.memoryMb || NONE) + this.#parkedMb();
    if (wantedMb === this.#appliedMb) return;
    const safeMb = this.#controllers.counters(this.name).memoryMb + HEADROOM_MB;
    const mb = Math.max(wantedMb, Math.min(this.#appliedMb, safeMb));
    if (mb !== this.#appliedMb) this.#controllers.limitMemory(this.name, mb);
    this.#appliedMb = mb;
  }
}
