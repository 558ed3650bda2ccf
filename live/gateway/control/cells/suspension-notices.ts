import { formatDuration } from '../../../../core/config/duration.ts';
import {
  type Execution,
  gotGpusMidRun,
  totalSuspendedMs,
} from '../../../../core/state/execution.ts';
import { schedulerCellStatusOf } from '../../../../core/status/notebook-state.ts';
import { STATE_LABELS, WAITING_FOR_LABELS } from '../../../../core/status/state-labels.ts';
import { type ExplanationAudience, FREE_GPU_ADVICE } from '../../../../core/wait-reason-text.ts';
import { cellOrJobNoun } from '../../../protocol/api/job-types.ts';
import { readField } from '../../../protocol/jupyter/json-fields.ts';
import { buildDisplayNote, type UserNote } from '../../../protocol/jupyter/user-notes.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { HostRegistry } from '../hosts/host-registry.ts';
import { type GatewayCell, requestHeaderOf } from '../kernels/cell.ts';
import { isInteractive } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { schedulerExecutionOf } from './scheduler-queries.ts';
import { cellWaitReasonText } from './wait-reason.ts';

export interface SuspensionNoticesOptions extends PickDependencies<'loop' | 'table'> {
  hosts: HostRegistry;
  delivery: MessageDelivery;
}

/** The notice last shown under a cell. Times are on the scheduler's clock. */
interface Told {
  readonly text: string;
  readonly at: number;
  readonly id: string;
  /** sequence number of the kernel's last output when the suspension notice was shown */
  readonly after: number;
  /** when the cell's latest suspension began */
  readonly stoppedAt: number;
  /** when the cell's latest suspension ended; undefined while the cell is suspended */
  readonly resumedAt: number | undefined;
  /** true if the cell has waited in an allocation, and was not suspended for others */
  readonly isForMemory: boolean;
}

const CAUTION =
  'It will continue where it stopped, but timeouts may expire and connections may close.';
const MEMORY_ADVICE = 'It continues by itself. Interrupt it to stop waiting.';
/** A shorter wait for memory gets no notice. */
const MIN_MEMORY_WAIT_MS = 2_000;
/**
 * Any error this soon after a cell resumes gets a hint that the suspension may have caused it.
 * Later errors get the hint only if they match NETWORK_ERROR.
 */
const SOON_MS = 30_000;
const NETWORK_ERROR = /time.?out|timed out|deadline|connect|broken.?pipe|incomplete.?read|expired/i;

/** Tells users about the suspensions of their cells. */
export class SuspensionNotices {
  readonly #options: SuspensionNoticesOptions;
  readonly #told = new WeakMap<GatewayCell, Told>();
  /** the running cells under which a notice says that another GPU is free */
  readonly #advised = new WeakSet<GatewayCell>();

  constructor(options: SuspensionNoticesOptions) {
    this.#options = options;
  }

  /** Why a suspended cell waits, in sentences. Empty for any other cell. */
  linesOf(cell: GatewayCell, reader: ExplanationAudience = 'owner'): string[] {
    const { loop, table, hosts } = this.#options;
    const execution = schedulerExecutionOf(loop, cell);
    const turn = execution?.turn;
    if (execution === undefined || turn?.pause === undefined) return [];
    const ms = loop.now() - suspendedSince(cell, execution);
    const report = execution.state === 'suspended' ? loop.core.whyWaits(execution) : undefined;
    const isForCells = report?.cause === 'running-cells' || report?.cause === 'waiting-cell';
    const holders = isForCells ? ' that other cells hold' : '';
    const { pause } = schedulerCellStatusOf(execution);
    const since = {
      'other-work': `${STATE_LABELS.suspended} for ${secondsIn(ms)} so far.`,
      memory: `${STATE_LABELS.waiting} ${secondsIn(ms)} so far for ${WAITING_FOR_LABELS.memory}${holders}.`,
      gpus: `this cell has called CUDA, and has waited ${secondsIn(ms)} for its GPUs.`,
    }[pause!];
    if (execution.state === 'running')
      return [
        since,
        isForMemory(execution) ? 'It is getting that memory.' : 'It is getting its GPUs back.',
      ];
    if (turn.interrupt.startsWith('waits')) return [since, 'It stops once it has its GPUs back.'];
    if (report === undefined) return [since, 'It is giving way to another notebook.'];
    const kernel = table.bySession(execution.session)!;
    const why = cellWaitReasonText(report, kernel, hosts, reader);
    const advice = reader === 'owner' ? this.#aboutFreeGpu(kernel, execution) : '';
    return [since, why, advice].filter(Boolean);
  }

