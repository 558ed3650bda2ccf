import { runInBackground } from '../../../util/async/background.ts';
import type { Logger } from '../raft/options.ts';
import type { GpuAccessControl, GpuConsumer } from './access-control-types.ts';
import type { FreedMemoryWaiter } from './freed-memory-waiter.ts';
import type { HostGpuLedger } from './ledger/host-gpu-ledger.ts';

/** Knows each kernel's process, and allows or denies it the host's GPU devices. */
export class DevicePermissions {
  readonly #gpus: HostGpuLedger;
  readonly #access: GpuAccessControl | undefined;
  readonly #freed: FreedMemoryWaiter;
  readonly #log: Logger;
  /** By kernel id: the shared GPU that stays open between cells, while the process is on it. */
  readonly #homes = new Map<string, readonly number[]>();
  readonly #accesses = new Set<{ kernel: string; ids: readonly number[] }>();
  readonly #pids = new Map<string, number>();
  /** By kernel id: resolves once the kernel's new process has been denied access to all GPUs. */
  readonly #denied = new Map<string, Promise<void> | undefined>();

  constructor(
    gpus: HostGpuLedger,
    access: GpuAccessControl | undefined,
    freed: FreedMemoryWaiter,
    log: Logger,
  ) {
    this.#gpus = gpus;
    this.#access = access;
    this.#freed = freed;
    this.#log = log;
  }

  pidOf(kernel: string): number | undefined {
    return this.#pids.get(kernel);
  }

  /** Notes the kernel's current process, or 0 if it has none. */
  track(kernel: string, pid: number): void {
    if (pid === 0) this.#pids.delete(kernel);
    else if (this.#pids.get(kernel) !== pid)
      runInBackground(
        this.#log,
        'devices were not taken from a new process',
        this.#seen(kernel, pid),
        { kernel },
      );
  }

  /** The kernels that are being saved, parked or restored. */
  get accessing(): string[] {
    return Array.from(this.#accesses, ({ kernel }) => kernel);
  }

  /** Lets the kernel's process keep its access to these GPUs between cells. */
  setHome(kernel: string, ids: readonly number[]): void {
    this.#homes.set(kernel, ids);
  }

  leaveHome(kernel: string): void {
    const ids = this.#homes.get(kernel) ?? [];
    this.#homes.delete(kernel);
    this.close(kernel, ids);
  }

  processEnds(kernel: string): void {
    this.leaveHome(kernel);
    // Revoke the old process's GPU access now, because the cell's lease may outlive the process.
    this.#deny(kernel, this.#gpus.leasedTo(kernel));
    // Forget the pid, so that a poll in progress does not blame the kernel's next process for the
    // old process's GPU use.
    this.#pids.delete(kernel);
  }

  forget(kernel: string): void {
    this.#denied.delete(kernel);
  }

  /** Processes of kernels on this host. */
  users(): GpuConsumer[] {
    return Array.from(this.#pids, ([id, pid]) => ({ id, pid }));
  }

  async withAccess<Result>(
    kernel: string,
    pid: number,
    ids: readonly number[],
    work: () => Promise<Result>,
  ): Promise<Result> {
    const access = { kernel, ids };
    this.#accesses.add(access);
    try {
      await this.open(kernel, pid, ids);
      return await work();
    } finally {
      this.#accesses.delete(access);
      this.close(kernel, ids);
    }
  }

  async open(kernel: string, pid: number, ids: readonly number[]): Promise<void> {
    try {
      await this.#seen(kernel, pid);
    } catch (error) {
      // Denying the GPUs to the new process failed. Forget its pid, so that the next call retries.
      this.#pids.delete(kernel);
      throw error;
    }
    if (ids.length === 0) return;
    const holders = this.#gpus.holders();
    const isAlone = (id: number): boolean => holders[id] === kernel;
    const { state = 'parked', keptMb = 0 } = this.#gpus.keptBy(kernel) ?? {};
    const needed = new Set([...ids, ...this.#gpus.occupiedBy(kernel)]);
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

  close(kernel: string, opened: readonly number[]): void {
    const accessed = [...this.#accesses].flatMap((each) =>
      each.kernel === kernel ? each.ids : [],
    );
    accessed.push(...(this.#homes.get(kernel) ?? []));
    const ids = opened.filter(
      (id) => !accessed.includes(id) && !this.#gpus.leasing(id).includes(kernel),
    );
    this.#deny(kernel, ids);
  }

  #deny(kernel: string, ids: readonly number[]): void {
    const pid = this.#pids.get(kernel);
    if (pid === undefined || ids.length === 0) return;
    const ended = this.#access?.end({ id: kernel, pid }, ids);
    if (ended !== undefined) runInBackground(this.#log, 'devices stay open', ended, { kernel });
  }
}
