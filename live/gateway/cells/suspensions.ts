import type { Execution } from '../../../core/books/execution-book.ts';
import { bitsOf } from '../../../core/books/keeper-book.ts';
import { stoodStillMs } from '../../../core/cells/suspension.ts';
import { formatDuration } from '../../../core/config/duration.ts';
import type { ParkExecution, ResumeExecution } from '../../../core/effects.ts';
import type { GatewayRequest, ResumeAnswer, SuspendAnswer } from '../../wire/messages.ts';
import type { CoreLoop } from '../core-loop.ts';
import { notice } from '../delivery/answers.ts';
import type { Delivery } from '../delivery/delivery.ts';
import type { Hosts } from '../hosts/hosts.ts';
import { type Cell, headerOf } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { isInteractive } from '../kernels/request.ts';
import type { Uses } from '../shared.ts';
import { executionOf } from './core-terms.ts';

export interface SuspensionsOptions extends Uses<'loop' | 'table' | 'links' | 'log' | 'limits'> {
  hosts: Hosts;
  delivery: Delivery;
}

/** The notice last shown under the cell, and when on core's clock. */
interface Told {
  readonly text: string;
  readonly at: number;
}

/**
 * Suspends and resumes cells on their agents to match core's state. Every heartbeat reconciles the
 * two, so lost requests and gateway restarts need no special handling. In the kernel's log, a
 * suspended cell counts as running.
 */
export class Suspensions {
  readonly #options: SuspensionsOptions;
  /** cells with a request in flight */
  readonly #asked = new WeakSet<Cell>();
  readonly #mostMb = new WeakMap<Cell, number>();
  /** cells that have a notice of a refused suspension */
  readonly #refused = new WeakSet<Cell>();
  readonly #told = new WeakMap<Cell, Told>();

  constructor(options: SuspensionsOptions) {
    this.#options = options;
  }

  perform(effect: ParkExecution | ResumeExecution): void {
    const { table, hosts, loop } = this.#options;
    const { session, execution, ticket } = effect;
    const kernel = table.bySession(session);
    const cell = kernel?.running;
    const host = hosts.get(kernel?.members.get(cell?.executor ?? 0)?.host ?? '');
    const runs = cell?.state === 'running' && cell.ticket === ticket && host !== undefined;
    if (effect.kind === 'park-execution') {
      if (!runs || host.hello?.suspends !== true) {
        const why = runs ? 'unparkable' : 'busy';
        loop.post({ kind: 'suspension-refused', execution, ticket, why });
        return;
      }
      this.#mostMb.set(cell, effect.mostMb);
    }
    if (runs) this.align(kernel!);
  }

