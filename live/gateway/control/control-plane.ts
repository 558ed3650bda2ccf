import type { Logger } from 'pino';
import type { Config } from '../../../core/config/options.ts';
import type { SchedulerEffect } from '../../../core/effects.ts';
import type { SchedulerEvent } from '../../../core/events.ts';
import type { Policy } from '../../../core/policies/policy.ts';
import { SchedulerCore } from '../../../core/scheduler.ts';
import type { CellOrJobOutcome } from '../../../core/status/cell-or-job-outcome.ts';
import type {
  AgentHello,
  AgentNotification,
  HostOptionValues,
} from '../../protocol/wire/messages.ts';
import { ConditionWaiters } from '../condition-waiters.ts';
import type { GatewayLimits } from '../limits.ts';
import type { AgentConnections } from './agent-connections.ts';
import { AgentMessageDispatcher } from './agent-message-dispatcher.ts';
import { BetweenCellGpuRequests } from './cells/between-cell-gpus.ts';
import { CellAdmission } from './cells/cell-admission.ts';
import { CellEffectRunner } from './cells/cell-effect-runner.ts';
import { CellLimitEnforcer } from './cells/cell-limits.ts';
import { GpuRequestLimits } from './cells/gpu-request-limits.ts';
import { InputPromptTracker } from './cells/input-prompts.ts';
import { LogProposalQueue } from './cells/log-proposal-queue.ts';
import { CellLogReconciler } from './cells/log-reconciler.ts';
import { NotebookStateResolver } from './cells/notebook-state.ts';
import type { TakeGpusMode } from './cells/on-demand-gpus.ts';
import { RefusedCellResponder } from './cells/refused-cell-replies.ts';
import { SaveBeforeMove } from './cells/save-before-move.ts';
import { SuspensionNotices } from './cells/suspension-notices.ts';
import { SuspensionReconciler } from './cells/suspension-reconciler.ts';
import { UnsavedResultStore } from './cells/unsaved-results.ts';
import { WaitNotices } from './cells/wait-notices.ts';
import { AdminInterventions, type InterventionsFile } from './delivery/admin-interventions.ts';
import { MessageDelivery } from './delivery/delivery.ts';
import type { CellFileStore } from './delivery/stored-cells.ts';
import type { GatewayDependencies } from './dependencies.ts';
import { EffectDispatcher } from './effect-dispatcher.ts';
import { HostDriftChecker } from './hosts/account-and-package-drift.ts';
import { DrainedHosts, type DrainedHostsListener } from './hosts/drained-hosts.ts';
import { ExpiringHostReplacer } from './hosts/expiring-hosts.ts';
import { reportGpuMemory } from './hosts/gpu-memory-reports.ts';
import { reportKeptGpus } from './hosts/gpus-held-between-cells.ts';
import { HostRegistry, type HostRegistryCallbacks } from './hosts/host-registry.ts';
import { PartitionDetector } from './hosts/partition-detector.ts';
import { PrewarmPools } from './hosts/prewarm-pools.ts';
import type { Provisioner, ProvisionerHostView } from './hosts/provisioner.ts';
import { ProvisioningController } from './hosts/provisioning-controller.ts';
import {
  type GiveUpReplicaCallback,
  kernelsRunningOn,
  noMajorityNotice,
  runningCellOutageNotice,
  updateSilentHostWait,
} from './hosts/silent-hosts.ts';
import { ArchivedKernels, type ArchivedKernelsFile } from './kernel-actions/archived-kernels.ts';
import { forkKernel } from './kernel-actions/forks.ts';
import { IdleBatch } from './kernel-actions/idle-batch.ts';
import { KernelControl, type KernelControlOptions } from './kernel-actions/kernel-control.ts';
import { type KernelHostsFile, LastKnownKernelHosts } from './kernel-actions/last-known-hosts.ts';
import { LifecycleRunner } from './kernel-actions/lifecycle-runner.ts';
import { KernelMessageRouter } from './kernel-actions/message-router.ts';
import {
  NotebookRequestHandler,
  type NotebookRequestHandlerOptions,
} from './kernel-actions/notebook-requests.ts';
import { ProcesslessResponder } from './kernel-actions/processless-responder.ts';
import { QuorumLossRecovery } from './kernel-actions/quorum-recovery.ts';
import { offerVariablesForRestore } from './kernel-actions/restore-from-notebook.ts';
import { StartupRecovery } from './kernel-actions/startup-recovery.ts';
import type { LiveKernel } from './kernels/kernel.ts';
import { KernelTable } from './kernels/kernel-table.ts';
import type { ReplicaRecord } from './kernels/lifecycle-state.ts';
import type { NotebookLocator } from './kernels/notebook-locator.ts';
import type { KernelSpecs } from './kernels/service-interface.ts';
import { QuotaEnforcer, type QuotaEnforcerOptions } from './quotas.ts';
import { SchedulerLoop } from './scheduler-loop.ts';

