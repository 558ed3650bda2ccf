import { DELAY_REASONS } from '../../../../core/delay-reasons.ts';
import type { AbortExecution, ExecuteCell, ReplyToCell } from '../../../../core/effects.ts';
import { deviceIdsInBits } from '../../../../core/state/gpu.ts';
import { hasRoomToAdopt } from '../../../../core/state/room-for-running-work.ts';
import type { CellOrJobOutcome } from '../../../../core/status/cell-or-job-outcome.ts';
import { runInBackground } from '../../../../util/async/background.ts';
import { JOB_SESSION_ID } from '../../../protocol/api/job-types.ts';
import { buildStreamNote } from '../../../protocol/jupyter/user-notes.ts';
import type { StartEntry } from '../../../protocol/log/entries.ts';
import { ENDLESS_GRACE, fixedGracePeriod } from '../../../protocol/log/silent-host-grace.ts';
import {
  ALL_VARIABLES_LOST_TEXT,
  rollbackPointText,
  unsavedLossSentences,
} from '../../../protocol/log/state-loss-texts.ts';
import { isBetweenCellGpuRequest } from '../../../protocol/wire/between-cell-gpu.ts';
import type { AgentNotification, AppliedEntrySummary } from '../../../protocol/wire/messages.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import { recordIfReplyMissed } from '../delivery/reattach.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import type { ProvisioningController } from '../hosts/provisioning-controller.ts';
import { couldContinueElsewhere } from '../hosts/silent-hosts.ts';
import {
  currentCellResources,
  type GatewayCell,
  gpuBitSetOf,
  isUnstarted,
  type QueueAbortReason,
  requestHeaderOf,
} from '../kernels/cell.ts';
import { cellKey } from '../kernels/cell-queue.ts';
import {
  fairShareFieldsOf,
  jobEstimateMsOf,
  notebookToRestoreFrom,
} from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { mustKeepProcess } from '../kernels/lifecycle/saved-state-verification.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';
import {
  abortEntryOf,
  type CellEffect,
  type CellEvent,
  INTERRUPT_QUEUE_EFFECT,
  stepCell,
} from './cell-state-machine.ts';
import type { GpuRequestLimits } from './gpu-request-limits.ts';
import { GpuSharingTerms } from './gpu-sharing-terms.ts';
import { CellGpuTypeSelector } from './gpu-type.ts';
import type { InputPromptTracker } from './input-prompts.ts';
import type { LogProposalQueue } from './log-proposal-queue.ts';
import { cellOutcome, shownCountOf } from './notebook-state.ts';
import { resourcesForGpuCount } from './on-demand-gpus.ts';
import { cacheAnsweredCell, sendReply } from './replies.ts';
import type { SaveBeforeMove } from './save-before-move.ts';
import { isSuspended, schedulerExecutionOf, submittedAtOf } from './scheduler-queries.ts';
import { sharedGpuClaimFor } from './shared-gpu-claim.ts';
import { stateLossesAtStart, untoldAfterCell } from './state-loss.ts';
import type { SuspensionNotices } from './suspension-notices.ts';
import type { UnsavedResultStore } from './unsaved-results.ts';
import type { WaitNotices } from './wait-notices.ts';

/** The components through which `CellEffectRunner` schedules, logs and answers cells. */
export interface CellEffectRunnerOptions
  extends PickDependencies<
    'loop' | 'table' | 'links' | 'log' | 'limits' | 'isUp' | 'isOutOfReach' | 'notifyLifecycle'
  > {
  hosts: HostRegistry;
  provisioning: ProvisioningController;
  proposals: LogProposalQueue;
  delivery: MessageDelivery;
  notices: WaitNotices;
  suspensionNotices: SuspensionNotices;
  prompts: InputPromptTracker;
  savedFirst: SaveBeforeMove;
  unseen: UnsavedResultStore;
  allowance: GpuRequestLimits;
  /** Called with the outcome of each cell of a notebook. */
  onEnded: (
    session: number,
    cell: number,
    outcome: CellOrJobOutcome,
    about: { count: number | undefined },
  ) => void;
  /** for testing: run each cell on a different replica than the previous cell */
  moveEveryCell: () => boolean;
  lendVariables(
    to: LiveKernel,
    executor: ReplicaRecord,
    cell: number,
    notebook: string,
  ): Promise<void>;
}

