import { totalmem } from 'node:os';
import { CUDA_CONTEXT_MB, UNALLOCATABLE_GPU_MB } from '../../../core/gpus/memory-booking.ts';
import type { MemoryClaim } from '../../../core/state/gpu.ts';
import type { HostGpuMemoryReport } from '../../protocol/wire/gpu-memory.ts';
import type { HostMemoryReport } from '../../protocol/wire/messages.ts';
import { AGENT_LIMITS, type AgentLimits } from '../limits.ts';
import type { Logger } from '../raft/options.ts';
import type { GpuAccessControl, GpuConsumer } from './access-control-types.ts';
import { migrationUuidPairs, toCudaDeviceNumbers } from './cuda-numbering.ts';
import { DevicePermissions } from './device-permissions.ts';
import { FreedMemoryWaiter } from './freed-memory-waiter.ts';
import { GpuFeatureGate, type GpuFeatureTester } from './gpu-feature-gate.ts';
import type { KernelGpuHandle } from './kernel-gpu-handle.ts';
import { GpuMemoryMeter } from './ledger/gpu-meter.ts';
import { HostGpuLedger } from './ledger/host-gpu-ledger.ts';
import { freeMemoryForAllocation } from './ledger/make-room.ts';
import { neighbourMemoryOf, neighboursHeldMb } from './ledger/neighbour-memory.ts';
import { SharedGpuArbiter } from './ledger/shared-gpu-arbiter.ts';
import { GpuMemoryMonitor } from './memory-watch.ts';
import { hostRamLimitMb } from './read-host-ram-limit.ts';
import { GpuUsageMonitor } from './usage-monitor.ts';

/** A restore never demands more than this part of a GPU merely because of an assumed context. */
const MAX_ASSUMED_SHARE = 0.9;

/**
 * Controls which kernels may use this host's GPUs: it records leases, sets device permissions and
 * monitors actual use. Each kernel gets an interface to its own leases.
 */
export class GpuAccessGuard {
  readonly gpus: HostGpuLedger;
  readonly #access: GpuAccessControl | undefined;
  readonly #limits: AgentLimits;
  readonly #copyMb: number;
  readonly #moves: boolean;
  readonly #freed: FreedMemoryWaiter;
  readonly #meter: GpuMemoryMeter;
  readonly #shared: SharedGpuArbiter;
  readonly #permissions: DevicePermissions;
  readonly #sizes: GpuMemoryMonitor;
  readonly #uses: GpuUsageMonitor;
  readonly #announce: () => void;
  readonly #parking: GpuFeatureGate;
  readonly #trials: GpuFeatureTester | undefined;

