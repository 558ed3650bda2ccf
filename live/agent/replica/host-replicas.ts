import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { KeyedQueue } from '../../../util/async/keyed-queue.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';
import type {
  AgentNotification,
  ForkedState,
  GatewayRequest,
  KernelReport,
  ReplicaHeartbeat,
  RequestOf,
  RestoreAnswer,
  StoredKernelSummary,
} from '../../protocol/wire/messages.ts';
import type { AgentOptions, NewReplicaOptions } from '../agent-options.ts';
import type { ReplicatedBlobStore } from '../blobs/blobs.ts';
import { shareHashCacheWithFork } from '../blobs/hash-cache.ts';
import type { GpuAccessGuard } from '../gpu/gpu-access-guard.ts';
import type { NotifyGateway, OutputBackpressure, ReplicaHandle } from '../interfaces.ts';
import { restoreKernelOomScores, shieldKernelsFromOom } from '../kernel/users/oom-rank.ts';
import type { PeerLinks } from '../links/peers.ts';
import type { PrewarmedProcessPool } from '../prewarm-pool.ts';
import type { LevelDbLogStore } from '../raft/log-store.ts';
import { recoverGroupFromLocalLog } from '../raft/recover-from-local-log.ts';
import { type RestoreDependencies, restoreGroupFromStore } from '../raft/restore-from-store.ts';
import {
  mayBeLastCopy,
  type ReplacementLogInfo,
  type SalvageDependencies,
  salvageLogAsNewKernel,
} from '../raft/salvage-log.ts';
import type { HostStoreSaver } from '../saving/host-saver.ts';
import { availableHostMemory } from '../supervisor/available-memory.ts';
import { SpareMemoryBudget } from '../supervisor/spare-ram-budget.ts';
import { ImportPreloader } from '../undo/import-preloader.ts';
import type { UndoStatePruner } from '../undo/undo-state-pruner.ts';
import { Watchdog } from '../watchdog.ts';
import { HibernationMarkers } from './hibernation-markers.ts';

export interface HostReplicasDependencies {
  options: AgentOptions;
  store: LevelDbLogStore;
  peers: PeerLinks;
  blobs: ReplicatedBlobStore;
  processes: PrewarmedProcessPool;
  saver: HostStoreSaver | undefined;
  guard: GpuAccessGuard;
  notify: NotifyGateway;
  room: OutputBackpressure;
  diskRoom: UndoStatePruner;
}

/** A queued request to start a replica (`comes` is true) or to stop it. */
interface Asked {
  readonly member: number;
  readonly comes: boolean;
}

/** Log errors that a retry cannot fix. */
const LASTING = ['log-corrupt', 'format-version'];
/** Whether an error code means that the disk is full or refuses writes. */
const isOfDisk = (code: string): boolean => code === 'disk-full' || code === 'file-unwritable';
/** Every Nth heartbeat reports the status of all replicas. Others report only changed replicas. */
const FULL_REPORT_EVERY_HEARTBEATS = 20;
/** How often a quiet host examines the replicas that have nothing on a GPU. */
const QUIET_EVERY_HEARTBEATS = 4;

/** The replicas on this host, by kernel. Starts and stops of one kernel run one at a time. */
export class HostReplicas {
  readonly #deps: HostReplicasDependencies;
  readonly #replicas = new Map<string, ReplicaHandle>();
  /** kernels whose log is here and cannot be used, with the reason */
  readonly #unusable = new Map<string, NbosError>();
  /** Kernels whose replica stopped after a failure, and is to be reopened from its log. */
  readonly #stopped = new Set<string>();
  /** kernels whose removal has failed: deleting a log is a write, which a full disk refuses */
  readonly #unremoved = new Set<string>();
  /** kernels whose replica has stopped here, and that have replicas on other hosts too */
  readonly #replicated = new Set<string>();
  readonly #work = new KeyedQueue<string>();
  /** Queued starts and stops, by kernel. */
  readonly #asked = new Map<string, Asked[]>();
  /** The prewarmed process to use for each kernel's next start. */
  readonly #pooled = new Map<string, string>();
  readonly #told = new Map<string, string>();
  /** By kernel, the log index up to which the gateway has sent the cells' replies. */
  readonly #replied = new Map<string, number>();
  readonly #resting: HibernationMarkers;
  readonly #watchdog: Watchdog;
  readonly #memory: SpareMemoryBudget;
  readonly #preloader: ImportPreloader;
  #heartbeats = 0;