/** The scheduling policy, limits and I/O adapters from which a ControlPlane is built. */
export interface ControlPlaneOptions {
  policy: Policy;
  config: Config;
  links: AgentConnections;
  log: Logger;
  limits: GatewayLimits;
  /** Creates what starts and stops hosts. Undefined if the set of hosts is fixed. */
  provisioner?: ((hosts: ProvisionerHostView) => Provisioner) | undefined;
  /** ids of the hosts that belong to the system, in order */
  hosts: readonly string[];
  specs: () => Promise<KernelSpecs>;
  locate: NotebookLocator;
  ownSpecs?: KernelControlOptions['ownSpecs'];
  /** Maps a user name in an older kernel's log to the user's current name. */
  ownerOf?: (user: string) => string;
  /** A notice about the kernel's secrets to show with its next cell, or ''. */
  secretsNotes?: (kernel: LiveKernel) => readonly string[];
  takeGpus?: TakeGpusMode | undefined;
  clock: () => number;
  /** Called when the scheduler has failed. The caller must replace this ControlPlane. */
  onBroken: (error: unknown) => void;
  /** Public keys of revoked hosts. */
  revoked: () => readonly string[];
  hostOptions?: HostOptionValues | undefined;
  /** State that survives a gateway restart. Nothing is persisted if omitted. */
  files?:
    | {
        quotas?: QuotaEnforcerOptions['file'];
        usage?: QuotaEnforcerOptions['history'];
        archived?: ArchivedKernelsFile;
        homes?: KernelHostsFile;
        interventions?: InterventionsFile;
        cells?: CellFileStore;
      }
    | undefined;
  /**
   * Creates the callbacks that record what the gateway does. Called after all components exist, and
   * before the scheduler's first event.
   */
  witness?: ((controlPlane: ControlPlane) => Partial<ControlPlaneObservers>) | undefined;
}

/** Callbacks through which the control plane has its events journaled and its changes persisted. */
export interface ControlPlaneObservers {
  /** Called before the scheduler processes an event of this time. */
  beforeStep(at: number): void;
  /** Called after the scheduler has processed an event, before its effects are performed. */
  readonly observers: readonly ((
    event: SchedulerEvent,
    effects: readonly SchedulerEffect[],
  ) => void)[];
  /** Called when a kernel gets its session number in the scheduler, or is renamed. */
  named(kernel: LiveKernel): void;
  /** Called at each check of the hosts' heartbeats. */
  tick(): void;
  /** A cell or job has ended. `owner` is given for a job, and `count` for a numbered cell. */
  ended(
    session: number,
    cell: number,
    outcome: CellOrJobOutcome,
    about: { owner?: string; count?: number | undefined },
  ): void;
  /** A kernel was deleted. */
  removed(kernel: string): void;
  /** The set of drained hosts has changed. */
  drained: DrainedHostsListener;
}

