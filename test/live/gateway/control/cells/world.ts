import * as assert from 'uvu/assert';
import {
  type CellEffect,
  type CellEvent,
  stepCell,
} from '../../../../../live/gateway/control/cells/cell-state-machine.ts';
import {
  type CellAbortReason,
  type CellQueueState,
  type GatewayCell,
  newCell,
  type QueueAbortReason,
} from '../../../../../live/gateway/control/kernels/cell.ts';
import type {
  AbortReason,
  LogEntry,
  StartEntry,
} from '../../../../../live/protocol/log/entries.ts';
import { KernelLogStateMachine } from '../../../../../live/protocol/log/kernel-log.ts';
import type { AppliedEntrySummary } from '../../../../../live/protocol/wire/messages.ts';
import type { Dice } from '../../../../core/random-run.ts';
import { type Bound, CoreQueue } from './core-queue.ts';
import { NO_CHANGE, newLine, replyOf, submitOf, TIMINGS } from './line.ts';

const RESTARTED: CellAbortReason = { reason: 'kernel-restarted', message: 'restarted' };

/**
 * One kernel with its true log, core and a process. Its actions are what can happen next, each in
 * its own time; every one returns whether it was possible.
 */
export class World {
  readonly dice: Dice;
  readonly isPerCell: boolean;
  readonly line: CellQueueState;
  /** those that are not answered */
  readonly cells = new Map<number, GatewayCell>();
  readonly answered = new Set<number>();
  /** kinds of events so far */
  readonly seen = new Set<string>();
  /** what happened, for people */
  readonly story: string[] = [];
  readonly #core = new CoreQueue();
  /** undefined while no host that is up has it */
  #log: KernelLogStateMachine | undefined = new KernelLogStateMachine();
  #index = 0;
  #pending: LogEntry[] = [];
  #notices: (() => void)[] = [];
  #calls: (() => void)[] = [];
  /** bound, while the kernel is on its way to the host */
  #comes: Bound | undefined;
  #run: StartEntry | undefined;
  #nextCell = 0;
  /** accepted for a gateway before this one */
  readonly #foreign = new Set<number>();
  #lastEnded = -1;
  /** the member that there is, where there is one at a time */
  #member = 1;

  constructor(dice: Dice, isPerCell: boolean) {
    this.dice = dice;
    this.isPerCell = isPerCell;
    this.line = newLine(isPerCell, this.cells);
  }

  /** What brings cells to their ends when nothing fails. */
  readonly calm: readonly (() => boolean)[] = [
    () => this.bind(),
    () => this.come(),
    () => this.commit(),
    () => this.hear(),
    () => this.end(),
    () => this.call(),
    () => this.beginLog(),
  ];
  readonly faults: readonly (() => boolean)[] = [
    () => this.submit(),
    () => this.submit(),
    () => this.interrupt(),
    () => this.restart(),
    () => this.reject(),
    () => this.die(),
    () => this.giveBack(),
    () => this.loseHost(),
    () => this.refuse(),
    () => this.commitForeign(),
  ];

  submit(): boolean {
    const number = this.#nextCell++;
    const request = { stop_on_error: this.dice.chance(50) };
    const cell = newCell(submitOf(number, `m${number}`, request), undefined);
    this.cells.set(number, cell);
    this.#step(cell, { kind: 'received' });
    return true;
  }

  interrupt(): boolean {
    const cell = this.line.running ?? this.line.waiting()[0];
    if (cell !== undefined) this.#step(cell, { kind: 'interrupted' });
    return cell !== undefined;
  }

