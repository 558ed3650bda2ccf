import type { Logger } from 'pino';
import { type Asked, HostGpus, type Taken } from '../../../core/cards/host-gpus.ts';
import { inBackground } from '../../background.ts';
import { AGENT_LIMITS, type AgentLimits } from '../limits.ts';
import type { GpuAccess, GpuUser } from './access.ts';

type GuardLimits = Pick<AgentLimits, 'gpuContextMb' | 'gpuLookMs'>;

/** What is asked of a kernel's process because of the devices that it keeps or uses. */
export interface DeviceClaim {
  /** a process that loses nothing by it is started anew */
  readonly letsGo: boolean;
  /** else it is ended, and its user told this; '' to leave it */
  readonly exit: string;
}

/** Devices of the host, for one kernel. */
export interface KernelDevices {
  /** As many as are booked, all or none. */
  take(cell: number, booked: readonly number[], asked: Asked): Taken;
  /** What the kernel's process calls a device. */
  nameOf(device: number): number;
  release(cell: number): void;
  /**
   * Lets a process use what the cell has taken, until it is released. Rejects `gpu-lease-failed`.
   * Undefined where nothing keeps processes from devices.
   */
  readonly open?: ((pid: number, devices: readonly number[]) => Promise<void>) | undefined;
  /** CUDA has started in the process with these devices visible. */
  bind(devices: readonly number[]): void;
  /** The process has ended, and what it held of them. */
  unbind(): void;
  /** In each tick: the process to watch, 0 for none. Each claim is told once. */
  watch(pid: number, now: number): DeviceClaim | undefined;
  /** ms for which all devices that the kernel has for itself have done nothing */
  idleMs?(): number;
  /** The replica is gone from this host. */
  forget(): void;
}

/**
 * The GPUs of one host for all its kernels: the book of leases, the opening and closing of devices,
 * and a look from time to time at what is really used. Opened descriptors outlive a lease, so only
 * the first use can be refused; later misuse is found and ended.
 */
export class DeviceGuard {
  readonly gpus: HostGpus;
  readonly #access: GpuAccess | undefined;
  readonly #limits: GuardLimits;
  readonly #log: Logger;
  readonly #claims = new Map<string, DeviceClaim>();
  readonly #pids = new Map<string, number>();
  /** resolves when all devices have been taken from the kernel's process */
  readonly #denied = new Map<string, Promise<void> | undefined>();
  /** performance.now() since which the devices of a kernel have done nothing */
  readonly #idleSince = new Map<string, number>();
  #looking = false;
  #lookAt = 0;
  #failed = '';

  constructor(
    count: number,
    access: GpuAccess | undefined,
    log: Logger,
    limits: GuardLimits = AGENT_LIMITS,
  ) {
    const { gpuContextMb: contextMb } = limits;
    this.gpus = new HostGpus(count, { memoryMb: access?.memoryMb ?? [], contextMb });
    this.#access = access;
    this.#limits = limits;
    this.#log = log;
  }

  /** The devices as one kernel's replica knows them. */
  devicesOf(kernel: string): KernelDevices {
    const { gpus } = this;
    return {
      take: (cell, ids, asked) => gpus.take(kernel, cell, ids, asked),
      release: (cell) => {
        this.#idleSince.delete(kernel);
        const ids = gpus.release(kernel, cell);
        if (ids.length > 0) this.#close(kernel, ids);
      },
      nameOf: (id) => this.#access?.numbers[id] ?? id,
      open: this.#access && ((pid, ids) => this.#open(kernel, pid, ids)),
      bind: (ids) => gpus.bind(kernel, ids),
      unbind: () => {
        gpus.unbind(kernel);
        this.#claims.delete(kernel);
      },
      watch: (pid, now) => this.#watch(kernel, pid, now),
      idleMs: () => {
        const since = this.#idleSince.get(kernel);
        return since === undefined ? 0 : performance.now() - since;
      },
      forget: () => this.#forget(kernel),
    };
  }

  /** Processes of kernels on this host. */
  users(): GpuUser[] {
    return Array.from(this.#pids, ([id, pid]) => ({ id, pid }));
  }

  async #open(kernel: string, pid: number, ids: readonly number[]): Promise<void> {
    try {
      await this.#seen(kernel, pid);
    } catch (error) {
      // The process may still have all devices, so the next call must try again.
      this.#pids.delete(kernel);
      throw error;
    }
    if (ids.length > 0) await this.#access?.lease({ id: kernel, pid }, ids);
  }

  /** A process is seen while it starts: none of the user's code has run in it. */
  async #seen(kernel: string, pid: number): Promise<void> {
    if (this.#pids.get(kernel) !== pid) {
      this.#pids.set(kernel, pid);
      this.#denied.set(kernel, this.#access?.started({ id: kernel, pid }));
    }
    await this.#denied.get(kernel);
  }

  #close(kernel: string, ids: readonly number[]): void {
    const pid = this.#pids.get(kernel);
    if (pid === undefined) return;
    const ended = this.#access?.end({ id: kernel, pid }, ids);
    if (ended !== undefined) inBackground(this.#log, 'devices stay open', ended, { kernel });
  }

  #forget(kernel: string): void {
    this.gpus.forget(kernel);
    this.#denied.delete(kernel);
    this.#claims.delete(kernel);
    this.#pids.delete(kernel);
  }

  /** Called in the ticks of all replicas; a look begins when one is due and the last is over. */
  #watch(kernel: string, pid: number, now: number): DeviceClaim | undefined {
    if (this.#access !== undefined) this.#attend(kernel, pid, now);
    const claim = this.#claims.get(kernel);
    this.#claims.delete(kernel);
    if (claim !== undefined) return claim;
    return this.gpus.wayOut(kernel) !== undefined ? { letsGo: true, exit: '' } : undefined;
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
    if (this.#looking || now < this.#lookAt) return;
    this.#looking = true;
    this.look()
      .then(
        () => {
          this.#failed = '';
        },
        (error: unknown) => this.#lookFailed(String(error)),
      )
      .finally(() => {
        this.#looking = false;
        this.#lookAt = now + this.#limits.gpuLookMs;
      });
  }

  /** Told once, not every few seconds. */
  #lookFailed(reason: string): void {
    if (reason !== this.#failed)
      this.#log.warn({ reason }, 'what uses the GPUs cannot be seen at the moment');
    this.#failed = reason;
  }

  /** Sees what is used, binds kernels to it, and ends those that use what is not theirs. */
  async look(): Promise<void> {
    const users = this.users();
    if (users.length === 0) return;
    if (this.gpus.holders().some((kernel) => kernel !== undefined)) await this.#lookAtWork();
    const used = await this.#access?.usedBy(users);
    for (const [index, { id, pid }] of users.entries()) {
      const ids = used?.[index] ?? [];
      if (ids.length > 0 && this.#pids.get(id) === pid) this.#judge(id, ids);
    }
  }

  /** Sees which kernels have devices that do nothing. */
  async #lookAtWork(): Promise<void> {
    const busy = (await this.#access?.busy?.()) ?? [];
    const holders = this.gpus.holders();
    for (const kernel of new Set(holders)) {
      if (kernel === undefined) continue;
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
    const exit = `it used GPU ${ids.join(', ')}, which it ${why}`;
    this.#claims.set(kernel, { letsGo: never.length === 0, exit });
  }
}
