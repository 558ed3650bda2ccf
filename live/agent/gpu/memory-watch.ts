import { runInBackground } from '../../../util/async/background.ts';
import type { HostGpuMemoryReport } from '../../protocol/wire/gpu-memory.ts';
import { spareMb } from '../../protocol/wire/host-ram-reserve.ts';
import type { HostMemoryReport } from '../../protocol/wire/messages.ts';
import type { AgentLimits } from '../limits.ts';
import type { Logger } from '../raft/options.ts';
import type { GpuAccessControl } from './access-control-types.ts';
import type { DevicePermissions } from './device-permissions.ts';
import type { GpuFeatureTester } from './gpu-feature-gate.ts';
import type { GpuMemoryMeter } from './ledger/gpu-meter.ts';
import type { HostGpuLedger } from './ledger/host-gpu-ledger.ts';
import { enforceMemoryReserve } from './ledger/memory-reserve.ts';
import type { SharedGpuArbiter } from './ledger/shared-gpu-arbiter.ts';
import { DRIVER_MESSAGE_PREFIX } from './nvidia-smi.ts';

/** Interval of memory readings while a cell runs on a shared GPU. Otherwise it is `gpuLookMs`. */
const READ_MS = 400;
/** Without kernels, and while nothing changes, readings are this many times as rare. */
const EMPTY_HOST_FACTOR = 10;

export interface GpuMemoryMonitorDependencies {
  readonly gpus: HostGpuLedger;
  readonly shared: SharedGpuArbiter;
  readonly meter: GpuMemoryMeter;
  readonly permissions: DevicePermissions;
  readonly access: GpuAccessControl | undefined;
  readonly trials: GpuFeatureTester | undefined;
  readonly limits: AgentLimits;
  readonly log: Logger;
}

/** Reads the memory of GPUs and processes from the driver, and enters it in the ledger. */
export class GpuMemoryMonitor {
  readonly #parts: GpuMemoryMonitorDependencies;
  /** The reading that is under way, and the one that is queued behind it. */
  #reading: Promise<void> = Promise.resolve();
  #nextReading: Promise<void> | undefined;
  #readAt = Number.NEGATIVE_INFINITY;
  #parkableMb: number | undefined;
  /** The kernels that were measured since their last lease of whole GPUs. */
  readonly #measured = new Set<string>();
  #moves = 0;

  constructor(parts: GpuMemoryMonitorDependencies) {
    this.#parts = parts;
  }

  /** How often a process has left its GPUs or returned. A poll that spans a change is stale. */
  get moves(): number {
    return this.#moves;
  }

  noteMove(): void {
    this.#moves++;
  }