  restart(): boolean {
    if (this.#log === undefined) this.#withdraw({ first: 'kernel-restarted', ...BEHIND });
    else this.#pending.push({ v: 1, type: 'reset', epoch: ++this.line.epoch });
    return true;
  }

  /** Core has GPUs for the next one; its kernel may have to come there first. */
  bind(): boolean {
    if (this.#comes !== undefined) return false;
    const bound = this.#core.bind();
    if (bound === undefined) return false;
    const { cell, ticket } = bound;
    this.#notify(cell, { kind: 'bound', execution: ticket, ticket });
    if (this.isPerCell) this.#comes = bound;
    else this.#place(cell, this.dice.between(this.dice.chance(90) ? 1 : 0, 3));
    return true;
  }

  /** The kernel has come to the host where its cell is to run. */
  come(): boolean {
    const { cell = -1, ticket } = this.#comes ?? {};
    if (this.#comes === undefined || this.#log === undefined) return false;
    this.#comes = undefined;
    if (this.cells.get(cell)?.ticket === ticket) this.#place(cell, this.#member);
    return true;
  }

  #place(cell: number, member: number): void {
    this.#notify(cell, { kind: 'placed', member, devices: [], hasLog: this.hasLog });
  }

  reject(): boolean {
    const cell = this.#core.bound === undefined ? this.#core.waiting.shift() : undefined;
    const { hasLog } = this;
    const refusal = 'it fits nowhere';
    if (cell !== undefined)
      this.#notify(cell, { kind: 'dismissed', execution: -2, refusal, hasLog });
    return cell !== undefined;
  }

  /** The next entry that was proposed is in the log. */
  commit(): boolean {
    const entry = this.#log && this.#pending.shift();
    if (entry !== undefined) this.#apply(entry);
    return entry !== undefined;
  }

  /** What a gateway before this one had proposed comes into the log late. */
  commitForeign(): boolean {
    const log = this.#log;
    if (log === undefined || this.isPerCell || this.#pending.some(({ type }) => type === 'submit'))
      return false;
    const cell = this.#nextCell++;
    this.#foreign.add(cell);
    this.#apply(submitOf(cell, `m${cell}`));
    const { nextAttempt: attempt, epoch, executor, count } = log;
    const start = { cell, attempt, epoch, executor, count, devices: [] };
    if (this.dice.chance(50)) this.#apply({ v: 1, type: 'start', ...start });
    return true;
  }

  /** The log does not take a request. */
  refuse(): boolean {
    const [entry] = this.#pending;
    if (this.#log === undefined || entry?.type !== 'submit') return false;
    this.#pending.shift();
    this.#notify(entry.cell, { kind: 'given-up', reason: 'rejected', message: 'too large' });
    return true;
  }

  /** The gateway is told of the next entry that was applied. */
  hear(): boolean {
    const notice = this.#notices.shift();
    notice?.();
    return notice !== undefined;
  }

  #applied(entry: AppliedEntrySummary): void {
    if (entry.type === 'submit' && this.#foreign.has(entry.cell))
      this.#calls.push(() => this.#fetchReport());
    else if (entry.type === 'submit')
      this.#notify(entry.cell, { kind: 'submitted', isRepeated: entry.duplicate });
    else if (entry.type === 'start') this.#started(entry);
    else if (entry.type === 'end' || entry.type === 'abort') {
      const cell = entry.type === 'end' ? entry.cell : entry.entry.cell;
      const hasOutputs = this.dice.chance(50);
      if (entry.won) this.#notify(cell, { kind: 'decided', entry, at: this.#index, hasOutputs });
    } else if (entry.type === 'reset') {
      this.line.epoch = Math.max(this.line.epoch, entry.epoch);
      for (const cell of [...this.cells.values()].reverse()) this.#step(cell, { kind: 'reset' });
    }
  }

  #started({ won, running, ...entry }: Extract<AppliedEntrySummary, { type: 'start' }>): void {
    const { cell, attempt, epoch, executor } = entry;
    const isAway = this.isPerCell && executor !== this.#member;
    this.line.epoch = Math.max(this.line.epoch, epoch);
    this.line.nextAttempt = Math.max(this.line.nextAttempt, attempt + 1);
    if (won) this.#notify(cell, { kind: 'started', attempt, epoch, executor, isAway });
    else this.#notify(cell, { kind: 'not-started', attempt, running });
  }

  end(): boolean {
    const isFailed = this.dice.chance(20);
    return this.#stop(({ cell, attempt, epoch }) => {
      if (!this.#foreign.has(cell)) {
        assert.ok(cell > this.#lastEnded, `cell ${cell} runs after ${this.#lastEnded}`);
        this.#lastEnded = cell;
      }
      const about = { reply: replyOf(isFailed), lastOutput: 3, delta: NO_CHANGE, timings: TIMINGS };
      return { v: 1, type: 'end', cell, attempt, epoch, ...about };
    });
  }

  die(): boolean {
    return this.#stop(({ cell, attempt, epoch }) => {
      const why = { reason: 'executor-died', message: 'exit 9' } as const;
      return { v: 1, type: 'abort', cell, attempt, epoch, ...why };
    });
  }

  /** The executor cannot take the cell, and nothing of it ran. */
  giveBack(): boolean {
    const run = this.#run;
    if (run === undefined) return false;
    const { cell, attempt, epoch } = run;
    this.#stop(() => ({ v: 1, type: 'yield', cell, attempt, epoch }));
    this.#notices.push(() => this.#notify(cell, { kind: 'yielded', attempt }));
    return true;
  }