  constructor(deps: HostReplicasDependencies) {
    this.#deps = deps;
    this.#watchdog = new Watchdog(() => deps.peers.hosts().length > 0, deps.options.log);
    this.#resting = new HibernationMarkers(deps.options.folder);
    const { hasContainers = false, userGroups } = deps.options.runtimes;
    this.#memory = new SpareMemoryBudget({
      poolsOf: (user) =>
        [availableHostMemory(hasContainers), userGroups?.poolOf(user)].filter(
          (pool) => pool !== undefined,
        ),
      shield: (totalMb) =>
        totalMb === undefined
          ? restoreKernelOomScores(this.#pids())
          : shieldKernelsFromOom(this.#pids(), totalMb),
    });
    const now = (): number => performance.now();
    this.#preloader = new ImportPreloader({ memory: this.#memory, log: deps.options.log, now });
  }

  /** The kernels' main processes, as far as this agent can see them. */
  #pids(): number[] {
    const positions = Array.from(this.#replicas.values(), (replica) => replica.position());
    return positions.filter(({ memoryMb }) => memoryMb !== undefined).map(({ pid }) => pid);
  }

  /** Reopens all kernels with a log on this host. One failure does not affect the others. */
  async recover(): Promise<void> {
    const { store, options } = this.#deps;
    const kernels = await store.kernels();
    await Promise.all(kernels.map((kernel) => this.#work.run(kernel, () => this.#reopen(kernel))));
    if (kernels.length > 0)
      options.log.info(
        { kernels: this.#replicas.size, unusable: this.#unusable.size },
        'replicas are here again',
      );
  }

  get size(): number {
    return this.#replicas.size;
  }

  get isBusy(): boolean {
    for (const replica of this.#replicas.values()) if (replica.isBusy) return true;
    return false;
  }

  /** Runs `work` on every replica, and logs errors instead of throwing. */
  each(work: (replica: ReplicaHandle) => void): void {
    for (const replica of this.#replicas.values())
      try {
        work(replica);
      } catch (error) {
        const { kernel } = replica;
        this.#deps.options.log.error({ err: error, kernel }, 'a replica failed at its work');
      }
  }

  find(kernel: string): ReplicaHandle | undefined {
    return this.#replicas.get(kernel);
  }

  /** Throws `kernel-unknown` if the kernel, or the given `member` of it, is not here. */
  get(kernel: string, member?: number): ReplicaHandle {
    const replica = this.#replicas.get(kernel);
    if (replica !== undefined && (member === undefined || replica.member === member))
      return replica;
    throw this.#unusable.get(kernel) ?? this.#unknown(kernel);
  }

  /** The kernels whose log on this host is unusable, with the reason. */
  unusable(): IterableIterator<[string, NbosError]> {
    return this.#unusable.entries();
  }

  /** The kernels that have a log on this host and no open replica. */
  unreadLogs(): string[] {
    return [...new Set([...this.#unusable.keys(), ...this.#stopped])];
  }

  /** Starts a replica, and resolves once its Raft member exists. Idempotent. */
  start(request: Extract<GatewayRequest, { t: 'start-replica' }>): Promise<void> {
    const { meta, member, members, joins, wakes, niced, pooled } = request;
    return this.#asTold(meta.kernel, { member, comes: true }, async () => {
      await this.#protectUnread(meta.kernel);
      const before = this.#replicas.get(meta.kernel);
      if (before?.member === member) {
        await this.#resting.remove(meta.kernel);
        this.#wake(before, pooled);
        return;
      }
      if (wakes) throw this.#unusable.get(meta.kernel) ?? this.#unknown(meta.kernel);
      refuseOlder(before, member);
      await this.#setAside(meta.kernel, meta);
      await this.#purge(meta.kernel);
      try {
        await this.#open(meta.kernel, niced, pooled, { meta, member, members, joins });
      } catch (error) {
        // No request to stop follows for a replica that never existed, as on a full disk.
        await this.#deps.blobs.remove(meta.kernel);
        throw error;
      }
    });
  }

  /**
   * Hibernates a replica: ends its process and keeps its log. Does nothing if this host's replica
   * now has a different Raft member id.
   */
  rest({ kernel, member, force, keepLevel, isClosed }: RequestOf<'rest-replica'>) {
    return this.#work.run(kernel, async () => {
      const replica = this.#replicas.get(kernel);
      if (replica?.member !== member) return undefined;
      await this.#resting.add(kernel);
      const stayAwake = async (): Promise<void> => {
        await this.#resting.remove(kernel);
        // Forget the status last sent, so that the next heartbeat reports the process as ready.
        this.#told.delete(kernel);
      };
      const kept = await replica.rest(force, keepLevel, isClosed).catch(async (error: unknown) => {
        await stayAwake();
        throw error;
      });
      if (kept !== undefined) await stayAwake();
      return kept;
    });
  }

  #wake(replica: ReplicaHandle, pooled: string): void {
    this.#pooled.set(replica.kernel, pooled);
    replica.wake();
    // Resend the replica's status in the next heartbeat even if unchanged: the gateway waits for
    // it.
    this.#told.delete(replica.kernel);
  }

  /**
   * Removes a replica's process, log and files, and if the kernel is `closed`, its copy in the
   * store. Does nothing if this host now has a replica with a different Raft member id.
   */
  stop(
    kernel: string,
    member: number,
    closed: boolean,
    successor: ReplacementLogInfo = {},
  ): Promise<void> {
    return this.#asTold(kernel, { member, comes: false }, async () => {
      if (!closed) await this.#protectUnread(kernel, (code) => !LASTING.includes(code));
      const replica = this.#replicas.get(kernel);
      if (replica !== undefined && replica.member !== member) return;
      if (!closed) await this.#setAside(kernel, successor);
      await this.#purge(kernel, closed).finally(() => closed && this.#deps.saver?.ended(kernel));
    });
  }

  /**
   * Rebuilds the kernel's Raft group from this replica's log alone, under the new member id `as`
   * and with a new process. Idempotent.
   */
  recoverFrom(kernel: string, member: number, as: number): Promise<void> {
    return this.#work.run(kernel, async () => {
      const { store, options } = this.#deps;
      if (this.#replicas.get(kernel)?.member === as) return;
      const replica = this.get(kernel, member);
      this.#replicas.delete(kernel);
      await replica.stop('leave');
      let failure: unknown;
      await recoverGroupFromLocalLog(store, kernel, options.host, as).catch((error) => {
        failure = error;
      });
      await this.#reopen(kernel);
      if (failure !== undefined) throw failure;
    });
  }