  /** Reconciles the running cell. `isSuspended` is given only when a heartbeat reports it. */
  align(kernel: LiveKernel, isSuspended?: boolean): void {
    const cell = kernel.running;
    if (cell?.state !== 'running' || kernel.isOver) return;
    const execution = executionOf(this.#options.loop, cell);
    if (execution !== undefined) this.#tell(kernel, cell, execution);
    if (this.#asked.has(cell)) return;
    const state = execution?.state;
    const isStopped = (execution?.turn?.stoppedAt ?? -1) !== -1;
    if (state === 'suspending') this.#suspend(kernel, cell, this.#mostMb.get(cell) ?? 0);
    else if (state !== 'suspended' && (isStopped || isSuspended)) this.#resume(kernel, cell);
    else if (state === 'suspended' && isSuspended === false)
      this.#suspend(kernel, cell, Number.MAX_SAFE_INTEGER);
  }

  #suspend(kernel: LiveKernel, cell: Cell, mostMb: number): void {
    const { execution, ticket } = cell;
    this.#ask<SuspendAnswer>(kernel, cell, { t: 'suspend-cell', mostMb }, (answer) => {
      if ('refused' in answer && answer.refused === 'unparkable')
        this.#tellRefusal(kernel, cell, answer.reason ?? 'its process cannot be parked');
      const about = { execution, ticket, usedMb: answer.usedMb };
      this.#options.loop.post(
        'refused' in answer
          ? { kind: 'suspension-refused', ...about, why: answer.refused }
          : { kind: 'execution-parked', ...about, devices: bitsOf(answer.devices) || undefined },
      );
      return true;
    });
  }

  #tellRefusal(kernel: LiveKernel, cell: Cell, reason: string): void {
    if (kernel.running !== cell || !isInteractive(cell.submit)) return;
    const text = `NotebookOS: another notebook had to wait for GPUs, because this cell could not be suspended: ${reason}.`;
    const id = `nbos-unsuspended-${cell.cell}`;
    const message = notice(kernel.id, headerOf(cell), id, text, this.#refused.has(cell));
    this.#refused.add(cell);
    this.#options.delivery.broadcast(kernel, message, cell.cell);
  }

  #resume(kernel: LiveKernel, cell: Cell): void {
    const { execution, ticket } = cell;
    this.#ask<ResumeAnswer>(kernel, cell, { t: 'resume-cell' }, ({ isResumed, cards }) => {
      if (isResumed)
        this.#options.loop.post({ kind: 'execution-resumed', execution, ticket, cards });
      return isResumed;
    });
  }

  /** `take` returns true to reconcile again at once. Otherwise the next heartbeat retries. */
  #ask<Answer>(
    kernel: LiveKernel,
    cell: Cell,
    what: { t: 'suspend-cell'; mostMb: number } | { t: 'resume-cell' },
    take: (answer: Answer) => boolean,
  ): void {
    const { links, limits, log } = this.#options;
    const { executor: member, attempt } = cell;
    const host = kernel.members.get(member)?.host;
    if (host === undefined) return;
    const request: GatewayRequest = { ...what, kernel: kernel.id, member, attempt };
    this.#asked.add(cell);
    links
      .request(host, request, limits.startMs)
      .finally(() => this.#asked.delete(cell))
      .then((answer) => take(answer as Answer) && this.align(kernel))
      .catch((err) => log.warn({ err, kernel: kernel.id }, `${what.t} failed, and is asked again`));
  }

  /** Updates the notice under the cell, less often the longer the cell has been suspended. */
  #tell(kernel: LiveKernel, cell: Cell, execution: Execution): void {
    const { suspensions, turn, state } = execution;
    if (suspensions === 0 || turn === undefined || state === 'suspending') return;
    const { loop, delivery } = this.#options;
    const now = loop.now();
    const told = this.#told.get(cell);
    const isStopped = turn.stoppedAt !== -1;
    const wasStopped = told?.text.startsWith(SUSPENDED) === true;
    if (isStopped && wasStopped && now - told!.at < Math.max(1_000, (now - turn.stoppedAt) / 10))
      return;
    const text = isStopped ? suspendedText(loop, cell) : resumedText(execution, now);
    if (text === told?.text) return;
    this.#told.set(cell, { text, at: now });
    if (!isInteractive(cell.submit)) return;
    const id = `nbos-suspended-${cell.cell}`;
    const message = notice(kernel.id, headerOf(cell), id, text, told !== undefined);
    delivery.broadcast(kernel, message, cell.cell);
  }
}

const SUSPENDED = 'NotebookOS: suspended ';

/** Tells the user why a suspended cell waits; '' for any other cell. */
export function suspendedText(loop: CoreLoop, cell: Cell): string {
  const { turn, isOverQuota } = executionOf(loop, cell) ?? {};
  if (turn === undefined || turn.stoppedAt === -1) return '';
  const since = `${SUSPENDED}for ${secondsIn(loop.now() - turn.stoppedAt)} so far`;
  if (turn.interrupt.startsWith('waits')) return `${since}. It stops once it has its GPUs back.`;
  if (isOverQuota) return `${since}. Your other cells have all the GPUs that you may hold at once.`;
  const when = turn.isBackground ? 'when they are idle again' : 'when it is its turn';
  return `${since}, while another notebook has its GPUs. Nothing is lost: it goes on ${when}.`;
}

function resumedText(execution: Execution, now: number): string {
  const times = execution.suspensions === 1 ? 'once' : `${execution.suspensions} times`;
  const total = secondsIn(stoodStillMs(execution, now));
  return `NotebookOS: this cell was suspended ${times} for other notebooks, for ${total} in all.`;
}

function secondsIn(ms: number): string {
  return formatDuration(1000 * Math.max(1, Math.round(ms / 1000)));
}
