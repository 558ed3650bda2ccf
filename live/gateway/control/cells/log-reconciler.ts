import type {
  EndedCellSummary,
  KernelReport,
  RestoreAnswer,
  UnfinishedCellSummary,
} from '../../../protocol/wire/messages.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import type { PickDependencies } from '../dependencies.ts';
import { type GatewayCell, isUnstarted, newCell } from '../kernels/cell.ts';
import { cellKey } from '../kernels/cell-queue.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { CellEffectRunner } from './cell-effect-runner.ts';
import { abortEntryOf, EARLIER_CELL_FAILED_EVENT } from './cell-state-machine.ts';
import type { LogProposalQueue } from './log-proposal-queue.ts';
import { answerDuplicateRequest, markAnswered, sendReply } from './replies.ts';
import { startedAtOf } from './scheduler-queries.ts';

export interface ReconcilerOptions extends PickDependencies<'loop' | 'links' | 'log' | 'isHeard'> {
  cells: CellEffectRunner;
  proposals: LogProposalQueue;
  delivery: MessageDelivery;
}

const ASK_AGAIN_MS = 50;
const MAX_ASKED = 100;

/**
 * Reconciles the gateway's view of a kernel's cells with its log. They can differ because an
 * earlier gateway's entries may commit after the hosts have reported, and because agents' notices
 * can be lost with a link.
 */
export class CellLogReconciler {
  readonly #options: ReconcilerOptions;
  readonly #asking = new Set<LiveKernel>();

  constructor(options: ReconcilerOptions) {
    this.#options = options;
  }

  /**
   * Asks a replica's host for the state of the kernel's cells, because the kernel's Raft log has
   * entries that the gateway does not know.
   */
  requestReport(kernel: LiveKernel): void {
    if (this.#asking.has(kernel)) return;
    kernel.mutable.cellQueue.needsReport = false;
    this.#asking.add(kernel);
    this.#fetchReport(kernel)
      .catch((error) =>
        this.#options.log.error(
          { err: error, kernel: kernel.id },
          'cells were not compared with their log',
        ),
      )
      .finally(() => {
        this.#asking.delete(kernel);
        if (kernel.cellQueue.needsReport) this.requestReport(kernel);
      });
  }