/**
 * The gateway's control plane: wires up all components between the agent links and the Jupyter API.
 * It opens no sockets or files itself. After `start`, messages from agents enter through `hello`
 * and `notice`, and client requests through `kernels`.
 */
export class ControlPlane {
  readonly loop: SchedulerLoop;
  readonly table: KernelTable;
  readonly hosts: HostRegistry;
  readonly drains: DrainedHosts;
  readonly differences: HostDriftChecker;
  readonly gaps: PartitionDetector;
  readonly provisioning: ProvisioningController;
  readonly kernels: KernelControl;
  readonly idleBatch: IdleBatch;
  readonly fork: NotebookRequestHandlerOptions['fork'];
  readonly recovery: StartupRecovery;
  readonly recover: QuorumLossRecovery;
  readonly delivery: MessageDelivery;
  readonly waiting: WaitNotices;
  readonly states: NotebookStateResolver;
  readonly interventions: AdminInterventions;
  readonly recordOutcome: ControlPlaneObservers['ended'] = (...ended) =>
    this.#witness.ended?.(...ended);
  readonly limits: GatewayLimits;
  draining = false;
  moveEveryCell = false;
  readonly #gpuReturns: BetweenCellGpuRequests;
  readonly #cells: CellEffectRunner;
  readonly #reconciler: CellLogReconciler;
  readonly #cellLimits: CellLimitEnforcer;
  readonly #timeLimits: ExpiringHostReplacer;
  readonly #refusals: RefusedCellResponder;
  readonly #driver: EffectDispatcher;
  readonly #suspensions: SuspensionReconciler;
  readonly #notices: AgentMessageDispatcher;
  readonly #archived: ArchivedKernels;
  readonly #unseen: UnsavedResultStore;
  readonly suspensionNotices: SuspensionNotices;
  readonly quotas: QuotaEnforcer;
  readonly prompts: InputPromptTracker;
  readonly allowance: GpuRequestLimits;
  readonly lifecycle: LifecycleRunner;
  readonly waiters = new ConditionWaiters();
  readonly #witness: Partial<ControlPlaneObservers>;
  readonly #giveUp: GiveUpReplicaCallback = (kernel, member) =>
    this.#memberLost(kernel, member, 'given-up');