  /**
   * Restores the kernel on this host from the store, and resolves once its member exists. On
   * failure, the previous replica is kept.
   */
  restore(request: Extract<GatewayRequest, { t: 'restore-replica' }>): Promise<RestoreAnswer> {
    const { t: _t, pooled, ...beginning } = request;
    const { kernel } = beginning.meta;
    return this.#work.run(kernel, async () => {
      const { store, blobs, options } = this.#deps;
      await this.#protectUnread(kernel);
      const before = this.#replicas.get(kernel);
      refuseOlder(before, beginning.member);
      if (before === undefined) await this.#purge(kernel);
      await blobs.prepare(kernel);
      const ground: RestoreDependencies = {
        host: options.host,
        logs: store,
        fetch: (files) => blobs.fetchStored(kernel, files),
        clear: async () => {
          await this.#setAside(kernel);
          if (this.#replicas.delete(kernel)) await before?.stop('leave');
        },
      };
      try {
        const begun = await restoreGroupFromStore(ground, options.store, beginning);
        await this.#open(kernel, false, pooled, undefined);
        if (beginning.meta.visits) this.get(kernel).wake();
        options.log.info({ kernel, ...begun }, 'a kernel begins anew from the store');
        return { ...begun, report: this.get(kernel).report() };
      } catch (error) {
        if (before === undefined) await this.#purge(kernel);
        else if (!this.#replicas.has(kernel)) await this.#reopen(kernel);
        throw error;
      }
    });
  }

