import {
  firstScheduledCell,
  isHeldUp,
  type KernelFacts,
  type NotebookState,
  notebookState,
} from '../../../core/status/notebook-state.ts';
import { type Outcome, outcomeOf } from '../../../core/status/outcome.ts';
import type { Reader } from '../../../core/wait-text.ts';
import { readField } from '../../jupyter/fields.ts';
import { bytesOf } from '../../jupyter/headers.ts';
import { isFailure } from '../../log/queue-stop.ts';
import { type Cell, isUnstarted } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { isClosing } from '../kernels/retained.ts';
import type { Uses } from '../shared.ts';
import type { SuspensionNotices } from './suspension-notices.ts';
import { loadingOf, type WaitNotices } from './wait-notices.ts';

const MAX_ERROR_NAME_CHARS = 100;

export interface KernelStatesOptions extends Uses<'loop' | 'isUp' | 'isHeard' | 'isOutOfReach'> {
  notices: WaitNotices;
  suspensionNotices: SuspensionNotices;
}

/** Collects what the gateway knows of a kernel for `notebookState`, and explains a wait. */
export class KernelStates {
  readonly #options: KernelStatesOptions;

  constructor(options: KernelStatesOptions) {
    this.#options = options;
  }

  of(kernel: LiveKernel): NotebookState {
    const scheduled = firstScheduledCell(this.#options.loop.core.state, kernel.session);
    return notebookState(this.factsOf(kernel), scheduled);
  }

  /** A cell counts as preparing only once that has lasted `minPreparingMs`. */
  factsOf(kernel: LiveKernel, minPreparingMs = 0): KernelFacts {
    const cell = kernel.running ?? kernel.cells.values().next().value;
    let stage = cell && stageOf(kernel, cell);
    if (stage === 'preparing' && this.#options.loop.now() - cell!.executedAt < minPreparingMs)
      stage = 'queued';
    return {
      life: this.#lifeOf(kernel),
      ...(cell && stage && { cell: { number: cell.cell, stage } }),
      ...(kernel.front()?.position?.kept?.state === 'parked' && { isParked: true }),
      ...(kernel.isJob && { isJob: true }),
    };
  }

  #lifeOf(kernel: LiveKernel): KernelFacts['life'] {
    const { isUp, isHeard, isOutOfReach } = this.#options;
    if (kernel.isRetained)
      return kernel.isFallingAsleep || isClosing(kernel, isHeard) ? 'closing' : 'closed';
    if (kernel.isJob && kernel.cells.size === 0 && kernel.line.decided.size > 0) return 'closed';
    if (kernel.life.awaited !== undefined || isOutOfReach(kernel)) return 'host-away';
    if (kernel.lacksMajority(isUp)) return 'no-majority';
    if (kernel.isAsleep) return kernel.isFallingAsleep ? 'falling-asleep' : 'asleep';
    return kernel.state === 'starting' || kernel.state === 'restarting' ? 'starting' : 'awake';
  }

  /** Why the kernel is held up, in the sentences of the note under its cell; otherwise ''. */
  why(kernel: LiveKernel, state: NotebookState, reader: Reader): string {
    if (!isHeldUp(state)) return '';
    const { notices, suspensionNotices } = this.#options;
    const { running } = kernel;
    const awaited = state.is === 'waiting' ? state.for : undefined;
    if (awaited === 'turn') return '';
    if (awaited === 'host' && running !== undefined) return notices.cutOffText(kernel);
    const paused = running ? suspensionNotices.linesOf(running, reader).join(' ') : '';
    if (paused !== '') return paused;
    if (awaited === 'memory') return 'an allocation waits for other notebooks to free GPU memory.';
    return notices.explanationOf(kernel, reader);
  }
}

function stageOf(kernel: LiveKernel, cell: Cell): NonNullable<KernelFacts['cell']>['stage'] {
  if (isUnstarted(cell)) return cell.ticket === 0 ? 'queued' : 'preparing';
  if (cell.state !== 'running') return 'running';
  if (cell.isPreparing ?? loadingOf(kernel) !== '') return 'preparing';
  return kernel.members.get(cell.executor)?.position?.awaitsRoom ? 'making-room' : 'running';
}

/** How a cell has ended; undefined until then. */
export function cellOutcome({ decision }: Cell): Outcome | undefined {
  if (decision === undefined) return undefined;
  if (decision.type === 'abort') {
    const { reason, attempt } = decision.entry;
    return outcomeOf({ of: 'abort', reason, hasBegun: attempt > 0 });
  }
  const { content } = decision.reply;
  const name = isFailure(content) ? (readField(bytesOf(content), 'ename') ?? '') : undefined;
  return outcomeOf({ of: 'reply', error: name?.slice(0, MAX_ERROR_NAME_CHARS) });
}