type Of<T extends AppliedEntrySummary['type']> = Extract<AppliedEntrySummary, { type: T }>;

const CLOSED = { reason: 'kernel-closed', message: 'the kernel was shut down' } as const;
/** How long to wait for the last outputs of a process that died. */
const LAST_OUTPUTS_MS = 100;

/**
 * The I/O around the cell state machine: turns input from the scheduler, Raft logs and users into
 * events for `stepCell`, and performs the effects that it returns.
 */
export class CellEffectRunner {
  readonly #sharing = new GpuSharingTerms();
  readonly #gpuTypes: CellGpuTypeSelector;
  readonly #options: CellEffectRunnerOptions;
  /**
   * cells that were returned to the scheduler because running them on another replica could lose a
   * variable
   */
  readonly #keptBack = new WeakSet<GatewayCell>();

  constructor(options: CellEffectRunnerOptions) {
    this.#options = options;
    this.#gpuTypes = new CellGpuTypeSelector(options);
  }

  step(kernel: LiveKernel, cell: GatewayCell, event: CellEvent): void {
    // A gateway that is shutting down leaves its cells to the next gateway.
    if (kernel.isDeletedOrHandedOver) return;
    for (const effect of stepCell(kernel.mutable.cellQueue, cell, event, this.#options.loop.now()))
      this.#perform(kernel, cell, effect);
    if (cell.state === 'answered') this.#options.notifyLifecycle(kernel, { kind: 'cell-answered' });
  }

  /**
   * Applies an event to each of several cells. The scheduler is told about the last cell first, so
   * that it does not start one of these cells just because the cell before has ended.
   */
  #stepAll(
    kernel: LiveKernel,
    cells: readonly GatewayCell[],
    eventOf: (cell: GatewayCell) => CellEvent,
  ): void {
    const now = this.#options.loop.now();
    const effects = cells.toReversed().map((cell) =>
      stepCell(kernel.mutable.cellQueue, cell, eventOf(cell), now).map((effect) => ({
        cell,
        effect,
      })),
    );
    const isForCore = (each: { effect: CellEffect }): boolean => each.effect.kind === 'tell-core';
    const ofCore = effects.flat().filter(isForCore);
    const others = effects.reverse().flat();
    for (const { cell, effect } of [...ofCore, ...others.filter((each) => !isForCore(each))])
      this.#perform(kernel, cell, effect);
  }

  #perform(kernel: LiveKernel, cell: GatewayCell, effect: CellEffect): void {
    const { loop, delivery, savedFirst } = this.#options;
    switch (effect.kind) {
      case 'propose':
        this.#propose(kernel, cell, effect);
        break;
      case 'schedule':
        this.#schedule(kernel, cell);
        break;
      case 'tell-core':
        loop.post(effect.event);
        break;
      case 'tell-started':
        // The cell runs on another replica than the previous cell, so start tracking that replica's
        // output numbers anew. Skip this while a finished cell still waits for that replica's
        // outputs.
        if (effect.hasNewExecutor && !kernel.waitsFor(cell.executor))
          kernel.clients.streams.begin(cell.executor, cell.firstOutput);
        this.#options.notices.started(kernel, cell);
        break;
      case 'interrupt':
        this.#interrupt(kernel, cell);
        break;
      case 'save':
        savedFirst.hold(kernel, cell, () => this.step(kernel, cell, { kind: 'saved' }));
        break;
      case 'show': {
        const shown = (): void => this.step(kernel, cell, { kind: 'shown' });
        if (effect.lastOutput === undefined) setTimeout(shown, LAST_OUTPUTS_MS);
        else delivery.afterOutputs(kernel, cell, effect.lastOutput, shown);
        break;
      }
      case 'leave-host':
        this.#options.notifyLifecycle(kernel, { kind: 'executor-gone', member: cell.executor });
        break;
      case 'reply':
        this.#reply(kernel, cell);
        break;
      case 'reply-as-before':
        this.#drop(kernel, cell);
        break;
      case 'stop-queue':
        this.withdraw(kernel, effect);
        break;
      case 'request-report':
        kernel.mutable.cellQueue.needsReport = true;
    }
  }

