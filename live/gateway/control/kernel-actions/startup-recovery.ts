import { PeriodicTimer } from '../../../../util/async/periodic.ts';
import { isEndedByServerStop } from '../../../protocol/log/server-stop-error.ts';
import type {
  AgentHello,
  AgentNotification,
  KernelReport,
  StoredKernelSummary,
  UnfinishedCellSummary,
} from '../../../protocol/wire/messages.ts';
import { ConditionWaiters } from '../../condition-waiters.ts';
import type { CellEffectRunner } from '../cells/cell-effect-runner.ts';
import { EARLIER_CELL_FAILED_EVENT } from '../cells/cell-state-machine.ts';
import { type CellLogReconciler, finishedCellFromReport } from '../cells/log-reconciler.ts';
import { markAnswered } from '../cells/replies.ts';
import { startedAtOf, submittedAtOf } from '../cells/scheduler-queries.ts';
import type { UnsavedResultStore } from '../cells/unsaved-results.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { LiveHost } from '../hosts/host-registry.ts';
import type { PrewarmPools } from '../hosts/prewarm-pools.ts';
import { newCell } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import {
  hasMajority,
  type KernelReportsByHost,
  mostAdvancedReport,
} from '../kernels/lifecycle/adopt.ts';
import { scalesToZero } from '../kernels/lifecycle/scale-to-zero.ts';
import {
  cellFailedWhileDown,
  highestRepliedIndex,
  isReplyLikelyUnsent,
  kernelFromReport,
} from '../kernels/recovery-from-reports.ts';
import type { ArchivedKernels } from './archived-kernels.ts';
import type { LastKnownKernelHosts } from './last-known-hosts.ts';
import type { LifecycleRunner } from './lifecycle-runner.ts';

export interface StartupRecoveryOptions
  extends PickDependencies<
    'loop' | 'table' | 'log' | 'limits' | 'expected' | 'isPerCell' | 'onNamed'
  > {
  cells: CellEffectRunner;
  pools: PrewarmPools;
  reconciler: CellLogReconciler;
  delivery: MessageDelivery;
  unseen: UnsavedResultStore;
  archived: ArchivedKernels;
  homes: LastKnownKernelHosts;
  lifecycle: LifecycleRunner;
  /** handles an agent's notice that was buffered until this gateway had taken over its kernel */
  onNotice: (host: string, notice: AgentNotification) => void;
}

/** Most agent notices buffered for a kernel that this gateway has not taken over yet. */
const MAX_KEPT = 10_000;
const TRACK_HOMES_MS = 1_000;

interface Kept {
  host: string;
  notice: AgentNotification;
}

/**
 * Rebuilds the kernel table after every start from the agents' reports, which are authoritative. It
 * waits up to `recoveryMs` after the first host. Later reports are merged as they arrive.
 */
export class StartupRecovery {
  readonly #options: StartupRecoveryOptions;
  readonly #early = new Map<string, AgentHello>();
  /**
   * Hosts' reports on kernels of which no majority of replicas has reported yet, by kernel and
   * host.
   */
  readonly #awaited = new Map<string, Map<string, KernelReport>>();
  /** agents' notices about kernels that this gateway has not taken over yet, by kernel id */
  readonly #kept = new Map<string, Kept[]>();
  /** ids of unknown kernels for which a report was requested */
  readonly #askedFor = new Set<string>();
  /** Listed kernels that nobody has reported, by id, with their listed hosts. */
  readonly #sought = new Map<string, { hosts: readonly string[]; stored: StoredKernelSummary }>();
  /** By host that has reported: the kernels whose log it cannot read, if its agent says so. */
  readonly #unreadLogs = new Map<string, readonly string[] | undefined>();
  #tracking: PeriodicTimer | undefined;
  #done = false;
  #timer: NodeJS.Timeout | undefined;
  readonly #timers = new Set<NodeJS.Timeout>();
  readonly #waiters = new ConditionWaiters();
  readonly done = this.#waiters.until(() => this.#done).then(() => undefined);

  constructor(options: StartupRecoveryOptions) {
    this.#options = options;
    // A system that scales to zero may have no hosts, so start the timeout now instead of at the
    // first host's report.
    if (scalesToZero(options.loop.core.state))
      this.#timer = setTimeout(() => this.#finish(), options.limits.recoveryMs);
  }

  get isDone(): boolean {
    return this.#done;
  }

  /** Whether the kernel has been reported, but not yet by a majority of its hosts. */
  isAwaited(kernel: string): boolean {
    return this.#awaited.has(kernel);
  }

