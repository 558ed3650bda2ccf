import { devicesIn } from '../../../core/books/keeper-book.ts';
import type { Abort, Execute, Reply } from '../../../core/effects.ts';
import { REASONS } from '../../../core/record/reasons.ts';
import { inBackground } from '../../background.ts';
import { usualNeed } from '../../log/entries.ts';
import type { AgentNotice, AppliedEntry } from '../../wire/messages.ts';
import type { Delivery } from '../delivery/delivery.ts';
import type { Cell, QueueEnding } from '../kernels/cell.ts';
import { cellKey, type LiveKernel } from '../kernels/kernel.ts';
import { backgroundOf, needOfGpus } from '../kernels/request.ts';
import { patienceOf } from '../limits.ts';
import type { Quotas } from '../quotas.ts';
import type { Uses } from '../shared.ts';
import { isSuspended, submittedAtOf } from './core-terms.ts';
import type { Proposals } from './proposals.ts';
import { remember, sendReply } from './replies.ts';
import type { SavedFirst } from './saved-first.ts';
import { abortOf, type CellEffect, type CellEvent, step } from './step.ts';
import type { WaitNotices } from './wait-notices.ts';

export interface CellsOptions
  extends Uses<'loop' | 'table' | 'links' | 'log' | 'limits' | 'isUp' | 'tellLife'> {
  proposals: Proposals;
  delivery: Delivery;
  notices: WaitNotices;
  savedFirst: SavedFirst;
  quotas: Quotas;
  /** each cell runs elsewhere than the one before */
  moveEveryCell: () => boolean;
}

type Of<T extends AppliedEntry['type']> = Extract<AppliedEntry, { type: T }>;

const CLOSED = { reason: 'kernel-closed', message: 'the kernel was shut down' } as const;
/** How long the last outputs of a process that died may still be on their way. */
const LAST_OUTPUTS_MS = 100;

/**
 * Tells `step` what core, the logs and users say of cells, and carries out what it decides. Nothing
 * is decided here.
 */
export class Cells {
  readonly #options: CellsOptions;

  constructor(options: CellsOptions) {
    this.#options = options;
  }