  /** Builds the components in dependency order. Each picks what it needs from `base`. */
  constructor(options: ControlPlaneOptions) {
    const { links, log, limits, config, specs, files, hosts: expected } = options;
    this.limits = limits;
    const onRemoved = (id: string): void => {
      options.files?.cells?.removeKernel(id);
      this.#witness.removed?.(id);
    };
    const table = new KernelTable(onRemoved, options.ownerOf);
    const unseen = new UnsavedResultStore(options.files?.cells);
    this.#unseen = unseen;
    this.table = table;
    const loop = new SchedulerLoop({
      core: SchedulerCore.create(config, options.policy),
      clock: options.clock,
      userOf: (session) => table.userNumberOf(session),
      log,
      perform: (event, effects) => this.#perform(event, effects, log),
      beforeStep: (at) => this.#witness?.beforeStep?.(at),
      onBroken: options.onBroken,
    });
    this.loop = loop;
    const base: GatewayDependencies = {
      loop,
      table,
      links,
      log,
      limits,
      specs,
      expected,
      waiters: this.waiters,
      isPerCell: options.policy.container !== 'session',
      isUp: (host) => this.hosts.isUp(host),
      isHeard: (host) => this.hosts.isHeard(host),
      isApart: (host) =>
        loop.core.state.hosts[this.hosts.get(host)?.number ?? -1]?.isApart === true,
      isOutOfReach: (kernel) => this.#isOutOfReach(kernel),
      isDraining: () => this.draining,
      onNamed: (kernel) => this.#witness.named?.(kernel),
      notifyLifecycle: (kernel, event) => this.lifecycle.step(kernel, event),
    };
    const proposals = new LogProposalQueue(base);
    this.quotas = new QuotaEnforcer({
      ...base,
      propose: (id, entry) => proposals.propose(base.table.get(id)!, entry),
      loads: () =>
        this.hosts.all().flatMap(({ id, memory }) => (base.isUp(id) && memory?.users) || []),
      file: files?.quotas,
      history: files?.usage,
    });
    const hosts = new HostRegistry({
      ...limits,
      ...base,
      monotone: () => performance.now(),
      revoked: options.revoked,
      hostOptions: options.hostOptions,
      events: this.#hostEvents(),
    });
    this.hosts = hosts;
    this.differences = new HostDriftChecker(hosts, links);
    this.gaps = new PartitionDetector({ ...base, hosts, giveUp: this.#giveUp });
    this.drains = new DrainedHosts(loop, (...hosts) => this.#witness.drained?.(...hosts));
    this.provisioning = new ProvisioningController({
      ...base,
      hosts,
      drains: this.drains,
      provisioner: options.provisioner,
      max: config.hosts,
      recovered: () => this.recovery.done,
      isRecovered: () => this.recovery.isDone,
      isDiscardingOn: (host) => this.lifecycle.isDiscardingOn(host),
    });
    const pools = new PrewarmPools({ ...base, hosts });
    const delivery = new MessageDelivery({
      ...limits,
      ...base,
      onStatusAsked: (kernel, message) => notebookRequests.fromProcess(kernel, message),
    });
    this.delivery = delivery;
    const { quotas, provisioning } = this;
    const allowance = new GpuRequestLimits({
      ...base,
      hosts,
      provisioning,
      quotas,
      takeGpus: options.takeGpus ?? 'always',
    });
    this.allowance = allowance;
    const suspensionNotices = new SuspensionNotices({ loop, table, hosts, delivery });
    this.suspensionNotices = suspensionNotices;
    this.waiting = new WaitNotices(
      loop.core,
      hosts,
      delivery,
      limits.waitNoticeMs,
      allowance,
      {
        outage: (kernel) =>
          base.isOutOfReach(kernel)
            ? runningCellOutageNotice({ limits, hosts }, kernel)
            : noMajorityNotice(hosts, kernel),
        renting: () => provisioning.stoppedNotice,
      },
      options.secretsNotes,
    );
    this.#refusals = new RefusedCellResponder(delivery);
    this.states = new NotebookStateResolver({ ...base, notices: this.waiting, suspensionNotices });
    const interventions = new AdminInterventions(delivery, files?.interventions, log);
    this.interventions = interventions;
    const notebookRequests: NotebookRequestHandler = new NotebookRequestHandler({
      ...base,
      allowance,
      quotas,
      states: this.states,
      interventions,
      hibernate: (kernel, force, user) => this.kernels.hibernate(kernel, force, user),
      fork: (...asked) => this.fork(...asked),
      onSaved: (kernel) => unseen.tidy(kernel),
    });
    const isLost = (host: string): boolean => hosts.get(host)?.isLost || hosts.isRetired(host);
    const savedFirst = new SaveBeforeMove({ ...base, delivery, isLost });
    const archived = new ArchivedKernels({ ...base, file: files?.archived });
    this.#archived = archived;
    this.prompts = new InputPromptTracker(loop);
    const low = {
      ...base,
      quotas: this.quotas,
      hosts,
      provisioning,
      pools,
      proposals,
      delivery,
      savedFirst,
      unseen,
      suspensionNotices,
      interventions,
      prompts: this.prompts,
      archived,
    };
    const cells: CellEffectRunner = new CellEffectRunner({
      ...low,
      allowance,
      notices: this.waiting,
      onEnded: this.recordOutcome,
      moveEveryCell: () => this.moveEveryCell,
      lendVariables: (...asked): Promise<void> =>
        offerVariablesForRestore({ ...parts, kernels: this.kernels }, ...asked),
    });
    this.#cells = cells;
    this.#gpuReturns = new BetweenCellGpuRequests({ ...low, cells, allowance });
    const router = new KernelMessageRouter({
      ...low,
      cells,
      intake: new CellAdmission({ ...low, cells, allowance, refusals: this.#refusals }),
      notebookRequests,
      withoutProcess: new ProcesslessResponder(delivery),
      onShutdown: async ({ id }, restart, user) => {
        await (restart ? this.kernels.restart(id, user) : this.kernels.leave(id, 'shutdown', user));
      },
    });
    this.#cellLimits = new CellLimitEnforcer({ ...low, cells });
    const reconciler = new CellLogReconciler({ ...low, cells });
    this.#reconciler = reconciler;
    this.lifecycle = new LifecycleRunner({ ...low, cells, router, reconciler });
    const parts = { ...low, cells, router, reconciler, lifecycle: this.lifecycle };
    this.#timeLimits = new ExpiringHostReplacer({
      ...base,
      drains: this.drains,
      cellLimits: this.#cellLimits,
    });
    const suspensions = new SuspensionReconciler({ ...low, allowance, cells });
    this.#suspensions = suspensions;
    this.#driver = new EffectDispatcher({ ...parts, suspensions });
    const onNotice = (host: string, notice: AgentNotification) => this.notice(host, notice, []);
    const recovery = new StartupRecovery({
      ...parts,
      onNotice,
      homes: new LastKnownKernelHosts(files?.homes, log),
    });
    this.recovery = recovery;
    this.recover = new QuorumLossRecovery({ ...parts, recovery });
    const cellLimits = this.#cellLimits;
    this.#notices = new AgentMessageDispatcher({
      ...parts,
      recovery,
      cellLimits,
      notices: this.waiting,
    });
    this.kernels = new KernelControl({
      ...parts,
      recovered: recovery.done,
      locate: options.locate,
      ownSpecs: options.ownSpecs,
      allowance,
      isPooled: config.prewarmPool !== 'none',
    });
    this.idleBatch = new IdleBatch({ ...parts, kernels: this.kernels });
    this.fork = (...asked) => forkKernel({ ...parts, kernels: this.kernels }, ...asked);
    this.#witness = options.witness?.(this) ?? {};
  }

  #perform(event: SchedulerEvent, effects: readonly SchedulerEffect[], log: Logger): void {
    for (const observe of this.#witness.observers ?? [])
      try {
        observe(event, effects);
      } catch (error) {
        log.error({ err: error, event: event.kind }, 'an event was not written down');
      }
    const isOpened = event.kind === 'session-opened' || event.kind === 'session-adopted';
    const user = isOpened ? this.table.bySession(event.session)?.meta.userId : undefined;
    if (user !== undefined) {
      this.quotas.sendShare(user);
      this.quotas.sendGpuLimits(user);
    }
    this.#driver.perform(event, effects);
    this.waiters.changed();
  }

  #hostEvents(): HostRegistryCallbacks {
    return {
      awaits: (host, silentMs) => updateSilentHostWait(this, host, silentMs, this.#giveUp),
      checked: () => {
        this.gaps.check();
        this.#witness.tick?.();
      },
      // A host may fall silent after it declined a cell, but before it told the gateway. The other
      // replicas' Raft logs show that, so that the cell can be scheduled again.
      suspected: ({ id }) => {
        for (const kernel of kernelsRunningOn(this.table, id))
          if (!kernel.hasOneLog) this.#reconciler.requestReport(kernel);
      },
      isRecovered: () => this.recovery.isDone,
      accepts: (host) => this.provisioning.accepts(host),
      isOwn: (host) => this.provisioning.isOwn(host),
      rentedAs: ({ id }) => this.provisioning.rentals?.get(id)?.type,
      isMovedFrom: (host) => this.drains.isMovedFrom(host),
      reported: (host, hello) => {
        host.gpuReport ??= hello.gpuReport;
        reportGpuMemory(this.loop, host);
        this.recovery.reported(host, hello);
        if (this.recovery.isDone) this.drains.cameUp(host);
      },
      positions: (host, positions) => {
        this.lifecycle.purgeThrough(host.id);
        for (const position of positions) {
          const kernel = this.table.get(position.kernel);
          if (kernel) {
            if (kernel.life.isUnreported && !kernel.isRestoreInProgress) this.hosts.askReport(host);
            this.lifecycle.step(kernel, { kind: 'position', host: host.id, position });
            reportKeptGpus(this.loop, kernel, host.id, position);
            if (position.member === kernel.executor) this.#gpuReturns.align(kernel, position);
            if (position.member !== kernel.running?.executor) continue;
            this.#suspensions.align(kernel, position);
          } else if (this.table.wasRemoved(position.kernel))
            this.lifecycle.discard(host.id, position.kernel, position.member, true);
          else if (this.recovery.isNews(position.kernel)) this.hosts.askReport(host);
        }
      },
      idle: (host, hello) => {
        this.provisioning.idle(host);
        if (host.number === -1) this.recovery.reported(host, hello);
      },
      lost: (host) => {
        for (const kernel of this.table) {
          for (const member of [...kernel.members.values()])
            if (member.host === host.id && !member.givenUp)
              this.#memberLost(kernel, member, 'host-lost');
        }
      },
    };
  }

  #isOutOfReach(kernel: LiveKernel): boolean {
    const member = kernel.members.get(kernel.running?.executor ?? 0);
    if (member === undefined) return false;
    const host = this.hosts.get(member.host);
    return host?.number === -1 || host?.isSuspect !== false || this.gaps.isolates(kernel, member);
  }