  async #fetchReport(kernel: LiveKernel): Promise<void> {
    for (let asked = 0; asked < MAX_ASKED && !kernel.isDeletedOrHandedOver; asked++) {
      const report = await this.#reportOf(kernel, asked);
      if (report !== undefined) {
        this.take(kernel, report);
        break;
      }
      await new Promise((resolve) => setTimeout(resolve, ASK_AGAIN_MS));
    }
    for (const cell of kernel.mutable.cellQueue.dropped.splice(0)) this.#answer(kernel, cell);
  }

  /** Answers a duplicate request with the original's reply, or with an error if that is gone. */
  #answer(kernel: LiveKernel, cell: GatewayCell): void {
    const { delivery } = this.#options;
    if (answerDuplicateRequest(delivery, kernel, cell.submit, cell.link)) return;
    cell.attempt = 0;
    const message = 'this request ran before, and its answer is not kept any more';
    const entry = abortEntryOf(cell, { reason: 'rejected', message }, 0, cell.epoch);
    markAnswered(kernel, cell, { type: 'abort', won: true, entry });
    sendReply(delivery, kernel, cell);
  }

  /**
   * Asks one replica's host for its report on the kernel. Returns undefined if that fails, or if
   * the replica has not applied the Raft log up to the highest index that the gateway has seen.
   */
  async #reportOf(kernel: LiveKernel, asked: number): Promise<KernelReport | undefined> {
    const { links, isHeard, log } = this.#options;
    const members = [...kernel.members.values()].filter(({ host }) => isHeard(host));
    const member = members[asked % Math.max(1, members.length)];
    if (member === undefined) return undefined;
    try {
      const reports = await links.request(member.host, { t: 'report' });
      const report = reports.find(
        (each) => each.kernel === kernel.id && each.applied >= kernel.cellQueue.heardIndex,
      );
      return report && !kernel.isStale(report.member) ? report : undefined;
    } catch (error) {
      log.debug({ err: error, kernel: kernel.id }, 'a replica sent no report');
      return undefined;
    }
  }

  /**
   * Updates the kernel's cells from a host's report: ends the cells whose END or ABORT the gateway
   * has missed, and adds the cells that the gateway does not know.
   */
  take(kernel: LiveKernel, report: KernelReport): void {
    if (kernel.isDeletedOrHandedOver) return;
    const { cells } = this.#options;
    kernel.mutable.cellQueue.epoch = Math.max(kernel.cellQueue.epoch, report.epoch);
    kernel.mutable.cellQueue.nextAttempt = Math.max(
      kernel.cellQueue.nextAttempt,
      report.nextAttempt,
    );
    for (const decided of report.decided) this.#decide(kernel, decided);
    this.#takeYield(kernel, report);
    // Ignore the unfinished cells that a lagging replica reports: they may have ended by now.
    const isLate = report.applied < kernel.cellQueue.appliedIndex;
    for (const open of isLate ? [] : report.open) {
      const cell = kernel.cells.get(open.submit.cell);
      const isAnswered = cell === undefined && kernel.cellQueue.decided.has(open.submit.cell);
      // The gateway has already ended this cell, and the Raft log has yet to record that.
      if (isAnswered) continue;
      if (cell !== undefined) cell.openAt = report.applied;
      if (cell === undefined) this.#open(kernel, open, report);
      else if (open.attempt > 0 && isUnstarted(cell)) this.#started(kernel, cell, open, report);
      else cells.step(kernel, cell, { kind: 'submitted', isRepeated: false });
      if (cell !== undefined && open.isStopped) cells.step(kernel, cell, EARLIER_CELL_FAILED_EVENT);
    }
    if (!isLate) kernel.mutable.cellQueue.unknown.clear();
    if (kernel.cellQueue.deferred !== undefined)
      cells.step(kernel, kernel.cellQueue.deferred, { kind: 'free' });
  }

  /**
   * Requeues a cell that the gateway thinks is running, but that the log shows as declined.
   * This happens when the replica's `yielded` notice is lost with a connection, perhaps together
   * with the notice of its start.
   */
  #takeYield(kernel: LiveKernel, { member, nextAttempt, open }: KernelReport): void {
    const isProposed = (each: GatewayCell): boolean =>
      each.attempt > 0 && each.ticket > 0 && each !== kernel.cellQueue.deferred;
    const cell = kernel.running ?? kernel.waiting().find(isProposed);
    if (cell === undefined || nextAttempt <= cell.attempt) return;
    // If the cell's host is reachable, wait for its notice, which has the number of GPUs needed.
    const host = kernel.members.get(cell.executor)?.host ?? '';
    if (cell.executor !== member && this.#options.isHeard(host)) return;
    // The usual reason is the need for GPUs, which must not make the cell leave this replica.
    const gpus = cell.submit.onDemand && cell.devices.length === 0 ? 1 : 0;
    if (open.some(({ submit, attempt }) => submit.cell === cell.cell && attempt === 0))
      this.#options.cells.yielded(kernel, cell.cell, cell.attempt, gpus, 'its host asked for one');
  }

  /**
   * Reconciles the cells after a recovery from the replica `replaced`, which now has a new member
   * number. A cell that was placed under the old number can never start, so it is placed again.
   */
  recovered(kernel: LiveKernel, report: KernelReport, replaced: number): void {
    this.take(kernel, report);
    for (const cell of kernel.waiting())
      if (cell.ticket > 0 && cell.executor === replaced)
        this.#options.cells.step(kernel, cell, { kind: 'requeued' });
  }

  /** Reconciles the cells after the kernel's log was restored from the store. */
  restored(kernel: LiveKernel, { index, store, report }: RestoreAnswer): void {
    const { cells, proposals, log } = this.#options;
    log.info({ kernel: kernel.id, index, store }, 'a kernel began anew');
    const isOpen = ({ submit }: UnfinishedCellSummary): boolean =>
      !kernel.cellQueue.decided.has(submit.cell);
    this.take(kernel, { ...report, open: report.open.filter(isOpen) });
    for (const { submit } of report.open) {
      // Abort in the restored log any cell that was cancelled while the store was being read.
      const over = kernel.cellQueue.decided.get(submit.cell);
      const why = { reason: 'interrupted', message: 'it was taken back' } as const;
      if (over !== undefined)
        proposals.propose(kernel, abortEntryOf(over, why, 0, kernel.cellQueue.epoch));
    }
    cells.logBegun(kernel);
    // The restored log already has these cells, so mark them accepted: a pending restart ends them.
    for (const { submit } of report.open) {
      const cell = kernel.cells.get(submit.cell);
      if (cell !== undefined) cells.step(kernel, cell, { kind: 'submitted', isRepeated: false });
    }
    for (const cell of [...kernel.cells.values()]) {
      if (cell.state !== 'running' && !cell.mayHaveBegun) continue;
      const message = cell.mayHaveBegun
        ? 'its host was lost just as it was sent there, so it may have begun to run'
        : 'its host was lost while it ran, and so were its changes to variables';
      // A restart of a kernel without a log is over at once, and shows only in the cell's ending.
      const isRestarted = kernel.restarting || cell.ending?.reason === 'kernel-restarted';
      const why = isRestarted
        ? ({ reason: 'kernel-restarted', message: 'the kernel was restarted' } as const)
        : ({ reason: 'host-lost', message } as const);
      if (cell.mayHaveBegun)
        proposals.propose(kernel, abortEntryOf(cell, why, 0, kernel.cellQueue.epoch));
      cells.step(kernel, cell, { kind: 'given-up', ...why });
    }
    // The new log does not record the lost cell yet. Answer the cells behind it now, or clients
    // could resend them to a restarted gateway, which would run them.
    cells.endUnlogged(kernel);
    proposals.wake(kernel);
  }

  #started(
    kernel: LiveKernel,
    cell: GatewayCell,
    open: UnfinishedCellSummary,
    { epoch }: KernelReport,
  ): void {
    const { attempt, executor, count, devices, patience } = open;
    const isAway = !kernel.members.has(executor) && kernel.life.minority === undefined;
    const { cells, loop } = this.#options;
    const at = startedAtOf(loop, open);
    cells.step(kernel, cell, {
      kind: 'started',
      attempt,
      epoch,
      executor,
      count,
      devices,
      at,
      patience,
      isAway,
    });
  }

  #decide(kernel: LiveKernel, decided: EndedCellSummary): void {
    const { cell: number, session, msgId, at = 0, entry } = decided;
    const event = { kind: 'decided', entry, at, hasOutputs: true } as const;
    const cell = kernel.cells.get(number);
    if (cell !== undefined) {
      this.#options.cells.step(kernel, cell, event);
      return;
    }
    if (kernel.cellQueue.decided.has(number)) return;
    const key = cellKey(session, msgId);
    const dropped = kernel.cellQueue.dropped.findLast(
      ({ submit }) => cellKey(submit.session, submit.msgId) === key,
    );
    if (!kernel.mutable.cellQueue.unknown.delete(number) && dropped === undefined) return;
    const late = finishedCellFromReport(kernel, decided, dropped?.link);
    if (dropped === undefined) {
      kernel.cellQueue.add(late);
      if (!kernel.clients.positions.has(session)) kernel.clients.expect(session);
      this.#options.cells.step(kernel, late, event);
    } else {
      markAnswered(kernel, late, entry);
      sendReply(this.#options.delivery, kernel, late);
      kernel.mutable.cellQueue.dropped.splice(kernel.cellQueue.dropped.indexOf(dropped), 1);
    }
  }

  /**
   * Adds a cell that an earlier gateway proposed, and that the Raft log committed only after this
   * gateway had taken over the kernel.
   */
  #open(kernel: LiveKernel, open: UnfinishedCellSummary, report: KernelReport): void {
    const { submit, attempt, devices, count } = open;
    const key = cellKey(submit.session, submit.msgId);
    const dropped = kernel.cellQueue.dropped.findIndex(
      (each) => cellKey(each.submit.session, each.submit.msgId) === key,
    );
    const link =
      dropped === -1 ? undefined : kernel.mutable.cellQueue.dropped.splice(dropped, 1)[0]!.link;
    const cell = newCell(submit, link);
    Object.assign(cell, { count, devices, openAt: report.applied });
    kernel.mutable.cellQueue.unknown.delete(cell.cell);
    kernel.cellQueue.add(cell);
    if (!kernel.clients.positions.has(submit.session)) kernel.clients.expect(submit.session);
    // If the cell is already running, do not submit it to the scheduler, which has another cell or
    // none as this kernel's active cell.
    if (attempt > 0) this.#started(kernel, cell, open, report);
    else
      this.#options.cells.step(
        kernel,
        cell,
        open.isStopped ? EARLIER_CELL_FAILED_EVENT : { kind: 'taken-over' },
      );
  }
}

/** Rebuilds a finished cell from a host's report, which lacks the cell's code and metadata. */
export function finishedCellFromReport(
  kernel: LiveKernel,
  {
    cell: number,
    index = number,
    session,
    msgId,
    header,
    count,
    at,
    entry,
    goesOn,
  }: EndedCellSummary,
  link: GatewayCell['link'],
): GatewayCell {
  const cell = newCell(
    {
      v: 1,
      type: 'submit',
      cell: number,
      index,
      session,
      msgId,
      userId: kernel.meta.userId,
      submittedAt: 0,
      need: kernel.meta.need,
      header,
      metadata: '{}',
      content: goesOn ? '{"stop_on_error":false}' : '{}',
      buffers: [],
    },
    link,
  );
  const attempt = entry.type === 'end' ? entry.attempt : entry.entry.attempt;
  return Object.assign(cell, {
    state: 'accepted',
    attempt,
    count,
    executor: kernel.executor,
    decidedAt: at ?? 0,
    isInherited: true,
  });
}
