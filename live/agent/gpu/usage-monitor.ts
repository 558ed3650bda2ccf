import type { LeaseViolation } from './kernel-gpu-handle.ts';
import type { GpuMemoryMonitor, GpuMemoryMonitorDependencies } from './memory-watch.ts';

/**
 * Polls which GPUs each kernel uses. Open file descriptors outlive a lease, so only the first
 * use can be refused, and later misuse must be detected.
 */
export class GpuUsageMonitor {
  readonly #parts: GpuMemoryMonitorDependencies;
  readonly #sizes: GpuMemoryMonitor;
  /**
   * Leases that ended during the current poll of GPU use. The poll may still show these GPUs in
   * use, which must not count as use without a lease.
   */
  #released: { kernel: string; ids: readonly number[] }[] | undefined;
  /** Kernels whose processes used no GPU in a poll made after their last lease ended. */
  readonly #unused = new Set<string>();
  readonly #violations = new Map<string, LeaseViolation>();
  /** performance.now() since which each kernel's devices have been idle. */
  readonly #idleSince = new Map<string, number>();
  readonly #memory = new Map<string, { usedMb: number; totalMb: number }>();
  #isPolling = false;
  #nextPollAt = 0;
  #failed = '';

  constructor(parts: GpuMemoryMonitorDependencies, sizes: GpuMemoryMonitor) {
    this.#parts = parts;
    this.#sizes = sizes;
  }

  /** Whether a poll since the kernel's last lease has found its processes on no GPU. */
  isUnused(kernel: string): boolean {
    return this.#unused.has(kernel);
  }

  idleMs(kernel: string): number {
    const since = this.#idleSince.get(kernel);
    return since === undefined ? 0 : performance.now() - since;
  }

  memoryOf(kernel: string): { usedMb: number; totalMb: number } | undefined {
    const memory = this.#memory.get(kernel);
    return memory && this.#parts.gpus.holders().includes(kernel) ? memory : undefined;
  }

  leaseEnded(kernel: string, ids: readonly number[]): void {
    this.#idleSince.delete(kernel);
    this.#memory.delete(kernel);
    if (ids.length > 0) this.#unused.delete(kernel);
    this.#released?.push({ kernel, ids });
  }

  restored(kernel: string): void {
    this.#unused.delete(kernel);
  }

  processEnds(kernel: string): void {
    this.#violations.delete(kernel);
    this.#unused.delete(kernel);
  }

  /** Whether GPU use is being polled, or a replica has yet to pick up a lease violation. */
  get isBusy(): boolean {
    return this.#isPolling || this.#violations.size > 0;
  }

  /**
   * Called on every replica's tick. Starts a poll of GPU use if one is due, and returns any pending
   * demand that the kernel release GPUs.
   */
  watch(kernel: string, pid: number, now: number): LeaseViolation | undefined {
    if (this.#parts.access !== undefined) this.#attend(kernel, pid, now);
    const violation = this.#violations.get(kernel);
    this.#violations.delete(kernel);
    return violation;
  }

  #attend(kernel: string, pid: number, now: number): void {
    this.#parts.permissions.track(kernel, pid);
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
        this.#nextPollAt = now + this.#parts.limits.gpuLookMs;
      });
  }

  /** Logs a repeated failure only once. */
  #pollFailed(reason: string): void {
    if (reason !== this.#failed)
      this.#parts.log.warn({ reason }, 'what uses the GPUs cannot be seen at the moment');
    this.#failed = reason;
  }

  /** Polls GPU use, binds kernels to the GPUs they use, and flags use without a lease. */
  async poll(): Promise<void> {
    const users = this.#parts.permissions.users();
    if (users.length === 0) return;
    if (this.#parts.gpus.holders().some((kernel) => kernel !== undefined))
      await this.#pollUtilization();
    if (this.#parts.gpus.leases.some(({ claim }) => claim?.measuresLoad))
      this.#parts.shared.foundBusy((await this.#parts.access?.busy?.()) ?? []);
    const moves = this.#sizes.moves;
    const released: { kernel: string; ids: readonly number[] }[] = [];
    this.#released = released;
    const used = await this.#parts.access?.usedBy(users).finally(() => {
      this.#released = undefined;
    });
    if (moves !== this.#sizes.moves) return;
    for (const [index, { id, pid }] of users.entries()) {
      // Skip replaced processes, and suspended cells: their paused workers still have inherited GPU
      // device files open, which would look like use without a lease.
      if (this.#parts.permissions.pidOf(id) !== pid || this.#parts.gpus.isSuspended(id)) continue;
      const stale = released.flatMap(({ kernel, ids }) => (kernel === id ? ids : []));
      const ids = (used?.[index] ?? []).filter((each) => !stale.includes(each));
      if (ids.length > 0) this.#judge(id, ids);
      if (ids.length + stale.length > 0) this.#unused.delete(id);
      else this.#unused.add(id);
    }
    for (const { id } of users) await this.#sizes.measureOnce(id);
    const suspects = this.#parts.shared.isInUse
      ? users.filter(({ id }) => this.#parts.shared.mayWork(id))
      : [];
    // Some GPUs do not report the utilization of each process.
    const working =
      suspects.length > 0 && (await this.#parts.access?.working?.(suspects).catch(() => []));
    this.#parts.shared.foundWorking((working || []).map(({ id }) => id));
  }

  /** Records idle time and memory use for the kernels that hold GPUs. */
  async #pollUtilization(): Promise<void> {
    const [busy = [], used = []] = await Promise.all([
      this.#parts.access?.busy?.(),
      this.#parts.access?.usedMb?.(),
    ]);
    const holders = this.#parts.gpus.holders();
    for (const kernel of new Set(holders)) {
      if (kernel === undefined) continue;
      const sum = (mb: readonly (number | undefined)[]): number =>
        holders.reduce(
          (all, each, id) => (each === kernel ? all + (mb[id] ?? Number.NaN) : all),
          0,
        );
      const memory = { usedMb: sum(used), totalMb: sum(this.#parts.access?.memoryMb ?? []) };
      if (memory.usedMb + memory.totalMb > 0) this.#memory.set(kernel, memory);
      const isIdle = holders.every((each, id) => each !== kernel || busy[id] === 0);
      if (!isIdle) this.#idleSince.delete(kernel);
      else if (!this.#idleSince.has(kernel)) this.#idleSince.set(kernel, performance.now());
    }
  }

  #judge(kernel: string, used: readonly number[]): void {
    const { never, taken } = this.#parts.gpus.seen(kernel, used);
    const [ids, why] =
      never.length > 0 ? [never, 'was never given'] : [taken, 'does not have any more'];
    if (ids.length === 0) return;
    this.#parts.log.warn({ kernel, devices: ids }, 'a kernel uses GPUs that it has no lease for');
    const hint = never.length > 0 ? ' (did a program set CUDA_VISIBLE_DEVICES, or ignore it?)' : '';
    const exit = `it used GPU ${ids.join(', ')}, which it ${why}${hint}`;
    this.#violations.set(kernel, { letsGo: never.length === 0, exit });
  }
}