  #memberLost(kernel: LiveKernel, member: ReplicaRecord, kind: 'host-lost' | 'given-up'): void {
    this.lifecycle.step(kernel, { kind, replica: member });
    this.delivery.hostLost(kernel, member.member);
    if (kernel.isPerCell) this.#cells.lost(kernel, member.member);
  }

  start(): void {
    const rentsForStandbys = !this.provisioning.startsHosts;
    const site = { knownHosts: this.hosts.all().length, rentsForStandbys };
    this.loop.post({ kind: 'cluster-started', site });
    this.hosts.start();
    this.#archived.recall();
    for (const kernel of this.table) this.#unseen.recall(kernel);
    // Resume draining hosts only after the kernels are rebuilt from the hosts' reports. Until then,
    // a host that has kernels would look empty.
    void this.recovery.done.then(() => {
      for (const host of this.hosts.all()) this.drains.cameUp(host);
    });
  }

  hello(hello: AgentHello): void {
    const known = this.hosts.get(hello.host);
    if (known !== undefined) this.drains.returns(known);
    this.hosts.hello(hello);
    this.waiters.changed();
  }

  notice(host: string, notice: AgentNotification, frames: readonly Uint8Array[]): void {
    this.hosts.heard(host);
    this.#notices.take(host, notice, frames);
    if (notice.t === 'agent-beat') this.gaps.reported(host, notice.unheard);
    this.waiters.changed();
    const known = this.hosts.get(host);
    // Until its kernels are recovered a host looks empty, and a drain would release it at once.
    if (notice.t !== 'agent-beat' || known === undefined || !this.recovery.isDone) return;
    if (notice.leaves) this.drains.leaves(known);
    if (notice.timeLimitMs)
      this.#timeLimits.announced(known, notice.timeLimitMs - notice.at, notice.timeLimitMs);
  }

  gone(host: string): void {
    this.hosts.gone(host);
  }

  close(): void {
    this.hosts.close();
    this.differences.close();
    this.provisioning.close();
    this.recovery.close();
    this.#refusals.close();
    this.delivery.close();
    this.waiting.close();
    this.#cellLimits.close();
    this.loop.close();
    for (const kernel of this.table) this.#unseen.storeAll(kernel);
    // Marking the kernels as handed over ends their background retries and waits for agents.
    for (const kernel of this.table) this.lifecycle.step(kernel, { kind: 'handed-over' });
    this.lifecycle.close();
    this.waiters.changed();
  }
}