  #aboutFreeGpu({ unsavedStateText: holds, session }: LiveKernel, execution: Execution): string {
    if (this.#shouldStartAgain(execution)) return FREE_GPU_ADVICE;
    const { core } = this.#options.loop;
    const isKept = holds !== '' && core.shouldStartAgain(execution, (each) => each === session);
    return isKept ? `It cannot move to the free GPU, because its process must stay: ${holds}.` : '';
  }

  /** Whether the notice under the cell says that the cell is suspended. */
  isShown(cell: GatewayCell): boolean {
    const told = this.#told.get(cell);
    return told !== undefined && told.resumedAt === undefined;
  }

  /** Updates the notice under the cell, and moves it below any newer output. */
  update(kernel: LiveKernel, cell: GatewayCell, execution: Execution): void {
    const { suspensions, turn, state } = execution;
    const isAdvised = this.#shouldStartAgain(execution);
    if (isAdvised) cell.knowsOfFreeGpu = true;
    this.#advise(kernel, cell, isAdvised && turn?.pause === undefined);
    if (suspensions === 0 || turn === undefined || state === 'suspending') return;
    const now = this.#options.loop.now();
    const told = this.#told.get(cell);
    if (turn.pause === undefined) {
      if (told === undefined || told.resumedAt !== undefined) return;
      this.#told.set(cell, { ...told, resumedAt: now });
      this.#send(
        kernel,
        cell,
        told.id,
        { kind: 'resumed', text: resumedText(kernel, cell, execution, now) },
        true,
      );
      return;
    }
    const stoppedAt = suspendedSince(cell, execution);
    const sinceMs = told?.stoppedAt === stoppedAt ? now - told.at : Number.POSITIVE_INFINITY;
    if (sinceMs < 1_000 || (isForMemory(execution) && now - stoppedAt < MIN_MEMORY_WAIT_MS)) return;
    const [head, ...rest] = this.linesOf(cell);
    const usual = isForMemory(execution) ? MEMORY_ADVICE : CAUTION;
    const text = rest.at(-1) === FREE_GPU_ADVICE ? rest.join('\n') : `${rest.join(' ')}\n${usual}`;
    const after = kernel.cellQueue.lastOutput;
    const isLast = told?.after === after;
    // If only the duration has changed, update less often the longer the suspension lasts.
    if (isLast && text === told.text && sinceMs < (now - stoppedAt) / 10) return;
    // Jupyter cannot move or delete an output, so empty the old notice and add a new one.
    if (told !== undefined && !isLast)
      this.#send(kernel, cell, told.id, { kind: 'suspended', text: '' }, true);
    const id = `nbos-suspended-${cell.cell}-${after}`;
    this.#told.set(cell, {
      text,
      at: now,
      id,
      after,
      stoppedAt,
      resumedAt: undefined,
      isForMemory: isForMemory(execution),
    });
    this.#send(kernel, cell, id, { kind: 'suspended', text: `${head} ${text}` }, isLast);
  }

  #shouldStartAgain(execution: Execution): boolean {
    const { loop, table } = this.#options;
    return loop.core.shouldStartAgain(execution, (session) => {
      const kernel = table.bySession(session);
      const cell = kernel?.running;
      return (
        cell !== undefined &&
        !kernel!.isJob &&
        kernel!.unsavedStateText === '' &&
        isInteractive(cell.submit)
      );
    });
  }

  /**
   * Shows or clears the advice to move to a free GPU, under a running cell that takes turns with a
   * suspended cell.
   */
  #advise(kernel: LiveKernel, cell: GatewayCell, applies: boolean): void {
    if (applies === this.#advised.has(cell)) return;
    if (applies) this.#advised.add(cell);
    else this.#advised.delete(cell);
    const text = applies ? `this cell takes turns with another one. ${FREE_GPU_ADVICE}` : '';
    this.#send(kernel, cell, `nbos-free-gpu-${cell.cell}`, { kind: 'gpu', text }, !applies);
  }

  /** Call before the cell's reply. Adds a hint to an error that a suspension may have caused. */
  ended(kernel: LiveKernel, cell: GatewayCell): void {
    this.#advise(kernel, cell, false);
    const told = this.#told.get(cell);
    if (told === undefined) return;
    const now = this.#options.loop.now();
    const { id, stoppedAt, resumedAt = now } = told;
    const time = secondsIn(resumedAt - stoppedAt);
    const what = told.isForMemory ? `waited ${time} for GPU memory` : `was suspended for ${time}`;
    const was = `this ${cellOrJobNoun(kernel.meta)} ${what}`;
    if (told.resumedAt === undefined)
      this.#send(kernel, cell, id, { kind: 'resumed', text: `${was}.` }, true);
    if (cell.decision?.type !== 'end') return;
    const reply = Buffer.from(cell.decision.reply.content);
    const [status, name, value] = ['status', 'ename', 'evalue'].map((key) => readField(reply, key));
    if (status !== 'error' || name === 'KeyboardInterrupt') return;
    const isSoon = now - resumedAt <= SOON_MS && !told.isForMemory;
    if (!isSoon && !NETWORK_ERROR.test(`${name} ${value}`)) return;
    const hint =
      `${was}, until ${secondsIn(now - resumedAt)} before this error.\n` +
      'If a timeout expired or a connection closed meanwhile, make the code reconnect and retry.';
    this.#send(kernel, cell, `nbos-resumed-${cell.cell}`, { kind: 'resumed', text: hint }, false);
  }

  #send(
    kernel: LiveKernel,
    cell: GatewayCell,
    id: string,
    note: UserNote,
    isUpdate: boolean,
  ): void {
    if (!isInteractive(cell.submit)) return;
    const message = buildDisplayNote(note, {
      parent: requestHeaderOf(cell),
      session: kernel.id,
      id,
      isUpdate,
    });
    this.#options.delivery.broadcast(kernel, message, cell.cell);
  }
}