  constructor(
    count: number,
    access: GpuAccessControl | undefined,
    log: Logger,
    limits: Partial<AgentLimits> = {},
    announce = (): void => undefined,
    trials?: GpuFeatureTester,
  ) {
    this.#announce = announce;
    this.#trials = trials;
    this.#limits = { ...AGENT_LIMITS, ...limits };
    const { gpuContextMb: contextMb, parking, parkedMb, parkedMoves, gpuCopyMb } = this.#limits;
    // Containers are outside the agent's cgroup, so its limit does not apply to them.
    const hostMb = access?.isContained ? totalmem() / 2 ** 20 : hostRamLimitMb();
    this.#copyMb = gpuCopyMb < 0 ? Math.floor(hostMb / 8 / Math.max(1, count)) : gpuCopyMb;
    // A process can move only to GPUs that it could open when CUDA started.
    this.#moves = parkedMoves === 1 && access?.enforced === 'none';
    if (parkedMoves === 1 && !this.#moves)
      log.warn({}, 'parkedMoves is off: leases are enforced here');
    this.gpus = new HostGpuLedger(count, {
      memoryMb: access?.memoryMb ?? [],
      foreignMb: (id) => access?.foreignMb?.(id) ?? 0,
      contextMb,
      ...(parking === 1 && { parkedMb: parkedMb < 0 ? hostMb / 4 : parkedMb }),
      moves: this.#moves,
    });
    this.#freed = new FreedMemoryWaiter(access, this.#limits);
    this.#meter = new GpuMemoryMeter(access?.memoryMb ?? []);
    this.#shared = new SharedGpuArbiter(this.gpus, this.#meter);
    this.#permissions = new DevicePermissions(this.gpus, access, this.#freed, log);
    const parts = {
      gpus: this.gpus,
      shared: this.#shared,
      meter: this.#meter,
      permissions: this.#permissions,
      limits: this.#limits,
      access,
      log,
      trials,
    };
    this.#sizes = new GpuMemoryMonitor(parts);
    this.#uses = new GpuUsageMonitor(parts, this.#sizes);
    this.#access = access;
    const refresh = (): Promise<void> => this.#sizes.read().then(announce);
    this.#parking = new GpuFeatureGate({ ...parts, refresh });
  }

  devicesOf(kernel: string): KernelGpuHandle {
    const { gpus } = this;
    const shared = this.#shared;
    const permissions = this.#permissions;
    const sizes = this.#sizes;
    const uses = this.#uses;
    const parking = this.#parking;
    const roomParts = {
      gpus,
      meter: this.#meter,
      read: () => sizes.read(),
      announce: this.#announce,
    };
    let waitsForCalm = false;
    const mustWait = (gpu: number | undefined, claim: MemoryClaim | undefined): boolean => {
      waitsForCalm =
        gpu !== undefined &&
        claim !== undefined &&
        (shared.askForCaches(kernel, gpu) || shared.mustWait(kernel, gpu, claim));
      if (waitsForCalm) gpus.keepRoom(kernel, gpu!, claim!);
      return waitsForCalm;
    };
    const givesCache = (): void => {
      const { keptMb = 0, cacheMb = 0, canPark } = gpus.processes.get(kernel) ?? {};
      const asksForRoom = this.#limits.askForRoom > 0 && parking.whyNoRoom === undefined;
      if (!(asksForRoom && canPark && parking.status.state === 'on'))
        shared.debts.givesCache(kernel, keptMb, cacheMb);
    };
    const vacated = (): void => {
      gpus.vacated(kernel);
      permissions.leaveHome(kernel);
    };
    const resident = (): readonly number[] => {
      const kept = gpus.keptBy(kernel);
      return kept === undefined || kept.state === 'parked' ? [] : kept.cards;
    };
    const own = (): GpuConsumer[] => this.users().filter(({ id }) => id === kernel);
    const unbind = (ended?: Promise<unknown>): void => {
      this.#freed.expect(resident(), own(), ended);
      this.#freed.expectExit(gpus.possiblyUsedBy(kernel), ended);
      this.#meter.expectExit(kernel, this.#limits.gpuFreeMs);
      gpus.unbind(kernel);
      permissions.processEnds(kernel);
      uses.processEnds(kernel);
      sizes.outdate(kernel);
    };
    return {
      copyMb: this.#copyMb,
      take: (cell, ids, asked) => {
        if (ids.length > 0) shared.note(kernel, { shares: asked.claim !== undefined });
        this.#meter.rebase(kernel, gpus.processes.get(kernel)?.keptMb ?? 0);
        return mustWait(ids[0], asked.claim) ? 'busy' : gpus.take(kernel, cell, ids, asked);
      },
      isShared: () => shared.leaseOf(kernel) !== undefined,
      isMetered: () => this.#meter.listsProcesses,
      isDriverFailing: () => this.#meter.driverError !== undefined,
      limitMb: (asksForRoom) => shared.limitMb(kernel, asksForRoom && !parking.whyNoRoom),
      neighboursMb: () => shared.neighboursMb(kernel),
      stuckMb: () => shared.stuckMb(kernel),
      outsider: () => this.#meter.outsider(shared.leaseOf(kernel)?.devices[0] ?? -1),
      hasSharingNeighbours: () => shared.hasSharingNeighbours(kernel),
      hasProgramLeft: () => this.#meter.hasProgramLeft(kernel),
      hasRoomToReturn: (idleMs) => shared.hasRoomToReturn(kernel, idleMs),
      hasRoomierGpu: (leastMb = 0) =>
        this.#meter.hasRoomierGpu(shared.leaseOf(kernel)?.devices[0] ?? -1, leastMb),
      partMb: (gpu, share) => this.#partMb(gpu, share),
      makeRoom: async (allocation) => {
        const ids = [...gpus.leasedTo(kernel), ...gpus.occupiedBy(kernel)];
        const isShort =
          allocation.mb > 0 || ids.some((id) => this.#meter.freeMb(id) < CUDA_CONTEXT_MB);
        if (isShort && (await parking.giveWay(ids))) return 'made';
        return freeMemoryForAllocation(roomParts, kernel, allocation);
      },
      neighbours: () => neighbourMemoryOf(roomParts, kernel),
      neighboursHeldMb: () => neighboursHeldMb(roomParts, kernel),
      shownTakenMb: () => shared.leaseOf(kernel)?.shown?.takenMb ?? 0,
      awaitedMb: () => gpus.awaitedMb(kernel),
      endWait: (claim) => void gpus.endWait(kernel, claim),
      whyNoRoom: () => parking.whyNoRoom,
      parksExportable: () => parking.whyNoExportable === undefined,
      isTryingParking: () => parking.status.state === 'trying',
      measureContext: (allocatorMb) => this.#meter.measureContext(kernel, allocatorMb),
      ranOutOfMemory: (hasLacked) => {
        shared.debts.ranOutOfMemory(kernel);
        shared.note(kernel, { hasLacked });
      },
      givesCache,
      forgetMemory: () => {
        this.#meter.forget(kernel);
        shared.debts.forget(kernel);
      },
      read: () => sizes.read(),
      announce: this.#announce,
      awaitsOthers: () => waitsForCalm || gpus.requests.askedBy(kernel).length > 0,
      work: () => {
        const work = gpus.requests.workFor(kernel);
        const { process, parkings, reserveParkings = 0, restarts } = work;
        return process === 'kept' && parkings + reserveParkings + restarts === 0 ? undefined : work;
      },
      shown: (ids) => toCudaDeviceNumbers(this.#access, this.#moves, ids),
      pairs: (ids) =>
        migrationUuidPairs(this.#access, this.#moves, gpus.keptBy(kernel)?.cards ?? [], ids),
      fits: async (ids) => {
        if (await this.#fits(kernel, ids)) return true;
        // The plan was made with an old reading, and the next one would be the same.
        await sizes.read();
        return false;
      },
      release: (cell) => {
        gpus.withdraw(kernel);
        const stays = shared.leaseOf(kernel) !== undefined && resident().length > 0;
        const ids = gpus.release(kernel, cell);
        if (ids.length > 0) {
          shared.note(kernel, { usedAt: performance.now() });
          shared.debts.cellEnded(kernel, gpus.processes.get(kernel)?.keptMb ?? 0);
          if (stays) permissions.setHome(kernel, ids);
          else {
            permissions.leaveHome(kernel);
            sizes.outdate(kernel);
          }
        }
        uses.leaseEnded(kernel, ids);
        permissions.close(kernel, ids);
      },
      roomToSuspendMb: (cell) => (parking.isOn ? gpus.roomToSuspendMb(kernel, cell) : undefined),
      suspend: (cell, usedMb) => {
        const before = resident();
        // Nothing was parked, so the script that the last reading showed has ended.
        if (usedMb === undefined && before.length > 0) gpus.vacated(kernel);
        const ids = gpus.suspend(kernel, cell, usedMb);
        if (usedMb !== undefined) this.#freed.expect(before.length > 0 ? before : ids, own());
        uses.leaseEnded(kernel, ids);
        sizes.noteMove();
        permissions.leaveHome(kernel);
        permissions.close(kernel, ids);
        return ids;
      },
      awaitLease: (cell, ids, asked) => gpus.awaitLease(kernel, cell, ids, asked),
      reclaim: (cell, claim) =>
        mustWait(gpus.keptBy(kernel)?.cards[0], claim)
          ? undefined
          : gpus.reclaim(kernel, cell, claim),
      withdraw: () => gpus.withdraw(kernel),
      open:
        this.#access &&
        (async (pid, ids) => {
          await parking.clear(kernel, ids);
          await permissions.open(kernel, pid, ids);
        }),
      withAccess: (pid, work, parked) => {
        const ids = parked ? (gpus.keptBy(kernel)?.cards ?? []) : resident();
        return ids.length === 0 ? work() : permissions.withAccess(kernel, pid, ids, work);
      },
      bind: (ids, isObserved) => gpus.bind(kernel, ids, isObserved),
      describe: (facts, background) => {
        if (background !== undefined) shared.note(kernel, { background });
        gpus.describe(kernel, {
          ...facts,
          ...(!parking.isOn && { canPark: false }),
        });
      },
      measureMb: () => sizes.measure(kernel),
      kept: () => shared.keptBy(kernel),
      leasesAll: () => resident().every((id) => gpus.leasing(id).includes(kernel)),
      hasDeadGpu: () => gpus.keptBy(kernel)?.cards.some((id) => gpus.isDead(id)) === true,
      wayOut: () => gpus.requests.wayOut(kernel),
      dropRequest: () => gpus.requests.dropRequest(kernel),
      parked: () => {
        this.#freed.expect(resident(), own());
        givesCache();
        gpus.parked(kernel);
        shared.note(kernel, { usedAt: performance.now() });
        permissions.leaveHome(kernel);
        sizes.noteMove();
      },
      restored: (ids) => {
        parking.restored();
        sizes.noteMove();
        uses.restored(kernel);
        gpus.restored(kernel, ids);
      },
      checkpointFailed: (what) => parking.failed(kernel, what),
      vacate: () => {
        if (uses.isUnused(kernel)) vacated();
      },
      vacateNow: async () => {
        const used = await this.#access?.usedBy(own()).catch(() => undefined);
        if (used?.[0]?.length !== 0) return;
        vacated();
        sizes.noteMove();
      },
      unbind,
      watch: (pid, now) => uses.watch(kernel, pid, now),
      idleMs: () => uses.idleMs(kernel),
      memory: () => uses.memoryOf(kernel),
      forget: (ended) => {
        unbind(ended);
        gpus.forget(kernel);
        this.#meter.forget(kernel);
        shared.forget(kernel);
        permissions.forget(kernel);
        uses.leaseEnded(kernel, []);
      },
    };
  }

  /** Returns the GPUs' memory for a heartbeat, and starts a reading or a trial that is due. */
  report(host: HostMemoryReport | undefined): {
    gpuReport?: HostGpuMemoryReport;
    driverError?: string;
  } {
    this.#parking.poll();
    const { gpuReport } = this.#sizes.report(host);
    const { status: parking, whyNoRoom } = this.#parking;
    const { driverError } = this.#meter;
    return {
      ...(gpuReport && { gpuReport: { ...gpuReport, parking, whyNoRoom } }),
      ...(driverError !== undefined && { driverError }),
    };
  }

  /** Ends a trial of parking that is under way. */
  close(): Promise<void> {
    return this.#parking.close();
  }

  poll(): Promise<void> {
    return this.#uses.poll();
  }

  get isBusy(): boolean {
    return this.#uses.isBusy;
  }

  /** Processes of kernels on this host, with that of a trial. */
  users(): GpuConsumer[] {
    return [...this.#permissions.users(), ...(this.#trials?.users() ?? [])];
  }

  #partMb(gpu: number, share: number): number | undefined {
    const memoryMb = this.#access?.memoryMb[gpu];
    if (!memoryMb) return undefined;
    const usableMb = memoryMb - (this.#access?.foreignMb?.(gpu) ?? 0);
    return Math.max(0, Math.floor(share * usableMb) - this.#limits.gpuContextMb);
  }

  #fits(kernel: string, ids: readonly number[]): Promise<boolean> {
    const { keptMb = 0, usedMb = 0, heldMb, cards = ids } = this.gpus.processes.get(kernel) ?? {};
    const gpuMb = this.#access?.memoryMb[cards[0]!] || Infinity;
    const assumedMb = Math.min(keptMb, Math.max(usedMb, MAX_ASSUMED_SHARE * gpuMb * cards.length));
    // The driver never allocates the last of a GPU's free memory, so a restore is planned with a
    // margin. Check the margin again if another kernel's running cell may have used it up since.
    // Otherwise require none, because a process that had filled its GPU could never be restored.
    const mayGrow = (other: string): boolean => other !== kernel && !this.gpus.awaitedMb(other);
    const isBesideCell = ids.some((id) => this.gpus.leasing(id).some(mayGrow));
    return this.#freed.hasRoom(
      cards.length > ids.length ? cards : ids,
      (heldMb ?? assumedMb) / cards.length + (isBesideCell ? UNALLOCATABLE_GPU_MB : 0),
    );
  }
}
