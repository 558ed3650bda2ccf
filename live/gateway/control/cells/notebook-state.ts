import {
  type CellOrJobOutcome,
  cellOrJobOutcomeOf,
} from '../../../../core/status/cell-or-job-outcome.ts';
import {
  activeCellStatus,
  type GatewayKernelFacts,
  isNotebookStalled,
  type NotebookState,
  notebookState,
} from '../../../../core/status/notebook-state.ts';
import type { HostWaitCause } from '../../../../core/status/wait-causes.ts';
import type { ExplanationAudience } from '../../../../core/wait-reason-text.ts';
import { encodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import { readField } from '../../../protocol/jupyter/json-fields.ts';
import { isErrorReply } from '../../../protocol/log/stop-on-error.ts';
import type { PickDependencies } from '../dependencies.ts';
import { type GatewayCell, isUnstarted } from '../kernels/cell.ts';
import { hasExecutionCount } from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { isSavingAfterShutdown } from '../kernels/reopen-closed-kernels.ts';
import type { SuspensionNotices } from './suspension-notices.ts';
import { variableLoadProgressText, type WaitNotices } from './wait-notices.ts';

const MAX_ERROR_NAME_CHARS = 100;
const SLOW_INTERRUPT_MS = 5_000;
const SLOW_INTERRUPT_TEXT =
  'it was interrupted, and has not ended yet. A cell ends only once its code has stopped and its changes are recorded, which can take minutes for large variables.';

export interface NotebookStateResolverOptions
  extends PickDependencies<'loop' | 'isUp' | 'isHeard' | 'isOutOfReach'> {
  notices: WaitNotices;
  suspensionNotices: SuspensionNotices;
}

/** Collects what the gateway knows of a kernel for `notebookState`, and explains a wait. */
export class NotebookStateResolver {
  readonly #options: NotebookStateResolverOptions;

  constructor(options: NotebookStateResolverOptions) {
    this.#options = options;
  }

  of(kernel: LiveKernel): NotebookState {
    const scheduled = activeCellStatus(this.#options.loop.core.state, kernel.session);
    return notebookState(this.factsOf(kernel), scheduled);
  }

  /** A cell counts as preparing only once that has lasted `minPreparingMs`. */
  factsOf(kernel: LiveKernel, minPreparingMs = 0): GatewayKernelFacts {
    const cell = kernel.running ?? kernel.cells.values().next().value;
    let stage = cell && stageOf(kernel, cell);
    if (stage === 'preparing' && this.#options.loop.now() - cell!.executedAt < minPreparingMs)
      stage = 'queued';
    const count = cell && shownCountOf(cell);
    const cause = stage === 'preparing' ? hostWaitCauseOf(kernel, cell!) : undefined;
    const more = { ...(cause && { cause }), ...(count && { count }) };
    return {
      life: this.#lifeOf(kernel),
      ...(cell && stage && { cell: { number: cell.index, stage, ...more } }),
      ...(kernel.servingReplica()?.position?.kept?.state === 'parked' && { isParked: true }),
      ...(kernel.isJob && { isJob: true }),
    };
  }

  #lifeOf(kernel: LiveKernel): GatewayKernelFacts['life'] {
    const { isUp, isHeard, isOutOfReach } = this.#options;
    if (kernel.isRetained)
      return kernel.isFallingAsleep || isSavingAfterShutdown(kernel, isHeard)
        ? 'closing'
        : 'closed';
    if (kernel.isJob && kernel.cells.size === 0 && kernel.cellQueue.decided.size > 0)
      return 'closed';
    if (kernel.life.awaited !== undefined || isOutOfReach(kernel)) return 'host-away';
    if (kernel.lacksMajority(isUp)) return 'no-majority';
    if (kernel.isHibernatedOrArchived) return kernel.isFallingAsleep ? 'falling-asleep' : 'asleep';
    const { hibernation } = kernel.activity;
    if (hibernation !== undefined && hibernation.endedAt === undefined) return 'falling-asleep';
    return kernel.state === 'starting' || kernel.state === 'restarting' ? 'starting' : 'awake';
  }

  /** Why the kernel is held up, in the sentences of the note under its cell; otherwise ''. */
  why(kernel: LiveKernel, state: NotebookState, reader: ExplanationAudience): string {
    if (!isNotebookStalled(state)) {
      const { interruptedAt = Number.POSITIVE_INFINITY } = kernel.running ?? {};
      const isLate = this.#options.loop.now() - interruptedAt >= SLOW_INTERRUPT_MS;
      return isLate && state.is === 'running' ? SLOW_INTERRUPT_TEXT : '';
    }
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

function stageOf(
  kernel: LiveKernel,
  cell: GatewayCell,
): NonNullable<GatewayKernelFacts['cell']>['stage'] {
  if (isUnstarted(cell)) return cell.ticket === 0 ? 'queued' : 'preparing';
  if (cell.state !== 'running') return 'running';
  if (cell.isPreparing ?? variableLoadProgressText(kernel) !== '') return 'preparing';
  return kernel.members.get(cell.executor)?.position?.awaitsRoom ? 'making-room' : 'running';
}

function hostWaitCauseOf({ members }: LiveKernel, cell: GatewayCell): HostWaitCause | undefined {
  const { loading, handover } = members.get(cell.executor)?.position ?? {};
  return handover ?? (loading === undefined ? undefined : 'loading');
}

/** The number that the notebook shows beside a cell; undefined until it starts, or if it is silent. */
export function shownCountOf({ count, submit }: GatewayCell): number | undefined {
  return count > 0 && hasExecutionCount(submit) ? count : undefined;
}

/** How a cell has ended; undefined until then. */
export function cellOutcome({ decision }: GatewayCell): CellOrJobOutcome | undefined {
  if (decision === undefined) return undefined;
  if (decision.type === 'abort') {
    const { reason, attempt } = decision.entry;
    return cellOrJobOutcomeOf({ kind: 'abort', reason, hasBegun: attempt > 0 });
  }
  const { content } = decision.reply;
  const name = isErrorReply(content) ? (readField(encodeUtf8(content), 'ename') ?? '') : undefined;
  return cellOrJobOutcomeOf({ kind: 'reply', error: name?.slice(0, MAX_ERROR_NAME_CHARS) });
}