  close(): void {
    this.#tracking?.stop();
    clearTimeout(this.#timer);
    for (const timer of this.#timers) clearTimeout(timer);
  }

  /** Buffers an agent's notice about an unknown kernel that this gateway may soon take over. */
  keep(host: string, notice: AgentNotification & { kernel: string }): void {
    if (notice.t !== 'applied' && notice.t !== 'yielded') return;
    const { kernel } = notice;
    if (this.#done && !this.#awaited.has(kernel)) return;
    const kept = this.#kept.getOrInsert(kernel, []);
    if (kept.length < MAX_KEPT) kept.push({ host, notice });
  }

  /** Handles a host's report. After recovery, ignores a host until the scheduler uses it. */
  reported(host: LiveHost, hello: AgentHello): void {
    this.#options.pools.reported(host.id, hello.pooled);
    if (!this.#done || host.number !== -1) this.#unreadLogs.set(host.id, hello.unreadLogs);
    if (!this.#done) this.#take(host, hello);
    else if (host.number !== -1) this.#late(host.id, hello);
  }

  /** True the first time that a heartbeat names a kernel which no report has, such as a new copy. */
  isNews(kernel: string): boolean {
    if (!this.#done || this.#awaited.has(kernel) || this.#askedFor.has(kernel)) return false;
    this.#askedFor.add(kernel);
    return true;
  }

  #take(host: LiveHost, hello: AgentHello): void {
    this.#early.set(host.id, hello);
    // If a host has a newer copy of a kernel that is listed as archived, unlist the kernel now.
    // Otherwise the host's next heartbeat would get that replica discarded.
    for (const report of hello.kernels) {
      const kernel = this.#options.table.get(report.kernel);
      if (kernel?.isArchived) this.#options.archived.isLeftOver(kernel, report);
    }
    if (this.#options.expected.every((id) => this.#early.has(id))) this.#finish();
    else this.#timer ??= setTimeout(() => this.#finish(), this.#options.limits.recoveryMs);
  }

  #finish(): void {
    clearTimeout(this.#timer);
    if (this.#done) return;
    this.#done = true;
    for (const [host, { kernels }] of this.#early)
      for (const report of kernels) if (!this.#isDiscarded(host, report)) this.#await(host, report);
    // Take over the oldest kernels first, to keep the order of the scheduler's queues. Kernels
    // whose cells only wait come last, or those cells would take the GPUs and quota of running
    // cells that the scheduler does not know yet.
    const onlyWaits = (reports: KernelReportsByHost): number => {
      const { open } = mostAdvancedReport(reports);
      return Number(open.length > 0 && open.every(({ attempt }) => attempt === 0));
    };
    const kernels = [...this.#awaited.values()];
    kernels.sort(
      (a, b) =>
        onlyWaits(a) - onlyWaits(b) ||
        mostAdvancedReport(a).meta.createdAt - mostAdvancedReport(b).meta.createdAt,
    );
    for (const reports of kernels) this.#adoptWhole(reports);
    this.#awaitHomes();
    for (const kernel of this.#kept.keys())
      if (!this.#awaited.has(kernel)) this.#kept.delete(kernel);
    this.#options.log.info(
      { kernels: kernels.length, hosts: this.#early.size },
      'a kernel was recovered',
    );
    this.#early.clear();
    this.#waiters.changed();
  }

  /** Adds the listed kernels that no host has reported. Only a recorded deletion ends a kernel. */
  #awaitHomes(): void {
    const { homes, table, loop } = this.#options;
    // There, hosts end with their gateway, and awake kernels are listed with the archived ones.
    if (scalesToZero(loop.core.state)) return;
    for (const [host, report] of homes.standIns()) {
      const { kernel, member } = report;
      const isKnown = table.get(kernel) !== undefined || this.#awaited.has(kernel);
      const isOver = table.wasRemoved(kernel) || table.isDisowned(kernel, member);
      if (!isKnown && !isOver) this.#adopt(new Map([[host, report]]), true);
    }
    for (const [hosts, stored] of homes.spreadKernels())
      this.#sought.set(stored.meta.kernel, { hosts, stored });
    this.#seekUnreported();
    this.#tracking = new PeriodicTimer(TRACK_HOMES_MS, () => homes.track(table)).unref();
  }

  /**
   * Discards a replica whose kernel was deleted, archived or restored while its host was offline.
   * Any other replica stays: it may be the last copy.
   */
  #isDiscarded(host: string, report: KernelReport): boolean {
    const { table, archived, lifecycle } = this.#options;
    const kernel = table.get(report.kernel);
    const isDeleted = kernel === undefined && table.wasRemoved(report.kernel);
    const isOutdated = isDeleted || table.isDisowned(report.kernel, report.member);
    if (!isOutdated && !(kernel?.isArchived && archived.isLeftOver(kernel, report))) return false;
    lifecycle.discard(host, report.kernel, report.member, isDeleted);
    return true;
  }

  #await(host: string, report: KernelReport): KernelReportsByHost {
    const reports = this.#awaited.getOrInsert(report.kernel, new Map());
    return reports.set(host, report);
  }

  /**
   * Adopts a kernel once a majority of its members has reported, or else after `majorityMs`. A
   * minority may not know all committed entries, or the current membership.
   */
  #adoptWhole(reports: KernelReportsByHost): void {
    const { kernel } = mostAdvancedReport(reports);
    if (hasMajority(reports)) {
      this.#adoptSafely(reports);
      return;
    }
    this.#options.log.warn({ kernel, reports: reports.size }, 'too few hosts know a kernel yet');
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      if (this.#awaited.get(kernel) === reports) this.#adoptSafely(reports);
    }, this.#options.limits.majorityMs);
    timer.unref();
    this.#timers.add(timer);
  }

  #adoptSafely(reports: KernelReportsByHost): void {
    const { kernel } = mostAdvancedReport(reports);
    this.#awaited.delete(kernel);
    try {
      this.#adopt(reports);
    } catch (error) {
      this.#options.log.error({ err: error, kernel }, 'a kernel could not be taken over');
    }
    const kept = this.#kept.get(kernel) ?? [];
    this.#kept.delete(kernel);
    for (const { host, notice } of kept) this.#options.onNotice(host, notice);
  }

  /** Handles the report of a host that connects, or reconnects, after recovery. */
  #late(host: string, hello: AgentHello): void {
    const { table, lifecycle, reconciler, delivery } = this.#options;
    for (const report of hello.kernels) {
      if (this.#isDiscarded(host, report)) continue;
      this.#dropIfLost(report.kernel);
      const kernel = table.get(report.kernel);
      if (kernel === undefined) {
        const isFirst = !this.#awaited.has(report.kernel);
        const reports = this.#await(host, report);
        if (isFirst || hasMajority(reports)) this.#adoptWhole(reports);
        const origin = table.get(report.meta.setAsideFrom ?? '');
        origin?.notices.add({ kind: 'set-aside', host, notebook: report.meta.name });
        continue;
      }
      const { isUnreported } = kernel.life;
      lifecycle.step(kernel, { kind: 'reported', host, report });
      if (kernel.life.minority !== undefined && !kernel.members.has(report.member)) continue;
      if (kernel.isStale(report.member)) {
        if (kernel.isRestoreInProgress) kernel.cellQueue.missedEntries();
        continue;
      }
      if (isUnreported) {
        delivery.takeOver(kernel, [report]);
        this.#takeDecided(kernel, report, report.outputs.replied);
        this.#options.unseen.recall(kernel);
      }
      reconciler.take(kernel, report);
      delivery.catchUp(kernel, host, report);
      lifecycle.step(kernel, { kind: 'reconciled' });
    }
    const named = new Set(hello.kernels.map(({ kernel }) => kernel));
    for (const kernel of table)
      for (const replica of [...kernel.members.values()])
        if (replica.host === host && !named.has(kernel.id))
          lifecycle.step(kernel, { kind: 'missing', replica });
    this.#seekUnreported();
  }

  /** Handles the listed kernels whose hosts have reported without them. */
  #seekUnreported(): void {
    const { table, lifecycle, expected } = this.#options;
    const lacksLog = (host: string, id: string): boolean =>
      this.#unreadLogs.get(host)?.includes(id) === false;
    // The list may be older than a kernel's last move, so any host may have its log.
    const areAllHeard = expected.every((host) => this.#unreadLogs.has(host));
    for (const kernel of table)
      for (const replica of kernel.life.isUnreported ? [...kernel.members.values()] : []) {
        if (kernel.isRestoreInProgress || !this.#unreadLogs.has(replica.host)) continue;
        const hasNoLog = areAllHeard && lacksLog(replica.host, kernel.id);
        lifecycle.step(kernel, { kind: 'missing', replica, hasNoLog });
      }
    for (const [id, { hosts, stored }] of this.#sought) {
      const isKnown = table.get(id) !== undefined || this.#awaited.has(id) || table.wasRemoved(id);
      const isLost = !isKnown && areAllHeard && hosts.every((host) => lacksLog(host, id));
      if (isKnown || isLost) this.#sought.delete(id);
      if (isLost) this.#addLost(stored);
    }
  }

  /** Drops a kernel of `#addLost` that is not being restored yet, since a host has its log. */
  #dropIfLost(id: string): void {
    const { table, loop, delivery } = this.#options;
    const kernel = table.get(id);
    if (
      !kernel?.life.isUnreported ||
      kernel.hasOneLog ||
      kernel.isRestoreInProgress ||
      kernel.isNeeded
    )
      return;
    for (const link of [...kernel.clients.links]) {
      link.client.close(1001, 'the kernel was found on a host: connect again');
      delivery.detach(kernel, link);
    }
    loop.post({ kind: 'session-closed', session: kernel.session });
    table.drop(kernel);
  }

  /** Adds a kernel whose hosts have all lost its log. Its next cell restores it from the store. */
  #addLost(stored: StoredKernelSummary): void {
    const { table, loop, log, onNamed } = this.#options;
    if (this.#isForeign(stored)) return;
    const kernel = kernelFromReport(stored, table.newSession(), 'unreported');
    table.add(kernel);
    onNamed(kernel);
    this.#options.unseen.recall(kernel);
    log.warn({ kernel: kernel.id }, 'no host has the log of a kernel: it returns from the store');
    const { need, gpuType, replicas } = kernel.meta;
    const { session } = kernel;
    loop.post({ kind: 'session-opened', session, need, gpuType, replicas, isStored: true });
  }

  #adopt(reports: KernelReportsByHost, isUnreported = false): void {
    const { table, lifecycle } = this.#options;
    const best = mostAdvancedReport(reports);
    if (this.#isForeign(best)) return;
    const kernel = kernelFromReport(best, table.newSession());
    table.add(kernel);
    this.#options.onNamed(kernel);
    lifecycle.step(kernel, { kind: 'adoption-began', reports, isUnreported });
    try {
      const replied = highestRepliedIndex(reports.values());
      this.#options.delivery.takeOver(kernel, [...reports.values()], replied);
      this.#takeDecided(kernel, best, replied);
      const failed = cellFailedWhileDown(best, kernel, replied);
      for (const open of best.open.toSorted((a, b) => a.submit.cell - b.submit.cell))
        this.#takeOpen(kernel, open, open.isStopped ?? open.submit.cell > failed);
      this.#options.unseen.recall(kernel);
    } finally {
      lifecycle.step(kernel, { kind: 'adoption-ended', reports });
    }
  }

  /**
   * Whether the kernel and the current policy differ in whether a process lives only for one cell.
   * This gateway cannot take over such a kernel, which stays untouched on its hosts.
   */
  #isForeign({ meta }: StoredKernelSummary): boolean {
    const { kernel } = meta;
    const { log } = this.#options;
    const isPerCell = meta.visits === true;
    if (isPerCell === this.#options.isPerCell) return false;
    const policies = isPerCell ? 'batch-fcfs or lcp' : 'notebookos or reservation';
    log.warn({ kernel }, `a kernel is left out: it comes back with --policy ${policies}`);
    return true;
  }

  #takeDecided(kernel: LiveKernel, best: KernelReport, replied: number | undefined): void {
    for (const decided of best.decided) {
      const { session, at = 0, entry } = decided;
      const cell = finishedCellFromReport(kernel, decided, undefined);
      cell.hasEndedEarlier = true;
      kernel.clients.expect(session);
      // Rebooted hosts do not know which replies were sent, but the reboot has ended this cell.
      const isEndedByReboot =
        entry.type === 'abort'
          ? entry.entry.reason === 'executor-died'
          : isEndedByServerStop(entry);
      const isUnseen = replied === undefined && decided === best.decided.at(-1) && isEndedByReboot;
      // A gateway has run since an earlier stop if a later cell has begun.
      const isOfEarlierStop = isEndedByServerStop(entry) && decided.count < best.count;
      if (isOfEarlierStop || (!isUnseen && !isReplyLikelyUnsent(kernel, decided, replied))) {
        markAnswered(kernel, cell, entry);
        continue;
      }
      // The cell ended while no gateway was running, so its reply must still be sent.
      kernel.cellQueue.add(cell);
      this.#options.cells.step(kernel, cell, { kind: 'decided', entry, at, hasOutputs: true });
    }
  }

  #takeOpen(kernel: LiveKernel, open: UnfinishedCellSummary, isStopped: boolean): void {
    const { cells, loop, lifecycle } = this.#options;
    const { submit, attempt, executor, devices, count } = open;
    const cell = newCell(submit, undefined);
    Object.assign(
      cell,
      { state: 'accepted', count, devices },
      attempt > 0 && { isInherited: true },
    );
    kernel.cellQueue.add(cell);
    kernel.clients.expect(submit.session);
    if (attempt === 0) {
      if (isStopped) cells.step(kernel, cell, EARLIER_CELL_FAILED_EVENT);
      else cells.step(kernel, cell, { kind: 'taken-over' });
      return;
    }
    const { epoch } = kernel.cellQueue;
    const at = startedAtOf(loop, open);
    cells.step(kernel, cell, {
      kind: 'started',
      attempt,
      epoch,
      executor,
      at,
      patience: open.patience,
      isAway: false,
    });
    lifecycle.step(kernel, { kind: 'run-adopted', cell, submittedAt: submittedAtOf(loop, cell) });
  }
}