/**
 * When the cell's current suspension began. If it began under an earlier gateway, the scheduler
 * counts only from this gateway's takeover, so the earlier part is added here.
 */
function suspendedSince({ beforeAdoption }: GatewayCell, { turn }: Execution): number {
  const isFirst = turn!.suspendedMs === 0;
  return turn!.pause!.since - (isFirst ? (beforeAdoption?.suspensionMs ?? 0) : 0);
}

function isForMemory(execution: Execution): boolean {
  return schedulerCellStatusOf(execution).pause === 'memory';
}

function resumedText(
  kernel: LiveKernel,
  cell: GatewayCell,
  execution: Execution,
  now: number,
): string {
  const { suspendedMs = 0, suspensionMs = 0 } = cell.beforeAdoption ?? {};
  const seen = execution.suspensions === 1 ? 'once' : `${execution.suspensions} times`;
  const times = suspendedMs > suspensionMs ? `more than ${seen}` : seen;
  const total = secondsIn(suspendedMs + totalSuspendedMs(execution, now));
  if (execution.reason === 'waited-for-memory')
    return `this ${cellOrJobNoun(kernel.meta)} waited ${total} for GPU memory.`;
  if (gotGpusMidRun(execution)) return `got its GPUs after ${total}.`;
  return `this ${cellOrJobNoun(kernel.meta)} was suspended ${times} for other notebooks, for ${total} in all.`;
}

function secondsIn(ms: number): string {
  const seconds = Math.max(1, Math.round(ms / 1000));
  return seconds < 60 ? `${seconds} s` : formatDuration(1000 * seconds);
}
