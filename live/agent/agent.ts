import { mkdir, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import pLimit from 'p-limit';
import { runInBackground } from '../../util/async/background.ts';
import { PeriodicTimer } from '../../util/async/periodic.ts';
import { DiskBallast } from '../../util/files/disk-ballast.ts';
import { keyProof } from '../protocol/keys/key-proof.ts';
import type { LogEntry } from '../protocol/log/entries.ts';
import { bracketIpv6 } from '../protocol/wire/addresses.ts';
import type { WireMessageHead } from '../protocol/wire/codec.ts';
import { startIterationTimer } from '../protocol/wire/event-loop-timing.ts';
import { type AgentHello, WIRE_FORMAT } from '../protocol/wire/messages.ts';
import {
  type Agent,
  type AgentOptions,
  type HostListAndOptions,
  LOOPBACK_PEER_ADDRESS,
} from './agent-options.ts';
import { ReplicatedBlobStore } from './blobs/blobs.ts';
import { waitUntilDrained } from './drain-wait.ts';
import { GatewayMessageDispatcher } from './gateway-message-dispatcher.ts';
import { GpuAccessGuard } from './gpu/gpu-access-guard.ts';
import { GpuHealthMonitor } from './gpu/gpu-health.ts';
import { hostCpusAndMemory } from './gpu/read-host-ram-limit.ts';
import { GpuFeatureTrials } from './gpu-trials/gpu-feature-trials.ts';
import { GrantClient } from './grants/kernel-rights-client.ts';
import { AgentHealthMonitor } from './health-monitor.ts';
import type { ForwardedEntriesReply, ReplicaHandle } from './interfaces.ts';
import { removeTree } from './kernel/remove-folder-tree.ts';
import { AGENT_LIMITS, type AgentLimits } from './limits.ts';
import { LinkFaultInjector } from './links/fault-injector.ts';
import { GatewayLink } from './links/gateway-link.ts';
import { GatewayVoter } from './links/gateway-voter.ts';
import { PeerLinks, type PeerLinksOptions } from './links/peers.ts';
import { truncateReports } from './links/truncate-reports.ts';
import { PrewarmedProcessPool } from './prewarm-pool.ts';
import { LevelDbLogStore } from './raft/log-store.ts';
import { DiskFullRestarter } from './replica/disk-full-restarter.ts';
import { HostReplicas } from './replica/host-replicas.ts';
import { HostStoreSaver } from './saving/host-saver.ts';
import { readAgentState, writeAgentState } from './stored-agent-state.ts';
import { Ticker } from './ticker.ts';
import { UndoStatePruner } from './undo/undo-state-pruner.ts';

/** Disk space held for the logs. One compaction of LevelDB can need half of it. */
const LOG_RESERVE_BYTES = 64 * 2 ** 20;

/**
 * Starts a host's agent: reopens the replicas on its disk, then connects to the gateway in the
 * background. Throws `data-locked`, `log-corrupt`, `port-taken`, `file-unwritable`.
 */
export async function startAgent(options: AgentOptions): Promise<Agent> {
  const limits = { ...AGENT_LIMITS, ...options.limits };
  if (options.gpuAccess?.isUnified) limits.parking = 0;
  const { folder, log, runtimes } = options;
  const root = join(options.runtimeDir, options.host);
  for (const part of ['blobs', 'resting'])
    await mkdir(join(folder, part), { recursive: true, mode: 0o700 });
  await mkdir(root, { recursive: true, mode: 0o700 });
  const reserve = new DiskBallast(folder, LOG_RESERVE_BYTES);
  const waitsForRoom = (kernel: string): boolean => running.waitsForRoom(kernel);
  const store = await LevelDbLogStore.open(join(folder, 'log'), log, waitsForRoom).catch(
    (error) => {
      reserve.close();
      throw error;
    },
  );
  const running = new RunningAgent(options, limits, store, reserve);
  try {
    const ended = await runtimes.endLeftovers(root);
    if (ended.length > 0) log.warn({ pids: ended }, 'ended processes that were left over');
    await removeTree(join(folder, 'spool'));
    await running.start(root);
    return running;
  } catch (error) {
    await running.close();
    throw error;
  }
}

function portOf(endpoint: string): string {
  return endpoint.slice(endpoint.lastIndexOf(':') + 1);
}

function now(): number {
  return performance.now();
}

class RunningAgent implements Agent {
  readonly host: string;
  readonly #options: AgentOptions;
  readonly #limits: AgentLimits;
  readonly #store: LevelDbLogStore;
  readonly #reserve: DiskBallast;
  readonly #faults: LinkFaultInjector;
  #peers: PeerLinks | undefined;
  #blobs: ReplicatedBlobStore | undefined;
  #processes: PrewarmedProcessPool | undefined;
  #grants: GrantClient | undefined;
  #replicas: HostReplicas | undefined;
  #saver: HostStoreSaver | undefined;
  #link: GatewayLink | undefined;
  #dispatcher: GatewayMessageDispatcher | undefined;
  #ticker: Ticker | undefined;
  #heartbeats: PeriodicTimer | undefined;
  #known: HostListAndOptions = { hosts: [], revoked: [] };
  readonly #silent = new Set<string>();
  readonly #remembering = pLimit(1);
  #closed = false;
  #isLeaving = false;
  #isFullByFault = false;
  #restarts: DiskFullRestarter | undefined;
  #diskRoom: UndoStatePruner | undefined;
  #vitals: AgentHealthMonitor | undefined;
  #guard: GpuAccessGuard | undefined;
  #gpuHealth: GpuHealthMonitor | undefined;
  /**
   * performance.now() before which no peer is reported as silent, so that peers have time to
   * connect after this agent starts.
   */
  #watchesFrom = 0;

  constructor(
    options: AgentOptions,
    limits: AgentLimits,
    store: LevelDbLogStore,
    reserve: DiskBallast,
  ) {
    this.#reserve = reserve;
    this.host = options.host;
    this.#options = options;
    this.#limits = limits;
    this.#store = store;
    this.#faults = new LinkFaultInjector((error) =>
      options.log.warn({ err: error }, 'a late message could not be handled'),
    );
  }

  async start(root: string): Promise<void> {
    const options = this.#options;
    const { folder, host, log, runtimes } = options;
    const memory = await readAgentState(folder);
    const peers = await this.#listen(memory.peer);
    this.#peers = peers;
    const { saveAfterMs, savesAtOnce, storeCheckMs, orphanMs } = this.#limits;
    const diskRoom = new UndoStatePruner(folder, (work) => this.#replicas?.each(work), log);
    this.#diskRoom = diskRoom;
    const blobs = new ReplicatedBlobStore(
      host,
      join(folder, 'blobs'),
      (to, message, frames) => peers.send(to, message, frames),
      log,
      this.#limits,
      options.store,
      (kernel, bytes) => void diskRoom.onDisk(kernel, bytes),
    );
    this.#blobs = blobs;
    const limits = { settleMs: saveAfterMs, atOnce: savesAtOnce, checkMs: storeCheckMs };
    const onFull = (kernel: string, bytes: number): void => diskRoom.inStore(kernel, bytes);
    const saver =
      options.store &&
      new HostStoreSaver({ store: options.store, blobs, log, now, limits, onFull });
    this.#saver = saver;
    const notify = (...said: Parameters<GatewayLink['notify']>): void => {
      this.#ticker?.wake();
      this.#link?.notify(...said);
    };
    if (options.asksGrants) this.#grants = new GrantClient(notify, options.setup);
    const processes = new PrewarmedProcessPool(runtimes, root, orphanMs, notify, log, this.#grants);
    this.#processes = processes;
    const guard = new GpuAccessGuard(
      options.capacity.gpus,
      options.gpuAccess,
      log,
      this.#limits,
      () => this.#heartbeat(),
      this.#trials(processes, blobs),
    );
    this.#guard = guard;
    this.#gpuHealth = new GpuHealthMonitor(guard, options.gpuAccess, this.#limits, log);
    const replicas = new HostReplicas({
      options,
      store: this.#store,
      peers,
      blobs,
      processes,
      saver,
      guard,
      notify,
      diskRoom,
      room: () => this.#link?.window.room(),
    });
    this.#replicas = replicas;
    this.#restarts = new DiskFullRestarter(replicas, folder, log, now, this.#limits);
    this.#known = { hosts: memory.hosts, revoked: memory.revoked ?? [], options: memory.options };
    peers.setHosts(memory.hosts);
    this.#options.onHosts?.(this.#known, 'memory');
    await writeAgentState(folder, { v: 1, peer: peers.endpoint, ...this.#known });
    await replicas.recover();
    await this.#removeStrayBlobs(blobs, replicas);
    this.#greet(replicas, processes, await GatewayVoter.open(folder));
    for (const [kernel, { code, message }] of replicas.unusable())
      notify({ t: 'replica-failed', kernel, member: 0, code, message });
    this.#vitals = new AgentHealthMonitor({
      folder,
      log,
      ...this.#limits,
      longestSync: () => this.#store.longestSync(),
      stopped: () => replicas.stopped,
      storeLosses: () => saver?.losses ?? 0,
      unguarded: () => this.#unguarded(),
      users: () => runtimes.userGroups?.report(),
      standbyEndpoint: () => this.#link?.standbyEndpoint,
      hasContainers: this.#options.runtimes.hasContainers === true,
    });
    this.#watchesFrom = performance.now() + this.#limits.hostGoneMs;
    this.#ticker = new Ticker({
      limits: this.#limits,
      tick: (lateMs) => this.#tick(lateMs),
      isBusy: () =>
        replicas.isBusy || guard.isBusy || saver?.isBusy === true || saver?.isSaveNear === true,
    });
    this.#ticker.wake();
    this.#heartbeats = new PeriodicTimer(this.#limits.hostBeatMs, () => this.#heartbeat());
  }

  #trials(
    processes: PrewarmedProcessPool,
    blobs: ReplicatedBlobStore,
  ): GpuFeatureTrials | undefined {
    const { gpuAccess: access, folder, log } = this.#options;
    if (access?.models === undefined) return undefined;
    return new GpuFeatureTrials({
      access,
      models: access.models,
      folder,
      log,
      makeRuntime: (meta, events) =>
        processes.makeOwn({ meta, events, blobs: blobs.directory(meta.kernel) }),
      removeFiles: (kernel) => blobs.remove(kernel),
    });
  }

  get peer(): string {
    const { advertise, advertisePort } = this.#options.reach ?? LOOPBACK_PEER_ADDRESS;
    const port = advertisePort || portOf(this.#peers?.endpoint ?? '');
    return `tcp://${bracketIpv6(advertise)}:${port}`;
  }

  waitsForRoom(kernel: string): boolean {
    return !this.#closed && this.#replicas?.find(kernel)?.isIrreplaceable === true;
  }

  async handOver(): Promise<void> {
    const { handOverMs, handOverQuietMs } = this.#limits;
    if (this.#closed || this.#replicas === undefined || handOverMs === 0) return;
    this.#isLeaving = true;
    const isMoving = (): boolean => this.#dispatcher?.isMovedFrom ?? false;
    await waitUntilDrained(this.#replicas, handOverMs, handOverQuietMs, isMoving);
    if (this.#replicas.mustSaveNow)
      this.#options.log.warn(
        'running cells are interrupted now, because the hosts needed to save them are stopping too',
      );
  }

  async close(): Promise<void> {
    if (!this.#closed) await this.#replicas?.saveLast();
    if (this.#closed) return;
    this.#stopClocks();
    await Promise.all([this.#replicas?.close(), this.#processes?.close(), this.#guard?.close()]);
    await this.#options.runtimes.close?.();
    await this.#saver?.close();
    this.#cutLinks();
    await this.#store.close();
    const { runtimeDir } = this.#options;
    await removeTree(join(runtimeDir, this.host));
    // Succeeds only for the last agent that uses the shared directory.
    await rmdir(runtimeDir).catch(() => undefined);
  }

  async leave(): Promise<void> {
    if (this.#closed) return;
    this.#stopClocks();
    this.#cutLinks();
    await this.#saver?.close();
    await this.#store.close();
  }

  #stopClocks(): void {
    this.#closed = true;
    this.#dispatcher?.close();
    this.#grants?.close();
    this.#ticker?.stop();
    this.#heartbeats?.stop();
  }

  #cutLinks(): void {
    this.#link?.close();
    this.#blobs?.close();
    this.#peers?.close();
    this.#faults.close();
    this.#reserve.close();
  }

  /**
   * Listens for other agents, on the endpoint that they already know (`known`) if it is still free.
   */
  async #listen(known: string): Promise<PeerLinks> {
    const { host, keys, allowed, log, nearby, reach = LOOPBACK_PEER_ADDRESS } = this.#options;
    const on = `tcp://${bracketIpv6(reach.listen)}:`;
    const isKnown = reach.port === 0 && known.startsWith(on);
    const options: PeerLinksOptions = {
      host,
      keys,
      allowed,
      log,
      nearby,
      endpoint: isKnown ? known : `${on}${reach.port}`,
      deferred: reach.deferred,
      faults: this.#faults,
      beatMs: this.#limits.hostBeatMs,
      forwardMs: this.#limits.forwardMs,
      onRaft: (kernel, messages, from) => this.#addressed(kernel)?.step(messages, from),
      onForward: (kernel, entries) => this.#proposeFor(kernel, entries),
      onDescribe: (request) => this.#addressed(request.kernel)?.describe(request),
      onBlob: (from, message, frames) => this.#blobs?.take(from, message, frames),
      onDown: (down) => this.#blobs?.linkDown(down),
      gatewayHeardAt: () => this.#link?.heardAt ?? Number.NEGATIVE_INFINITY,
      endingKernels: () => this.#replicas?.endingKernels() ?? [],
    };
    try {
      return await PeerLinks.listen(options);
    } catch (error) {
      if (!isKnown) throw error;
      return PeerLinks.listen({ ...options, endpoint: `${on}0` });
    }
  }

  /**
   * Finds the replica that a peer's message is for. Also wakes the ticker, because the message may
   * start work that depends on frequent ticks.
   */
  #addressed(kernel: string): ReplicaHandle | undefined {
    this.#ticker?.wake();
    return this.#replicas?.find(kernel);
  }

  async #proposeFor(kernel: string, entries: readonly LogEntry[]): Promise<ForwardedEntriesReply> {
    const replica = this.#addressed(kernel);
    return replica?.proposeHere(entries) ?? { ok: false, code: 'unknown-kernel', leader: '' };
  }

  #greet(replicas: HostReplicas, processes: PrewarmedProcessPool, following: GatewayVoter): void {
    const { gateway, keys, log, nearby, workspace } = this.#options;
    const { heldNotices, heldBytes, outputWindowBytes } = this.#limits;
    const dispatcher = new GatewayMessageDispatcher({
      workspace,
      reportBytes: this.#limits.reportBytes,
      replicas,
      processes,
      following,
      log,
      grants: this.#grants,
      setup: this.#options.setup,
      logReader: this.#options.logReader,
      userGroups: this.#options.runtimes.userGroups,
      faults: this.#faults,
      answer: (answer, request) => {
        this.#ticker?.wake();
        this.#link?.answer(answer, request);
      },
      reconnect: () => this.#link?.reconnect(),
      setHosts: (known) => this.#learnHosts(known),
      setFull: (full) => {
        this.#isFullByFault = full;
        this.#store.setFull(full);
        this.#blobs?.setFull(full);
      },
    });
    this.#dispatcher = dispatcher;
    this.#link = new GatewayLink({
      gateway,
      keys,
      log,
      nearby,
      heldNotices,
      heldBytes,
      outputWindowBytes,
      faults: this.#faults,
      hello: () => this.#hello(replicas, processes),
      onRefused: this.#options.onRefused,
      onMessage: (head: WireMessageHead, frames) => {
        if (head.t !== 'gateway-beat') this.#ticker?.wake();
        dispatcher.take(head, frames);
      },
    });
  }

  #hello(replicas: HostReplicas, processes: PrewarmedProcessPool): AgentHello {
    const { host, keys, capacity, gateway, workspace, storeUrl } = this.#options;
    return {
      t: 'hello',
      v: WIRE_FORMAT,
      host,
      pid: process.pid,
      peer: this.peer,
      key: keys.publicKey,
      proof: keyProof(keys, gateway.key, 'agent'),
      hasOtherGateways: (gateway.others ?? []).length > 0,
      ...(workspace === undefined ? {} : { workspace }),
      ...(this.#grants && { grants: process.getuid?.() === 0 ? 'any-account' : 'own-account' }),
      hasContainers: this.#options.runtimes.hasContainers,
      openNetwork: this.#options.runtimes.openNetwork,
      knowsAskedGpus: true,
      ...(this.#options.setup && { describesSetup: true }),
      ...(this.#options.logReader && { offersLog: true }),
      ...this.#guard?.report(undefined),
      ...capacity,
      machine: hostCpusAndMemory(this.#options.runtimes.hasContainers === true),
      ...this.#unguarded(),
      ...(storeUrl === undefined ? {} : { store: storeUrl }),
      kernels: truncateReports(replicas.reports(), this.#limits.reportBytes),
      unreadLogs: replicas.unreadLogs(),
      pooled: processes.names(),
    };
  }

  #unguarded(): Pick<AgentHello, 'unguardedGpus'> {
    const reason = this.#options.gpuAccess?.reason;
    return reason === undefined ? {} : { unguardedGpus: reason };
  }

  #learnHosts(known: HostListAndOptions): void {
    const { folder, log } = this.#options;
    const changed = JSON.stringify(known) !== JSON.stringify(this.#known);
    this.#known = known;
    // Revoke keys before closing links, so that a revoked host cannot reconnect.
    this.#options.onHosts?.(known, 'gateway');
    this.#peers?.shutOut(known.revoked);
    this.#peers?.setHosts(known.hosts);
    if (!changed) return;
    const remembered = this.#remembering(() =>
      writeAgentState(folder, { v: 1, peer: this.#peers?.endpoint ?? '', ...known }),
    );
    runInBackground(log, 'the other hosts could not be remembered', remembered);
  }

  #tick(lateMs: number): void {
    startIterationTimer();
    this.#vitals?.tick(lateMs);
    this.#replicas?.each((replica) => replica.tick());
    this.#saver?.tick();
  }

  #heartbeat(): void {
    this.#ticker?.heartbeat();
    this.#link?.leaveSilent(this.#limits.gatewayGoneMs);
    const { timeLimitMs, withoutGatewayMs } = this.#limits;
    const silentMs = now() - Math.max(this.#watchesFrom, this.#link?.heardAt ?? 0);
    if (withoutGatewayMs > 0 && silentMs > withoutGatewayMs) this.#options.onAbandoned?.();
    const positions = this.#replicas?.positions(this.#ticker?.isQuiet === true) ?? [];
    const memory = this.#vitals?.nextMemory();
    const unheard = this.#peers?.unheard() ?? [];
    this.#link?.notify({
      t: 'agent-beat',
      at: performance.now(),
      positions,
      ...(timeLimitMs > 0 ? { timeLimitMs } : {}),
      ...this.#vitals?.next(),
      ...memory,
      ...this.#guard?.report(memory?.memory),
      ...this.#gpuHealth?.next(),
      ...(unheard.length > 0 && { unheard }),
      ...(this.#isLeaving ? { leaves: true } : {}),
    });
    if (!this.#isFullByFault) void this.#restarts?.poll();
    this.#diskRoom?.poll();
    if (this.#replicas?.size) void this.#reserve.refill().then(() => this.#store.reserveRoom());
    this.#watchHosts();
  }

  /** Tells replicas about hosts that stopped responding: idle Raft groups run no timers. */
  #watchHosts(): void {
    const peers = this.#peers;
    if (peers === undefined || performance.now() < this.#watchesFrom) return;
    const before = performance.now() - this.#limits.hostGoneMs;
    for (const host of peers.hosts()) {
      if (peers.lastContact(host) > before) this.#silent.delete(host);
      else if (!this.#silent.has(host)) {
        this.#silent.add(host);
        this.#ticker?.wake();
        this.#replicas?.each((replica) => replica.hostGone(host));
      }
    }
  }

  /** Deletes the blobs of kernels that ended while this host was down. */
  async #removeStrayBlobs(blobs: ReplicatedBlobStore, replicas: HostReplicas): Promise<void> {
    const unusable = new Set(Array.from(replicas.unusable(), ([kernel]) => kernel));
    for (const kernel of await blobs.kernels())
      if (replicas.find(kernel) === undefined && !unusable.has(kernel)) await blobs.remove(kernel);
  }
}