  get #intervalMs(): number {
    const { gpus, permissions, meter, limits } = this.#parts;
    if (gpus.leases.some(({ claim }) => claim !== undefined)) return READ_MS;
    const isEmpty = permissions.users().length === 0 && meter.isSteady;
    return limits.gpuLookMs * (isEmpty ? EMPTY_HOST_FACTOR : 1);
  }

  /** Returns the GPUs' memory for a heartbeat, and starts a reading when one is due. */
  report(host: HostMemoryReport | undefined): { gpuReport?: HostGpuMemoryReport } {
    if (this.#parts.access?.read === undefined) return {};
    if (performance.now() - this.#readAt >= this.#intervalMs)
      runInBackground(this.#parts.log, 'the memory of the GPUs was not read', this.read());
    if (host !== undefined && this.#parts.limits.parkedMb < 0) {
      const parked = this.#parts.gpus.view([]).processes.filter(({ state }) => state === 'parked');
      const freeMb = Math.max(0, spareMb(host));
      // A process that is being parked fills host memory before it counts as parked.
      if (this.#parts.permissions.accessing.length === 0)
        this.#parkableMb = Math.floor(parked.reduce((sum, each) => sum + each.keptMb, freeMb));
    }
    const gpus = this.#parts.shared.memoryUse();
    const { isCurrent, contextMb } = this.#parts.meter;
    if (gpus.length === 0) return {};
    const outsiders = this.#parts.meter.outsiders();
    const parkableMb = this.#parkableMb;
    const kernels = this.#parts.meter.heldByKernel();
    return { gpuReport: { gpus, kernels, outsiders, isStale: !isCurrent, contextMb, parkableMb } };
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
    const { gpus, access, meter, shared, permissions, trials } = this.#parts;
    const users = permissions.users();
    const moves = this.#moves;
    const startedAt = performance.now();
    try {
      // Name the trial's kernel too, or its memory would count as an outside program's.
      meter.record((await access?.read?.([...users, ...(trials?.users() ?? [])])) ?? []);
    } catch (error) {
      // The poll of GPU use already logs a failing driver.
      meter.recordFailure((error as Error).message.replace(DRIVER_MESSAGE_PREFIX, ''));
    }
    if (!meter.isCurrent) return;
    gpus.measured(meter.gpus(), shared.isInUse ? this.#parkableMb : undefined);
    const hasMoved = moves !== this.#moves;
    for (const { id, pid } of users)
      if (permissions.pidOf(id) === pid)
        this.#enter(id, hasMoved || permissions.accessing.includes(id), startedAt);
    if (!hasMoved && permissions.accessing.length === 0) enforceMemoryReserve(gpus, shared, meter);
  }

  /** While a process `mayBeMoving` to or from host memory, the driver shows only a part of it. */
  #enter(kernel: string, mayBeMoving: boolean, readAt: number): void {
    const { gpus, meter, shared } = this.#parts;
    const heldMb = meter.observe(kernel);
    const { devices: leased = [], at: leasedAt = Infinity } = shared.leaseOf(kernel) ?? {};
    if (leased.some((gpu) => meter.heldMb(kernel, gpu) > 0)) gpus.bind(kernel, leased, true);
    const proc = gpus.processes.get(kernel);
    if (proc === undefined || proc.state === 'parked' || (mayBeMoving && heldMb < proc.keptMb))
      return;
    if (heldMb > 0) {
      gpus.describe(kernel, { heldMb });
      this.#measured.add(kernel);
    } else if (leasedAt <= readAt && proc.visible === undefined && proc.heldMb !== undefined) {
      // The child process that used the GPU has exited, while its cell or terminal goes on. Only
      // trust a driver reading that began during this lease: an older one may predate the child.
      gpus.vacated(kernel);
      this.noteMove();
    }
  }

  /** Asks the driver for one kernel's memory. Returns it without the assumed CUDA contexts. */
  async measure(kernel: string): Promise<number> {
    const { gpus, access, permissions, limits } = this.#parts;
    const pid = permissions.pidOf(kernel);
    const moves = this.#moves;
    if (pid === undefined) return 0;
    const heldMb = (await access?.heldMb?.({ id: kernel, pid }).catch(() => 0)) ?? 0;
    if (permissions.pidOf(kernel) !== pid) return 0;
    const leased = gpus.leasedTo(kernel);
    if (heldMb > 0 && !gpus.processes.has(kernel)) gpus.bind(kernel, leased, true);
    const { keptMb = 0, cards = [0], state } = gpus.processes.get(kernel) ?? {};
    const mayBeMoving =
      moves !== this.#moves || state === 'parked' || permissions.accessing.includes(kernel);
    if (heldMb > (mayBeMoving ? keptMb : 0)) gpus.describe(kernel, { heldMb });
    if (!mayBeMoving) this.#measured.add(kernel);
    return Math.max(0, heldMb - cards.length * limits.gpuContextMb);
  }

  async measureOnce(kernel: string): Promise<void> {
    const isResident = this.#parts.gpus.keptBy(kernel)?.state === 'resident';
    if (isResident && !this.#measured.has(kernel)) await this.measure(kernel);
  }

  /** Makes the next poll measure the kernel again. */
  outdate(kernel: string): void {
    this.#measured.delete(kernel);
  }
}