  #propose(
    kernel: LiveKernel,
    cell: GatewayCell,
    { entry }: Extract<CellEffect, { kind: 'propose' }>,
  ) {
    const { proposals, log } = this.#options;
    if (entry.type === 'abort') {
      // An earlier effect of the same step may have started the next cell, in a new epoch.
      // The log would then ignore a waiting cell's ABORT from the old epoch.
      const epoch = entry.attempt === 0 ? kernel.cellQueue.epoch : entry.epoch;
      proposals.propose(kernel, { ...entry, epoch });
    } else {
      const whole = entry.type === 'start' ? this.#stamped(kernel, entry) : entry;
      const refused = proposals.commit(kernel, whole).catch(({ code, message }) => {
        const why = { reason: 'rejected', message: `${code}: ${message}` } as const;
        // The end of one cell may propose the START of the next.
        const subject = entry.type === 'start' ? kernel.cells.get(entry.cell) : cell;
        if (subject !== undefined) this.step(kernel, subject, { kind: 'given-up', ...why });
      });
      runInBackground(log, 'a refused cell was not ended', refused, { kernel: kernel.id });
    }
  }

  #stamped(kernel: LiveKernel, start: StartEntry): StartEntry {
    const { loop, hosts, limits } = this.#options;
    const cell = kernel.cells.get(start.cell);
    const host = hosts.get(kernel.members.get(start.executor)?.host ?? '');
    const waits = cell !== undefined && !couldContinueElsewhere(hosts, kernel, cell, host);
    const patience = waits ? ENDLESS_GRACE : fixedGracePeriod(limits.patienceLeastMs);
    if (cell !== undefined) Object.assign(cell, { patience, isPreparing: true });
    const losses = cell && stateLossesAtStart(kernel, cell, this.#options.isUp);
    if (cell !== undefined) cell.lastLossId = losses?.lost?.at(-1)?.id;
    const claim =
      cell &&
      sharedGpuClaimFor(loop.core.state, schedulerExecutionOf(loop, cell), this.#options.table);
    return {
      ...start,
      ...(claim && { claim }),
      ...(loop.core.state.sharesGpus && start.devices.length > 0 && { isAssigned: true }),
      ...(losses && { losses }),
      startedAt: Date.now(),
      patience,
    };
  }

  #schedule(kernel: LiveKernel, cell: GatewayCell): void {
    const { loop, notices, moveEveryCell } = this.#options;
    const moves = moveEveryCell() ? { moves: true } : {};
    const asked = {
      session: kernel.session,
      cell: cell.index,
      need: currentCellResources(cell),
      ...moves,
    };
    const submittedAt = submittedAtOf(loop, cell);
    const turn = loop.core.state.takesTurns && fairShareFieldsOf(cell.submit);
    const gpuType = this.#gpuTypes.of(kernel, cell);
    this.#options.provisioning.useSpareWith(gpuType);
    loop.post({
      kind: 'cell-submitted',
      ...asked,
      ...(gpuType !== kernel.meta.gpuType && { gpuType }),
      ...(loop.core.state.sharesGpus && this.#sharing.of(kernel, cell)),
      ...turn,
      expectedMs: kernel.meta.sessionType === JOB_SESSION_ID ? jobEstimateMsOf(cell.submit) : -1,
      submittedAt,
    });
    notices.watch(kernel);
  }

  /** Best effort: a failed interrupt request is not retried. */
  #interrupt(kernel: LiveKernel, cell?: GatewayCell): void {
    const member = cell?.executor ?? kernel.executor;
    const { links, log, loop } = this.#options;
    const host = kernel.members.get(member)?.host;
    if (host === undefined) return;
    if (isSuspended(loop, cell)) loop.post({ kind: 'cell-interrupted', session: kernel.session });
    this.#options.prompts.interrupted(kernel);
    const asked = links.request(host, { t: 'interrupt', kernel: kernel.id, member });
    runInBackground(log, 'not interrupted', asked, { kernel: kernel.id });
  }

  #reply(kernel: LiveKernel, cell: GatewayCell): void {
    const { delivery } = this.#options;
    const untold = untoldAfterCell(kernel, cell);
    if (untold) this.#options.notifyLifecycle(kernel, { kind: 'annotated', fields: { untold } });
    if (cell.decision?.type === 'end') kernel.notices.cellEnded();
    this.#options.notices.ended(kernel, cell);
    this.#options.suspensionNotices.ended(kernel, cell);
    kernel.mutable.cellQueue.cells.delete(cell.cell);
    this.#sharing.answered(this.#options.loop.core.state, kernel, cell);
    const note = this.#gpuTypes.answered(kernel, cell);
    if (note !== '')
      delivery.broadcast(
        kernel,
        buildStreamNote('gpu', note, requestHeaderOf(cell), kernel.id),
        cell.cell,
      );
    cacheAnsweredCell(kernel, cell);
    if (!kernel.isJob)
      this.#options.onEnded(kernel.session, cell.index, cellOutcome(cell)!, {
        count: shownCountOf(cell),
      });
    recordIfReplyMissed(kernel, cell);
    kernel.clients.replay.decided(cell.cell);
    if (kernel.running === undefined) kernel.routing.closePrompt();
    sendReply(delivery, kernel, cell);
    delivery.replied(kernel, kernel.executor);
    this.#options.unseen.answered(kernel, cell);
  }

  /**
   * Takes a duplicate execute_request out of the kernel's queue. The duplicate is answered once a
   * host's report shows the outcome of the original request.
   */
  #drop(kernel: LiveKernel, cell: GatewayCell): void {
    const key = cellKey(cell.submit.session, cell.submit.msgId);
    kernel.mutable.cellQueue.cells.delete(cell.cell);
    if (kernel.cellQueue.known.get(key) === cell) kernel.mutable.cellQueue.known.delete(key);
    kernel.mutable.cellQueue.dropped.push(cell);
  }

  /** Whether the kernel currently has a Raft log that can commit a cell's END or ABORT. */
  #hasLog(kernel: LiveKernel): boolean {
    return kernel.isPerCell ? kernel.hasLog(this.#options.isUp) : !kernel.restoring;
  }

  /** Handles the scheduler's allocation of GPUs to a cell. */
  bind({ session, cell: index, execution, ticket }: ExecuteCell): void {
    const { loop, table } = this.#options;
    const kernel = table.bySession(session);
    const cell = kernel?.cellQueue.cellAt(index);
    // When several cells end together, the scheduler may allocate GPUs to one of them before it
    // learns that this cell has ended. Give such an allocation back.
    if (
      kernel === undefined ||
      cell === undefined ||
      cell.state === 'answered' ||
      kernel.isDeletedOrHandedOver
    )
      loop.post({ kind: 'execution-failed', execution, ticket });
    else this.step(kernel, cell, { kind: 'bound', execution, ticket });
  }

  /**
   * Starts a cell that has its GPUs on the replica that the scheduler chose. If another replica ran
   * the previous cell, that replica first writes its pending changes to the Raft log.
   */
  place({ session, cell: index, container, devices: bits, ticket }: ExecuteCell): void {
    const kernel = this.#options.table.bySession(session);
    const cell = kernel?.cellQueue.cellAt(index);
    if (kernel === undefined || cell === undefined) return;
    const memberOf = (): number => kernel.memberOfContainer(container)?.member ?? 0;
    const start = (): void => {
      const where = { member: memberOf(), devices: deviceIdsInBits(bits) };
      this.step(kernel, cell, { kind: 'placed', ...where, hasLog: this.#hasLog(kernel) });
    };
    const placed = (): void => this.#afterLending(kernel, cell, memberOf(), start);
    const leaving = memberOf() === kernel.executor ? undefined : kernel.executor;
    const flushed = this.#options.savedFirst.flush(kernel, leaving);
    if (flushed === undefined) placed();
    else
      void flushed.then(() => {
        if (cell.ticket !== ticket) return;
        const mustKeep = mustKeepProcess(kernel, this.#options.loop.core.state);
        if (mustKeep && kernel.running === undefined) this.#keepExecutor(kernel, cell);
        else placed();
      });
  }

  /** Calls `start` once the replica has the other notebook's variables that a `%restore` names. */
  #afterLending(kernel: LiveKernel, cell: GatewayCell, member: number, start: () => void): void {
    const { ticket, attempt, submit } = cell;
    const notebook = notebookToRestoreFrom(submit);
    const executor = kernel.members.get(member);
    if (notebook === undefined || executor === undefined || !isUnstarted(cell)) {
      start();
      return;
    }
    const { lendVariables, log } = this.#options;
    const lent = lendVariables(kernel, executor, cell.cell, notebook).then(
      () => cell.ticket === ticket && start(),
      ({ message }: Error) =>
        cell.ticket === ticket &&
        this.step(kernel, cell, { kind: 'yielded', attempt, refusal: message }),
    );
    runInBackground(log, 'a %restore was not started', lent, { kernel: kernel.id });
  }

  /**
   * Returns the cell to the scheduler, because running it on another replica would lose something
   * that only its process has. If the scheduler picks another replica a second time, the current
   * executor cannot run the cell, so the cell is rejected.
   */
  #keepExecutor(kernel: LiveKernel, cell: GatewayCell): void {
    const refusal = whyKept(kernel);
    const isAgain = this.#keptBack.has(cell);
    this.#keptBack.add(cell);
    this.step(kernel, cell, {
      kind: 'yielded',
      attempt: cell.attempt,
      ...(isAgain && { refusal }),
    });
  }

  /**
   * Ends the cell that ran on a lost replica, unless the scheduler has the run and will abort it.
   */
  lost(
    kernel: LiveKernel,
    member: number,
    isAlone = kernel.isPerCell && !this.#hasLog(kernel),
  ): void {
    const cell = kernel.running;
    if (cell?.executor !== member) return;
    const execution = schedulerExecutionOf(this.#options.loop, cell);
    const assigned = execution && kernel.memberOfContainer(execution.container);
    const isAllocated = assigned !== undefined && assigned.member !== member;
    if (cell.ticket > 0 && !isAllocated) return;
    const host = kernel.members.get(member)?.host ?? 'its host';
    const message = lossMessage(kernel, `${host} was lost`, isAlone);
    this.step(kernel, cell, { kind: 'host-lost', message, isAlone, isAllocated });
  }

  /**
   * Handles the scheduler's abort of a run. `loss` names the lost GPU, or is '' if the host was
   * lost.
   */
  aborted({ ticket }: AbortExecution, loss: string): void {
    for (const kernel of this.#options.table)
      for (const cell of kernel.cells.values()) {
        if (cell.ticket !== ticket) continue;
        if (loss === '' && this.#outlivesHost(kernel, cell)) return;
        const isAlone = kernel.isPerCell && !this.#hasLog(kernel);
        const host = kernel.members.get(cell.executor)?.host ?? 'its host';
        const message = lossMessage(kernel, loss || `${host} was lost`, isAlone);
        this.step(kernel, cell, { kind: 'host-lost', message, isAlone });
        return;
      }
  }

  /** Keeps a cell whose host the scheduler has lost, if it can wait or move. Returns whether. */
  #outlivesHost(kernel: LiveKernel, cell: GatewayCell): boolean {
    const { proposals, notices, isUp } = this.#options;
    let mayHaveBegun = false;
    if (isUnstarted(cell)) {
      const isUnsent = cell.attempt === 0 || proposals.dropStart(kernel, cell.attempt);
      mayHaveBegun = !isUnsent && kernel.meta.replicas === 1;
      if (mayHaveBegun && kernel.isPerCell) return false;
    } else {
      const executor = kernel.members.get(cell.executor);
      if (kernel.isPerCell || !executor?.joined || kernel.reachable(isUp).includes(executor))
        return false;
    }
    this.step(kernel, cell, { kind: 'host-away', mayHaveBegun });
    notices.watch(kernel);
    return true;
  }

  /**
   * Has the scheduler allocate the GPUs of a cell that runs without its knowledge. The scheduler
   * takes a kernel's cells in order, so the waiting ones leave its queue meanwhile.
   */
  adoptRun(kernel: LiveKernel): void {
    const { loop, notifyLifecycle } = this.#options;
    const { containers, hosts, reserves } = loop.core.state;
    const { running: cell } = kernel;
    const { deferred } = kernel.cellQueue;
    if (cell?.state !== 'running' || cell.ticket > 0 || cell.ending?.reason === 'host-lost') return;
    const executor = kernel.members.get(cell.executor);
    const host = hosts[containers.get(executor?.container ?? -1)?.host ?? -1];
    if (host === undefined) return;
    if (cell.interrupt) this.#interrupt(kernel, cell);
    cell.interrupt = false;
    const isShared = loop.core.state.sharesGpus && executor!.position?.hasClaim === true;
    const hasRoom = (): boolean =>
      reserves ||
      executor!.position?.isSuspended ||
      hasRoomToAdopt(host, currentCellResources(cell), gpuBitSetOf(cell), isShared);
    const isInTheWay =
      deferred?.executor === cell.executor && (gpuBitSetOf(deferred) & gpuBitSetOf(cell)) !== 0;
    if (!hasRoom() && !isInTheWay) return;
    const waiting = kernel.waiting().filter(({ ending }) => ending === undefined);
    // Remove the waiting cells from the scheduler's queue one at a time. Each removal can make the
    // scheduler allocate GPUs to an earlier cell, which must then release them.
    for (const each of waiting.toReversed()) this.step(kernel, each, { kind: 'unqueued' });
    if (hasRoom())
      notifyLifecycle(kernel, {
        kind: 'run-adopted',
        cell,
        submittedAt: submittedAtOf(loop, cell),
      });
    for (const each of waiting) this.step(kernel, each, { kind: 'requeued' });
  }

  /** Handles the scheduler's reply effect: the scheduler has finished or rejected the cell. */
  replied({ session, cell: index, status, execution }: ReplyToCell): void {
    const kernel = this.#options.table.bySession(session);
    const cell = kernel?.cellQueue.cellAt(index);
    if (kernel === undefined || cell === undefined) return;
    const { reason, slot } = execution;
    const { restoring, isPerCell } = kernel;
    const { lastFailure } = kernel.life;
    const isBegun = isPerCell && reason === 'rejected-attempts' && lastFailure !== '';
    const isKept =
      reason === 'rejected-attempts' && mustKeepProcess(kernel, this.#options.loop.core.state);
    const usual = isKept ? whyKept(kernel) : `${reason}: ${DELAY_REASONS[reason]}`;
    const why = restoring || isBegun ? lastFailure : usual;
    const refusal = status === 'rejected' ? `${why}; nothing of it ran` : '';
    const hasLog = this.#hasLog(kernel);
    this.step(kernel, cell, { kind: 'dismissed', execution: slot, refusal, hasLog });
  }

  /**
   * Handles a Raft log entry that a replica has applied. Returns false if the entry is ignored,
   * because the gateway has already seen it or is finished with the kernel.
   */
  applied(
    kernel: LiveKernel,
    { index, entry, member }: Extract<AgentNotification, { t: 'applied' }>,
  ): boolean {
    kernel.mutable.cellQueue.heardIndex = Math.max(kernel.cellQueue.heardIndex, index);
    if (index <= kernel.cellQueue.appliedIndex || kernel.isDeletedOrHandedOver) return false;
    kernel.mutable.cellQueue.appliedIndex = index;
    if (entry.type === 'submit') this.#submitted(kernel, entry);
    else if (entry.type === 'start') this.#started(kernel, entry);
    else if (entry.type === 'end' || entry.type === 'abort') {
      const cell = kernel.cells.get(entry.type === 'end' ? entry.cell : entry.entry.cell);
      const hasOutputs = member === cell?.executor;
      if (entry.won && cell !== undefined)
        this.step(kernel, cell, { kind: 'decided', entry, at: index, hasOutputs });
    } else if (entry.type === 'reset') {
      kernel.mutable.cellQueue.epoch = Math.max(kernel.cellQueue.epoch, entry.epoch);
      kernel.mutable.cellQueue.count = 0;
      const isLater = ({ openAt = 0 }: GatewayCell): boolean => openAt >= index;
      const earlier = [...kernel.cells.values()].filter((each) => !isLater(each));
      this.#stepAll(kernel, earlier, () => ({ kind: 'reset' }));
      // A cell sent after the restart may already have its execution count.
      kernel.mutable.cellQueue.count = Math.max(0, ...kernel.waiting().map(({ count }) => count));
    }
    return true;
  }

  #submitted(kernel: LiveKernel, entry: Of<'submit'>): void {
    const { cell: number, session, msgId, duplicate: isRepeated } = entry;
    const cell = kernel.cells.get(number);
    if (cell?.submit.session === session && cell.submit.msgId === msgId)
      this.step(kernel, cell, { kind: 'submitted', isRepeated });
    else if (!isRepeated && !kernel.cellQueue.decided.has(number)) {
      kernel.mutable.cellQueue.unknown.add(number);
      kernel.mutable.cellQueue.needsReport = true;
    }
  }

  #started(kernel: LiveKernel, entry: Of<'start'>): void {
    const { attempt, epoch, executor, count, devices, running, won } = entry;
    kernel.mutable.cellQueue.epoch = Math.max(kernel.cellQueue.epoch, epoch);
    kernel.mutable.cellQueue.nextAttempt = Math.max(kernel.cellQueue.nextAttempt, attempt + 1);
    if (won) kernel.mutable.cellQueue.count = Math.max(kernel.cellQueue.count, count ?? 0);
    const cell = kernel.cells.get(entry.cell);
    const isAway = !kernel.members.has(executor) && kernel.life.minority === undefined;
    if (cell === undefined)
      kernel.mutable.cellQueue.needsReport ||= won && !kernel.cellQueue.decided.has(entry.cell);
    else if (won)
      this.step(kernel, cell, {
        kind: 'started',
        attempt,
        epoch,
        executor,
        count,
        devices,
        isAway,
      });
    else this.step(kernel, cell, { kind: 'not-started', attempt, running });
  }

  /**
   * Handles a cell that the agent has returned without running it. `gpus` is the number of GPUs
   * that the cell needs at least, if that is the reason.
   */
  yielded(kernel: LiveKernel, number: number, attempt: number, gpus = 0, why = ''): void {
    const cell = kernel.cells.get(number);
    if (cell?.attempt !== attempt) return;
    if (gpus === 0) {
      this.step(kernel, cell, { kind: 'yielded', attempt });
      return;
    }
    const asked = Math.ceil(cell.submit.need.gpuMillis / 1000);
    const need = resourcesForGpuCount(kernel, cell, Math.max(gpus, asked));
    if (gpus > asked || !cell.submit.asksForGpus)
      cell.gpuReason = why || 'it uses variables on a GPU';
    const limit = this.#options.allowance.whyNot(kernel, need.gpuMillis);
    const cause = cell.gpuReason ? `this cell needs a GPU, because ${cell.gpuReason}: ` : '';
    const refusal = limit && cause + limit;
    this.step(kernel, cell, { kind: 'yielded', attempt, need, refusal });
  }

  /** Whether the kernel's first cell waits to start, is suspended, or is out of reach. */
  standsStill(kernel: LiveKernel): boolean {
    const { running } = kernel;
    if (running === undefined) return kernel.waiting().length > 0;
    return isSuspended(this.#options.loop, running) || this.#options.isOutOfReach(kernel);
  }

  /** Interrupts the running cell, or else the first waiting cell, or else widgets' callbacks. */
  interrupt(kernel: LiveKernel): void {
    const cell = kernel.running?.state === 'running' ? kernel.running : kernel.waiting()[0];
    const isBetweenCells =
      cell === undefined || (isBetweenCellGpuRequest(cell.submit) && isUnstarted(cell));
    if (isBetweenCells && kernel.servingReplica()?.position?.mayRunCallback)
      this.#interrupt(kernel);
    if (cell !== undefined) this.step(kernel, cell, { kind: 'interrupted' });
  }

  /** As `interrupt`, but a cell that waits behind another is withdrawn, and the other continues. */
  interruptOnly(kernel: LiveKernel, cell: GatewayCell): void {
    if (cell === kernel.cells.values().next().value) this.interrupt(kernel);
    else if (isUnstarted(cell) && cell.ticket === 0)
      this.withdraw(kernel, INTERRUPT_QUEUE_EFFECT, [cell]);
    else this.step(kernel, cell, { kind: 'interrupted' });
  }

  /** Withdraws cells that have not started, by default all. */
  withdraw(
    kernel: LiveKernel,
    { first, behind, message }: QueueAbortReason,
    waiting = kernel.waiting(),
  ): void {
    const hasLog = this.#hasLog(kernel);
    this.#stepAll(kernel, waiting, (cell) => {
      const reason = cell === waiting[0] ? first : behind;
      // A cell that the absent log has not accepted need not wait for that log to end it.
      const isUnlogged = kernel.life.awaited !== undefined && cell.state === 'received';
      return {
        kind: 'withdrawn',
        reason,
        message,
        hasLog: cell.mayHaveBegun || (hasLog && !isUnlogged),
      };
    });
  }

  /**
   * Ends cancelled cells in the gateway alone, because the kernel has no Raft log left that could
   * commit their ABORT entries.
   */
  logGone(kernel: LiveKernel): void {
    for (const cell of kernel.waiting())
      if (cell.ending !== undefined)
        this.step(kernel, cell, { kind: 'withdrawn', ...cell.ending, hasLog: false });
  }

  /** Answers the cells that are cancelled behind a failed cell, and are in no Raft log yet. */
  endUnlogged(kernel: LiveKernel): void {
    for (const cell of kernel.waiting())
      if (
        cell.state === 'received' &&
        cell.ending?.reason === 'stop-on-error' &&
        !cell.mayHaveBegun
      )
        this.step(kernel, cell, { kind: 'given-up', ...cell.ending });
  }

  /** Proposes the waiting cells again, because a new log has replaced the one that had them. */
  logBegun(kernel: LiveKernel): void {
    this.#options.proposals.dropRequests(kernel);
    // The new log would get these cells after the pending RESET, although they came before it.
    if (kernel.life.restart?.isApplied === false)
      this.#stepAll(kernel, kernel.waiting(), () => ({ kind: 'reset' }));
    for (const cell of kernel.waiting()) this.step(kernel, cell, { kind: 'log-begun' });
  }

  /**
   * Ends the unanswered cells of a kernel that is shut down. If the kernel's Raft log stays in use
   * (`goesOn`), also proposes an ABORT for each cell.
   */
  close(kernel: LiveKernel, goesOn = false): void {
    const open = [...kernel.cells.values()];
    this.#stepAll(kernel, open, () => ({ kind: 'given-up', ...CLOSED }));
    if (!goesOn) return;
    for (const cell of open) {
      const epoch = cell.attempt === 0 ? kernel.cellQueue.epoch : cell.epoch;
      this.#options.proposals.propose(kernel, abortEntryOf(cell, CLOSED, cell.attempt, epoch));
    }
  }
}

function whyKept({ members, executor, unsavedStateText: holds, saving }: LiveKernel): string {
  return (
    `${members.get(executor)!.host} cannot run this cell, and the kernel cannot leave that host ` +
    `(${holds || saving.reason}). Ask for fewer GPUs, or give that up with \`nbos sleep --force\``
  );
}

/**
 * The error message for a cell whose host or GPU was lost while it ran. `isAlone` means that no
 * other host has the kernel's Raft log.
 */
function lossMessage(kernel: LiveKernel, cause: string, isAlone: boolean): string {
  if (kernel.isJob) return `${cause} while the job ran.`;
  const kept = `Variables are ${isAlone ? 'as they were last saved' : rollbackPointText(kernel.report)}.`;
  const outcome =
    kernel.meta.language === 'python'
      ? [kept, ...unsavedLossSentences(kernel.report)]
      : [ALL_VARIABLES_LOST_TEXT];
  return `${cause} while the cell ran. ${outcome.join(' ')}`;
}