  /**
   * Copies the blobs of the state being forked to the new kernel's hosts, and returns that state.
   * This host need not be one of those hosts.
   */
  async fork(request: Extract<GatewayRequest, { t: 'fork-replica' }>): Promise<ForkedState> {
    const { blobs } = this.#deps;
    const { kernel, member, to, hosts } = request;
    const source = this.get(kernel, member);
    const state = await source.fork(request);
    await this.#work.run(to, async () => {
      try {
        await blobs.share(kernel, to, fileBlobsOf(state.delta.units), hosts);
        if (source.position().process === 'ready')
          await shareHashCacheWithFork(blobs.directory(to), fileBlobsOf(state.delta.units));
      } finally {
        if (!this.#replicas.has(to)) await blobs.remove(to);
      }
    });
    return state;
  }

  /** Reads a kernel's metadata from the store. Undefined if the store does not have it. */
  async stored(kernel: string): Promise<StoredKernelSummary | undefined> {
    const saved = await this.#deps.options.store?.latestTable(kernel);
    if (saved === undefined || saved.state.meta === null) return undefined;
    const { meta, epoch, executor, nextCell, nextIndex = nextCell, nextAttempt } = saved.state;
    const numbers = { epoch, executor, nextCell, nextIndex, nextAttempt, count: saved.state.count };
    return { meta, applied: saved.index, ...numbers };
  }

  /** Marks a replica as stopped, for `restartStopped`. */
  failed(kernel: string): void {
    this.#stopped.add(kernel);
  }

  /** Number of stopped replicas that may be reopened. */
  get stopped(): number {
    return this.#stopped.size;
  }

  /** Reopens stopped replicas and retries failed removals. Call once the cause is gone. */
  async restartStopped(): Promise<void> {
    const kernels = [...this.#stopped];
    this.#stopped.clear();
    await Promise.all(
      kernels.map((kernel) =>
        this.#work.run(kernel, async () => {
          if (this.#unremoved.has(kernel)) return this.#purge(kernel);
          const replica = this.#replicas.get(kernel);
          if (replica === undefined && !this.#unusable.has(kernel)) return;
          if ((replica?.latestMeta?.replicas ?? 1) > 1) this.#replicated.add(kernel);
          this.#replicas.delete(kernel);
          await Promise.resolve(replica?.stop('leave')).finally(() => this.#reopen(kernel));
        }),
      ),
    );
  }

  /** Reports from which a restarted gateway rebuilds its state. */
  reports(): KernelReport[] {
    const reports: KernelReport[] = [];
    this.each((replica) => {
      const report = replica.report();
      const replied = this.#replied.get(replica.kernel);
      if (replied === undefined) reports.push(report);
      else reports.push({ ...report, outputs: { ...report.outputs, replied } });
    });
    return reports;
  }

  outputsSeen(kernel: string, upTo: number, replied: number | undefined): void {
    this.#replicas.get(kernel)?.outputsSeen(upTo);
    if (replied !== undefined && this.#replicas.has(kernel)) this.#replied.set(kernel, replied);
  }

  /**
   * The replica statuses for a heartbeat: those that changed, and periodically all of them. While
   * the host `isQuiet`, only the status of a process with GPU memory can have urgent news.
   */
  positions(isQuiet: boolean): ReplicaHeartbeat[] {
    const heartbeat = this.#heartbeats++;
    const whole = heartbeat % FULL_REPORT_EVERY_HEARTBEATS === 0;
    const examinesAll = !isQuiet || heartbeat % QUIET_EVERY_HEARTBEATS === 0;
    const found: ReplicaHeartbeat[] = [];
    this.each((replica) => {
      if (!examinesAll && !replica.usesGpus) return;
      const position = replica.position();
      const { member, role, applied, process, pid, store, startFailure } = position;
      const facts = [
        store?.since,
        startFailure,
        position.memoryMb,
        position.isVerifying,
        position.verifyMb,
      ];
      const { kept, hasClaim, exhaustedCell, awaitedMb, wantsGpu, mayRunCallback } = position;
      const onGpus = [
        kept && JSON.stringify(kept),
        hasClaim,
        exhaustedCell,
        awaitedMb,
        position.awaitsRoom,
        wantsGpu,
        mayRunCallback,
      ];
      const said = [member, role, applied, process, pid, ...facts, ...onGpus].join(' ');
      const awaitsGpus =
        (position.lateGpus?.length ?? 0) > 0 || (wantsGpu ?? awaitedMb) !== undefined;
      if (!whole && !awaitsGpus && this.#told.get(replica.kernel) === said) return;
      this.#told.set(replica.kernel, said);
      found.push(position);
    });
    return found;
  }

  endingKernels(): string[] {
    const ending = this.#replicas.values().filter(({ isEnding }) => isEnding);
    return Array.from(ending, ({ kernel }) => kernel);
  }

  get mustSaveNow(): boolean {
    return this.#replicas.values().some(({ mustSaveNow }) => mustSaveNow);
  }

  /** Saves the cells that are not saved yet, of all kernels. Never rejects. */
  async saveLast(): Promise<void> {
    const replicas = [...this.#replicas.values()];
    // A suspended cell can be saved only on its GPUs, so each kernel leaves them once it is saved.
    const areGpusNeeded = replicas.some((replica) => replica.isSuspended);
    const save = async (replica: ReplicaHandle): Promise<void> => {
      await replica.saveLast?.();
      if (areGpusNeeded) await replica.freeGpus?.();
    };
    await Promise.all(replicas.map(save));
  }

  /** Stops all replicas, keeping their logs and files. */
  async close(): Promise<void> {
    await this.#preloader.close();
    await this.#work.settled();
    const { log } = this.#deps.options;
    await Promise.all(
      [...this.#replicas.values()].map((replica) =>
        replica
          .stop('leave')
          .catch((error) => log.error({ err: error, kernel: replica.kernel }, 'did not stop')),
      ),
    );
    this.#replicas.clear();
  }

  /**
   * Call before a request that may delete the kernel's log. A log that failed to open may be the
   * only copy, and its member id is unknown. If its error `mayPass`, this opens it or throws.
   */
  async #protectUnread(kernel: string, mayPass = isOfDisk): Promise<void> {
    const isUnread = (): boolean =>
      this.#unusable.has(kernel) && mayPass(this.#unusable.get(kernel)!.code);
    if (!isUnread() || this.#replicated.has(kernel)) return;
    await this.#reopen(kernel);
    if (isUnread()) throw this.#unusable.get(kernel);
  }

  async #reopen(kernel: string): Promise<void> {
    const { options, notify } = this.#deps;
    try {
      await this.#open(kernel, true, '', undefined);
      // Finish replaying the Raft log before the agent reports this kernel. Otherwise the gateway
      // would treat the replayed cells as new, and answer them again.
      await this.#replicas.get(kernel)?.settled();
    } catch (error) {
      const reason = asNbosError(error);
      this.#unusable.set(kernel, reason);
      if (!LASTING.includes(reason.code)) this.failed(kernel);
      options.log.error({ err: error, kernel }, 'a kernel of this host cannot be used');
      const { code, message } = reason;
      notify({ t: 'replica-failed', kernel, member: 0, code, message });
    }
  }

  async #open(
    kernel: string,
    niced: boolean,
    pooled: string,
    fresh: NewReplicaOptions | undefined,
  ): Promise<void> {
    const { options, store, peers, blobs, processes, saver, guard, notify, room } = this.#deps;
    await blobs.prepare(kernel);
    const directory = blobs.directory(kernel);
    this.#pooled.set(kernel, pooled);
    const replica = await options.openReplica(
      {
        kernel,
        store,
        peers,
        blobs,
        niced,
        saver,
        room,
        devices: guard.devicesOf(kernel),
        memory: this.#memory,
        preloader: this.#preloader,
        rests: this.#resting.has(kernel),
        notify: (notice, frames) => {
          if (notice.t === 'replica-failed') this.#heardFailure(kernel, notice);
          notify(notice, frames);
        },
        log: options.log,
        outputs: join(options.folder, 'outputs', kernel),
        makeRuntime: (
          meta,
          nicedNow,
          first,
          events,
          { isTemporary, isAhead = false, inherited } = {},
        ) => {
          const taken = first ? (this.#pooled.get(kernel) ?? '') : '';
          const runtime = {
            meta,
            latestMeta: () => this.#replicas.get(kernel)?.latestMeta,
            blobs: directory,
            niced: nicedNow,
            isAhead,
            events,
            watchdog: this.#watchdog,
            hostGpus: options.gpuAccess?.count ?? 0,
            makeRoom: (bytes: number, failures: number) =>
              this.#deps.diskRoom.onDisk(kernel, bytes, failures),
          };
          return processes.make(runtime, taken, isTemporary, inherited);
        },
      },
      fresh,
    );
    this.#unusable.delete(kernel);
    this.#stopped.delete(kernel);
    this.#replicas.set(kernel, replica);
  }

  #heardFailure(
    kernel: string,
    { code }: Extract<AgentNotification, { t: 'replica-failed' }>,
  ): void {
    if (code === 'replica-stopped' || isOfDisk(code)) this.failed(kernel);
  }

  /**
   * Call before a replica is deleted while its kernel goes on. If it has variables that exist
   * nowhere else, stops it and keeps them as a hibernated kernel. On failure the replica stays.
   */
  async #setAside(kernel: string, successor: ReplacementLogInfo = {}): Promise<void> {
    const { store, blobs, options } = this.#deps;
    const { host, log } = options;
    const replica = this.#replicas.get(kernel);
    if (replica === undefined) return;
    const report = replica.report();
    if (!mayBeLastCopy(report, successor)) return;
    const share: SalvageDependencies['share'] = (to, files) =>
      blobs.share(kernel, to, files, [host]);
    this.#replicas.delete(kernel);
    try {
      await replica.stop('leave');
      const copy = await salvageLogAsNewKernel({ host, logs: store, share }, report, successor);
      if (copy === undefined || this.#replicas.has(copy)) return;
      log.warn({ kernel, copy }, 'a kernel went on without this log, which is kept as a copy');
      await this.#resting.add(copy);
      await this.#work.run(copy, () => this.#reopen(copy));
    } catch (error) {
      await this.#reopen(kernel);
      throw error;
    }
  }

  async #purge(kernel: string, isClosed = false): Promise<void> {
    const { store, blobs, options } = this.#deps;
    const replica = this.#replicas.get(kernel);
    this.#replicas.delete(kernel);
    this.#unusable.delete(kernel);
    this.#stopped.delete(kernel);
    this.#told.delete(kernel);
    this.#pooled.delete(kernel);
    this.#replied.delete(kernel);
    this.#replicated.delete(kernel);
    try {
      await replica?.stop('purge', isClosed);
      await store.remove(kernel);
      await blobs.remove(kernel);
      await rm(join(options.folder, 'outputs', kernel), { recursive: true, force: true });
      await this.#resting.remove(kernel);
      this.#unremoved.delete(kernel);
    } catch (error) {
      this.#unremoved.add(kernel);
      this.failed(kernel);
      // Delete the blobs anyway: they may be filling the disk, which makes deleting the log fail.
      await blobs.remove(kernel);
      throw error;
    }
  }

  /**
   * Queues a start or stop. A start rejects if a later request stops it or starts another member.
   */
  #asTold(kernel: string, asked: Asked, work: () => Promise<void>): Promise<void> {
    const all = this.#asked.getOrInsert(kernel, []);
    all.push(asked);
    return this.#work.run(kernel, async () => {
      all.shift();
      if (all.length === 0) this.#asked.delete(kernel);
      const { member, comes } = asked;
      const isOver = all.some((later) => later.comes !== (later.member === member));
      if (comes && isOver) throw this.#unknown(kernel);
      await work();
    });
  }

  #unknown(kernel: string): NbosError {
    return new NbosError(
      'kernel-unknown',
      `host ${this.#deps.options.host} has no replica of kernel ${kernel}`,
      'It may have moved; `nbos kernels` shows where its replicas are.',
    );
  }
}

/** Member ids only increase, so a request for a lower one comes from an outdated gateway. */
function refuseOlder(here: ReplicaHandle | undefined, member: number): void {
  if (here === undefined || here.member <= member) return;
  throw new NbosError(
    'change-refused',
    `replica ${member} of kernel ${here.kernel} must not replace the newer replica ${here.member}`,
    'The gateway learns of the newer one from the next heartbeat.',
  );
}

export function asNbosError(error: unknown): NbosError {
  if (error instanceof NbosError) return error;
  return new NbosError('agent-failed', error instanceof Error ? error.message : String(error));
}