  #stop(entryOf: (start: StartEntry) => LogEntry): boolean {
    const run = this.#run;
    this.#run = undefined;
    if (run !== undefined) this.#apply(entryOf(run));
    return run !== undefined;
  }

  /** Saves and outputs come to their ends in any order. */
  call(): boolean {
    const at = this.dice.between(0, Math.max(0, this.#calls.length - 1));
    const [call] = this.#calls.splice(at, 1);
    call?.();
    return call !== undefined;
  }

  /** Core's container is lost, and the only log with its host, where there is one host at a time. */
  loseHost(): boolean {
    const isAlone = this.isPerCell && this.dice.chance(50);
    if (isAlone) {
      this.#log = undefined;
      this.#run = undefined;
      this.#notices = [];
    }
    const lost = this.#core.lose();
    this.#comes = undefined;
    if (lost !== undefined && this.cells.get(lost.cell)?.ticket === lost.ticket)
      this.#notify(lost.cell, { kind: 'host-lost', message: 'lost', isAlone });
    return lost !== undefined;
  }

  /** The kernel begins anew, with an empty log. */
  beginLog(): boolean {
    if (this.#log !== undefined) return false;
    this.#log = new KernelLogStateMachine();
    this.#member++;
    this.#pending = this.#pending.filter(({ type }) => type !== 'submit');
    for (const cell of this.line.waiting()) this.#step(cell, { kind: 'log-begun' });
    for (const cell of [...this.cells.values()])
      if (cell.state === 'running') this.#step(cell, { kind: 'given-up', ...RESTARTED });
    return true;
  }

  /** The user shuts the kernel down: nothing goes into its log any more. */
  close(): void {
    const event = { kind: 'given-up', reason: 'kernel-closed', message: 'closed' } as const;
    for (const cell of [...this.cells.values()].reverse()) this.#step(cell, event);
    this.#pending = [];
  }

  /** Nothing is left that waits for anything. */
  check(): void {
    assert.equal([...this.cells.values()], [], 'open cells');
    assert.is(this.answered.size, this.#nextCell, 'answers');
    assert.equal([this.line.running, this.line.deferred], [undefined, undefined]);
    assert.equal([this.#core.bound, this.#core.waiting], [undefined, []], 'core');
  }

  get hasLog(): boolean {
    return this.#log !== undefined;
  }

  #apply(entry: LogEntry): void {
    const { changed, notice } = this.#log!.apply(++this.#index, entry);
    this.#notices.push(() => this.#applied(notice));
    if (changed && entry.type === 'start') {
      assert.not.ok(this.answered.has(entry.cell), `cell ${entry.cell} runs after its answer`);
      this.#run = entry;
    }
    if (changed && (entry.type === 'reset' || entry.type === 'abort'))
      if (this.#log!.running === undefined) this.#run = undefined;
  }

  #notify(number: number, event: CellEvent): void {
    const cell = this.cells.get(number);
    if (cell !== undefined) this.#step(cell, event);
  }

  #step(cell: GatewayCell, event: CellEvent): void {
    this.seen.add(event.kind);
    const before = cell.state;
    const effects = stepCell(this.line, cell, event, this.#index);
    const told = effects.map(({ kind }) => kind).join(', ');
    this.story.push(`${cell.cell} ${before} ${event.kind} → ${cell.state}: ${told}`);
    for (const effect of effects) this.#perform(cell, effect);
  }

  #withdraw({ first, behind, message }: QueueAbortReason): void {
    const waiting = this.line.waiting();
    const { hasLog } = this;
    for (const cell of waiting.toReversed()) {
      const reason = cell === waiting[0] ? first : behind;
      this.#step(cell, { kind: 'withdrawn', reason, message, hasLog });
    }
  }

  #perform(cell: GatewayCell, effect: CellEffect): void {
    switch (effect.kind) {
      case 'propose':
        this.#pending.push(effect.entry);
        break;
      case 'schedule':
        this.#core.waiting.push(cell.cell);
        break;
      case 'tell-core':
        this.#core.take(effect.event);
        break;
      case 'save':
        this.#calls.push(() => this.#step(cell, { kind: 'saved' }));
        break;
      case 'show':
        this.#calls.push(() => this.#step(cell, { kind: 'shown' }));
        break;
      case 'stop-queue':
        this.#withdraw(effect);
        break;
      case 'reply':
        assert.not.ok(this.answered.has(cell.cell), `cell ${cell.cell} is answered again`);
        this.answered.add(cell.cell);
        this.cells.delete(cell.cell);
        break;
      case 'request-report':
        this.#calls.push(() => this.#fetchReport());
        break;
      case 'reply-as-before':
        assert.unreachable(`cell ${cell.cell} was never asked for before`);
    }
  }

  /** A report of the log: it names cells that are not known here, and those that run. */
  #fetchReport(): void {
    while (this.hear());
    const isNew = (cell: number): boolean => !this.cells.has(cell) && !this.answered.has(cell);
    const add = (cell: number): GatewayCell => {
      const added = newCell(submitOf(cell, `m${cell}`), undefined);
      this.cells.set(cell, added);
      return added;
    };
    for (const { cell, entry } of this.#log?.decided ?? [])
      if (isNew(cell)) this.#step(add(cell), { kind: 'decided', entry, at: 1, hasOutputs: true });
    for (const { submit, attempt, executor } of this.#log?.openCells() ?? []) {
      if (!isNew(submit.cell)) continue;
      const { epoch } = this.line;
      const started = { kind: 'started', attempt, epoch, executor, isAway: false } as const;
      this.#step(add(submit.cell), attempt > 0 ? started : { kind: 'taken-over' });
    }
    const { deferred } = this.line;
    if (deferred !== undefined) this.#step(deferred, { kind: 'free' });
  }
}

const BEHIND = { behind: 'kernel-restarted' as AbortReason, message: 'restarted' };