  step(kernel: LiveKernel, cell: Cell, event: CellEvent): void {
    // A gateway that ends leaves its cells to the next one.
    if (kernel.isOver) return;
    for (const effect of step(kernel, cell, event, this.#options.loop.now()))
      this.#perform(kernel, cell, effect);
    if (cell.state === 'answered') this.#options.tellLife(kernel, { kind: 'cell-answered' });
  }

  /**
   * The same happens to several cells. Core hears of the last one first: it starts none because the
   * one before it has ended.
   */
  #stepAll(kernel: LiveKernel, cells: readonly Cell[], eventOf: (cell: Cell) => CellEvent): void {
    const now = this.#options.loop.now();
    const effects = cells
      .toReversed()
      .map((cell) => step(kernel, cell, eventOf(cell), now).map((effect) => ({ cell, effect })));
    const isForCore = (each: { effect: CellEffect }): boolean => each.effect.kind === 'tell-core';
    const ofCore = effects.flat().filter(isForCore);
    const others = effects.reverse().flat();
    for (const { cell, effect } of [...ofCore, ...others.filter((each) => !isForCore(each))])
      this.#perform(kernel, cell, effect);
  }

  #perform(kernel: LiveKernel, cell: Cell, effect: CellEffect): void {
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
        // Outputs of the new executor follow those of other replicas, unless a cell still waits for
        // some that it numbered earlier.
        if (effect.hasNewExecutor && !kernel.waitsFor(cell.executor))
          kernel.streams.begin(cell.executor, cell.firstOutput);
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
        this.#options.tellLife(kernel, { kind: 'executor-gone', member: cell.executor });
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
      case 'look':
        kernel.needsReport = true;
    }
  }

  #propose(kernel: LiveKernel, cell: Cell, { entry }: Extract<CellEffect, { kind: 'propose' }>) {
    const { proposals, limits, log } = this.#options;
    const patience = patienceOf(limits);
    if (entry.type === 'abort') proposals.propose(kernel, entry);
    else {
      const whole = entry.type === 'start' ? { ...entry, startedAt: Date.now(), patience } : entry;
      const refused = proposals.commit(kernel, whole).catch(({ code, message }) => {
        const why = { reason: 'rejected', message: `${code}: ${message}` } as const;
        this.step(kernel, cell, { kind: 'given-up', ...why });
      });
      inBackground(log, 'a refused cell was not ended', refused, { kernel: kernel.id });
    }
  }

  #schedule(kernel: LiveKernel, cell: Cell): void {
    const { loop, notices, moveEveryCell } = this.#options;
    const moves = moveEveryCell() ? { moves: true } : {};
    const asked = { session: kernel.session, cell: cell.cell, need: cell.submit.need, ...moves };
    const submittedAt = submittedAtOf(loop, cell);
    const background = loop.core.state.takesTurns && backgroundOf(cell.submit);
    loop.post({ kind: 'cell-submitted', ...asked, ...background, expectedMs: -1, submittedAt });
    notices.watch(kernel);
  }

  /** What does not arrive there is not tried again. */
  #interrupt(kernel: LiveKernel, cell: Cell): void {
    const member = cell.executor;
    const { links, log, loop } = this.#options;
    const host = kernel.members.get(member)?.host;
    if (host === undefined) return;
    if (isSuspended(loop, cell)) loop.post({ kind: 'cell-interrupted', session: kernel.session });
    const asked = links.request(host, { t: 'interrupt', kernel: kernel.id, member });
    inBackground(log, 'not interrupted', asked, { kernel: kernel.id });
  }

  #reply(kernel: LiveKernel, cell: Cell): void {
    const { delivery } = this.#options;
    kernel.cells.delete(cell.cell);
    remember(kernel, cell);
    kernel.replay.decided(cell.cell);
    if (kernel.running === undefined) kernel.pendingInput = undefined;
    sendReply(delivery, kernel, cell);
    delivery.replied(kernel, kernel.executor);
  }

  /** A report will tell what became of the same request, and that is the answer. */
  #drop(kernel: LiveKernel, cell: Cell): void {
    const key = cellKey(cell.submit.session, cell.submit.msgId);
    kernel.cells.delete(cell.cell);
    if (kernel.known.get(key) === cell) kernel.known.delete(key);
    kernel.dropped.push(cell);
  }

  /** Whether there is a log that can decide a cell now. */
  #hasLog(kernel: LiveKernel): boolean {
    return kernel.visits ? kernel.hasLog(this.#options.isUp) : !kernel.restoring;
  }

  /** Core has bound GPUs for a cell. */
  bind({ session, cell: number, execution, ticket }: Execute): void {
    const { loop, table } = this.#options;
    const kernel = table.bySession(session);
    const cell = kernel?.cells.get(number);
    if (kernel === undefined || cell === undefined || kernel.isOver)
      loop.post({ kind: 'execution-failed', execution, ticket });
    else this.step(kernel, cell, { kind: 'bound', execution, ticket });
  }

  /** The kernel of such a cell is there to run it. */
  place({ session, cell: number, container, devices: bits, ticket }: Execute): void {
    const kernel = this.#options.table.bySession(session);
    const cell = kernel?.cells.get(number);
    if (kernel === undefined || cell === undefined) return;
    const memberOf = (): number => kernel.memberOfContainer(container)?.member ?? 0;
    const placed = (): void => {
      const where = { member: memberOf(), devices: devicesIn(bits) };
      this.step(kernel, cell, { kind: 'placed', ...where, hasLog: this.#hasLog(kernel) });
    };
    const leaving = memberOf() === kernel.executor ? undefined : kernel.executor;
    const flushed = this.#options.savedFirst.flush(kernel, leaving);
    if (flushed === undefined) placed();
    else void flushed.then(() => cell.ticket === ticket && placed());
  }

  /**
   * The replica that runs a cell is gone. Core ends the runs that it knows of. It does not know a
   * run that an earlier gateway began, when the log accepted its START after this gateway had asked
   * the hosts what they run.
   */
  lost(kernel: LiveKernel, member: number, isAlone = kernel.visits && !this.#hasLog(kernel)): void {
    const cell = kernel.running;
    if (cell?.executor !== member || cell.ticket > 0) return;
    const message = 'its host was lost while the cell ran, and its variables with what it did';
    this.step(kernel, cell, { kind: 'host-lost', message, isAlone });
  }

  /** Core gives a run up because its host is lost, or what `loss` says. */
  aborted({ ticket }: Abort, loss: string): void {
    for (const kernel of this.#options.table)
      for (const cell of kernel.cells.values()) {
        if (cell.ticket !== ticket) continue;
        const isAlone = kernel.visits && !this.#hasLog(kernel);
        const host = kernel.members.get(cell.executor)?.host ?? 'its host';
        const kept = isAlone ? 'were saved last' : 'were after the last cell that ended';
        const message =
          `${loss || `${host} was lost`} while the cell ran. Variables are as they ${kept}; what this cell did ` +
          'to them is lost.';
        this.step(kernel, cell, { kind: 'host-lost', message, isAlone });
        return;
      }
  }

  /** Core has done with a cell. */
  replied({ session, cell: number, status, execution }: Reply): void {
    const kernel = this.#options.table.bySession(session);
    const cell = kernel?.cells.get(number);
    if (kernel === undefined || cell === undefined) return;
    const { reason, slot } = execution;
    const { restoring, visits, lastFailure } = kernel;
    const isBegun = visits && reason === 'rejected-attempts' && lastFailure !== '';
    const why = restoring || isBegun ? lastFailure : `${reason}: ${REASONS[reason]}`;
    const refusal = status === 'rejected' ? `${why}; nothing of it ran` : '';
    const hasLog = this.#hasLog(kernel);
    this.step(kernel, cell, { kind: 'dismissed', execution: slot, refusal, hasLog });
  }

  /** A member has applied an entry. False when the gateway knew the entry already. */
  applied(
    kernel: LiveKernel,
    { index, entry, member }: Extract<AgentNotice, { t: 'applied' }>,
  ): boolean {
    kernel.heardIndex = Math.max(kernel.heardIndex, index);
    if (index <= kernel.appliedIndex || kernel.isOver) return false;
    kernel.appliedIndex = index;
    if (entry.type === 'submit') this.#submitted(kernel, entry);
    else if (entry.type === 'start') this.#started(kernel, entry);
    else if (entry.type === 'end' || entry.type === 'abort') {
      const cell = kernel.cells.get(entry.type === 'end' ? entry.cell : entry.entry.cell);
      const hasOutputs = member === cell?.executor;
      if (entry.won && cell !== undefined)
        this.step(kernel, cell, { kind: 'decided', entry, at: index, hasOutputs });
    } else if (entry.type === 'reset') {
      kernel.epoch = Math.max(kernel.epoch, entry.epoch);
      Object.assign(kernel, { count: 0, stateBytes: 0 });
      this.#stepAll(kernel, [...kernel.cells.values()], () => ({ kind: 'reset' }));
      // A cell that was sent after the restart may have its number already.
      kernel.count = Math.max(0, ...kernel.waiting().map(({ count }) => count));
    }
    return true;
  }

  #submitted(kernel: LiveKernel, entry: Of<'submit'>): void {
    const { cell: number, session, msgId, duplicate: isRepeated } = entry;
    const cell = kernel.cells.get(number);
    if (cell?.submit.session === session && cell.submit.msgId === msgId)
      this.step(kernel, cell, { kind: 'submitted', isRepeated });
    else if (!isRepeated && !kernel.decided.has(number)) {
      kernel.unknown.add(number);
      kernel.needsReport = true;
    }
  }

  #started(kernel: LiveKernel, entry: Of<'start'>): void {
    const { attempt, epoch, executor, running, won } = entry;
    kernel.epoch = Math.max(kernel.epoch, epoch);
    kernel.nextAttempt = Math.max(kernel.nextAttempt, attempt + 1);
    const cell = kernel.cells.get(entry.cell);
    const isAway = !kernel.members.has(executor) && kernel.minority === undefined;
    if (cell === undefined) kernel.needsReport ||= won && !kernel.decided.has(entry.cell);
    else if (won) this.step(kernel, cell, { kind: 'started', attempt, epoch, executor, isAway });
    else this.step(kernel, cell, { kind: 'not-started', attempt, running });
  }

  /** The agent could not take it; nothing of it ran. `gpus`: its variables lie on so many. */
  yielded(kernel: LiveKernel, number: number, attempt: number, gpus = 0): void {
    const cell = kernel.cells.get(number);
    if (cell === undefined) return;
    const { userId } = kernel.meta;
    const usual = usualNeed(kernel.meta);
    const need = Math.ceil(usual.gpuMillis / 1000) === gpus ? usual : needOfGpus(gpus);
    const why = gpus > 0 ? this.#options.quotas.whyNot(userId, need.gpuMillis) : '';
    const refusal = why && `this cell uses variables on a GPU, and so needs one: ${why}`;
    this.step(kernel, cell, { kind: 'yielded', attempt, ...(gpus > 0 && { need, refusal }) });
  }

  /** Whether the kernel's first cell waits to start, or is suspended. */
  standsStill(kernel: LiveKernel): boolean {
    const { running } = kernel;
    return running ? isSuspended(this.#options.loop, running) : kernel.waiting().length > 0;
  }

  /** The user's interrupt, of the cell that runs or is the next to run. */
  interrupt(kernel: LiveKernel): void {
    const cell = kernel.running ?? kernel.waiting()[0];
    if (cell !== undefined) this.step(kernel, cell, { kind: 'interrupted' });
  }

  /** Takes back all cells that have not started. */
  withdraw(kernel: LiveKernel, { first, behind, message }: QueueEnding): void {
    const hasLog = this.#hasLog(kernel);
    const waiting = kernel.waiting();
    this.#stepAll(kernel, waiting, (cell) => {
      const reason = cell === waiting[0] ? first : behind;
      return { kind: 'withdrawn', reason, message, hasLog };
    });
  }

  /** No log is left that could end the cells which were taken back, so they end here. */
  logGone(kernel: LiveKernel): void {
    for (const cell of kernel.waiting())
      if (cell.ending !== undefined)
        this.step(kernel, cell, { kind: 'withdrawn', ...cell.ending, hasLog: false });
  }

  /** The log that had accepted what waits is no more, and another begins. */
  logBegun(kernel: LiveKernel): void {
    this.#options.proposals.dropRequests(kernel);
    for (const cell of kernel.waiting()) this.step(kernel, cell, { kind: 'log-begun' });
  }

  /** The kernel is shut down: its open cells end here, and in the log where that `goesOn`. */
  close(kernel: LiveKernel, goesOn = false): void {
    const open = [...kernel.cells.values()];
    this.#stepAll(kernel, open, () => ({ kind: 'given-up', ...CLOSED }));
    if (!goesOn) return;
    for (const cell of open) {
      const epoch = cell.attempt === 0 ? kernel.epoch : cell.epoch;
      this.#options.proposals.propose(kernel, abortOf(cell, CLOSED, cell.attempt, epoch));
    }
  }
}
