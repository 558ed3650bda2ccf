import { decodeUtf8 } from '../../../protocol/jupyter/headers.ts';
import {
  hasTooManyValues,
  MAX_JSON_VALUES,
  parseObject,
  readField,
} from '../../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../../protocol/jupyter/message.ts';
import { buildStreamNote, type NoteKind } from '../../../protocol/jupyter/user-notes.ts';
import { requestFlagsOf } from '../../../protocol/log/cell-sender.ts';
import { defaultCellResources, type SubmitEntry } from '../../../protocol/log/entries.ts';
import { stopsLateArrivingCell } from '../../../protocol/log/stop-on-error.ts';
import { MAX_CELL_ID_CHARS } from '../../../protocol/log/undo-history.ts';
import { HISTORY_COMMAND_PRECHECK } from '../../../protocol/log/undo-history-command.ts';
import { isBetweenCellGpuRequest } from '../../../protocol/wire/between-cell-gpu.ts';
import type { AdminInterventions } from '../delivery/admin-interventions.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import { missedCellNotes } from '../delivery/reattach.ts';
import type { PickDependencies } from '../dependencies.ts';
import { type GatewayCell, newCell, requestHeaderOf } from '../kernels/cell.ts';
import { cellKey } from '../kernels/cell-queue.ts';
import {
  cellResourcesOf,
  cellSourceOf,
  hasExecutionCount,
  isInteractive,
  precedingMessageId,
  requestBytes,
  resourcesOfGpus,
  runsOnlyItsCode,
  schedulingHintsOf,
  stopsOnError,
} from '../kernels/execute-request.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { SchedulingHints } from '../kernels/scheduling-hints.ts';
import type { AttachedClient } from '../kernels/service-interface.ts';
import { withdrawGpuRequest } from './between-cell-gpus.ts';
import type { CellEffectRunner } from './cell-effect-runner.ts';
import type { GpuRequestLimits } from './gpu-request-limits.ts';
import type { RefusedCellResponder } from './refused-cell-replies.ts';
import { answerDuplicateRequest } from './replies.ts';
import { undoByOtherClientNotes } from './undo-notes.ts';

export interface CellAdmissionOptions
  extends PickDependencies<'table' | 'limits' | 'isDraining' | 'notifyLifecycle'> {
  cells: CellEffectRunner;
  delivery: MessageDelivery;
  interventions: AdminInterventions;
  allowance: GpuRequestLimits;
  refusals: RefusedCellResponder;
}

/** An idle kernel accepts a request up to this size even if its user's queue limit is reached. */
const SMALL_BYTES = 8_192;
const NEEDS_FAIR_SHARE =
  'this cell runs like any other: background cells need a policy under which users take turns, such as shared.';
const REUSED_ID =
  'an earlier cell of this session had the same msg_id. Give each client a session id of its own';
const FIXED = '%gpus has no effect here: a kernel keeps the GPUs that it was started with.';

/** Admits execute_requests: deduplicates them, checks limits and works out their GPU need. */
export class CellAdmission {
  readonly #options: CellAdmissionOptions;

  constructor(options: CellAdmissionOptions) {
    this.#options = options;
  }

  submit(kernel: LiveKernel, link: AttachedClient, message: JupyterMessage): void {
    const { cells, delivery, limits, refusals, allowance, notifyLifecycle } = this.#options;
    if (message.header.length > limits.cellHeaderBytes) {
      const why = `its header has more than ${limits.cellHeaderBytes} bytes`;
      refusals.refuse(kernel, link, message, why, false);
      return;
    }
    const session = readField(message.header, 'session') ?? '';
    const msgId = readField(message.header, 'msg_id') ?? '';
    if (hasOtherCode(kernel.cellQueue.known.get(cellKey(session, msgId)), message)) {
      refusals.refuse(kernel, link, message, REUSED_ID, true);
      return;
    }
    // A repeated request gets the original's reply, and does not run again.
    if (answerDuplicateRequest(delivery, kernel, { session, msgId }, link)) return;
    const unfit = this.#whyNot(kernel, message);
    if (unfit !== '') {
      if (refusals.isStopping(link)) refusals.abort(kernel, link, message);
      else refusals.refuse(kernel, link, message, unfit, true);
      return;
    }
    const request = {
      content: decodeUtf8(message.content),
      metadata: decodeUtf8(message.metadata),
    };
    if (refusals.isStopping(link) && hasExecutionCount(request)) {
      refusals.abort(kernel, link, message);
      return;
    }
    const hints = schedulingHintsOf(request);
    const cellNeed = allowance.allowsGpusPerCell ? chosenNeed(kernel, hints) : undefined;
    const need = cellResourcesOf(cellNeed ?? defaultCellResources(kernel.meta), hints);
    const isUsual = need.gpuMillis > 0 && hints.gpus === undefined;
    const mayStartWithoutGpus = allowance.isOnDemand(kernel) && runsOnlyItsCode(request);
    const onDemand = isUsual && mayStartWithoutGpus;
    // Allocate whole GPUs only after the kernel's process has started, or they would idle
    // meanwhile.
    const asksForGpus =
      !isUsual && need.gpuMillis >= 1000 && mayStartWithoutGpus && hasExecutionCount(request);
    const max = Math.max(onDemand ? 0 : need.gpuMillis, cellNeed?.gpuMillis ?? 0);
    const cellGpuType = allowance.allowsGpusPerCell ? hints.notebookGpuType : undefined;
    const gpuType = allowance.allowsGpusPerCell
      ? (hints.gpuType ?? cellGpuType ?? kernel.meta.cellGpuType)
      : '';
    const why =
      hints.refusal ??
      (allowance.whyNot(kernel, max) ||
        allowance.whyNotChosen(kernel, cellNeed?.gpuMillis, cellGpuType) ||
        allowance.whyNotOnType(kernel, gpuType, onDemand && !hints.gpuType ? 0 : need.gpuMillis));
    if (why !== '') {
      refusals.refuse(kernel, link, message, why, stopsOnError(request));
      return;
    }
    if (cellNeed !== undefined)
      notifyLifecycle(kernel, { kind: 'annotated', fields: { cellNeed } });
    if (cellGpuType !== undefined)
      notifyLifecycle(kernel, { kind: 'annotated', fields: { cellGpuType } });
    if (kernel.meta.loss && hasExecutionCount(request))
      notifyLifecycle(kernel, { kind: 'annotated', fields: { loss: '' } });
    withdrawGpuRequest(cells, kernel);
    const cell = newCell(
      submitEntryOf(
        kernel,
        {
          session,
          msgId,
          need,
          ...(onDemand && { onDemand }),
          ...(asksForGpus && { onDemand: true, asksForGpus }),
          ...(gpuType && { gpuType }),
          ...request,
        },
        message,
      ),
      link,
    );
    if (kernel.meta.file && kernel.meta.firstCellId === undefined) {
      const firstCellId = cellSourceOf(cell.submit).cellId.slice(0, MAX_CELL_ID_CHARS);
      if (firstCellId !== '')
        notifyLifecycle(kernel, { kind: 'annotated', fields: { firstCellId } });
    }
    kernel.cellQueue.add(cell);
    this.#note(kernel, cell, hints);
    cells.step(kernel, cell, { kind: 'received', isStopped: followsFailure(kernel, cell) });
    // A kernel has no Raft log until its restore from the store succeeds, which may never happen.
    // So if this cell was cancelled because an earlier one failed, answer it now.
    if (kernel.restoring) cells.endUnlogged(kernel);
  }

  /**
   * Shows warnings about the cell's scheduling hints before the cell starts, because the cell may
   * now wait for a GPU that a mistyped hint was meant to avoid.
   */
  #note(kernel: LiveKernel, cell: GatewayCell, hints: SchedulingHints): void {
    const { notes, background } = hints;
    const choice = hints.notebookGpus ?? hints.notebookGpuType ?? hints.gpuType;
    const { delivery, allowance } = this.#options;
    const all =
      choice === undefined || allowance.allowsGpusPerCell ? [...notes] : [...notes, FIXED];
    if (background && !allowance.takesTurns) all.push(NEEDS_FAIR_SHARE);
    const missed = missedCellNotes(kernel, cell);
    const isOwners = cell.link?.client.user.id === kernel.meta.userId;
    const isShown = isInteractive(cell.submit) || requestFlagsOf(cell.submit).isFromMenu === true;
    const isRead = isOwners && hasExecutionCount(cell.submit) && isShown;
    const intervened = isRead ? this.#options.interventions.takeNotes(kernel) : [];
    const undone = undoByOtherClientNotes(kernel, cell);
    if (all.length + missed.length + intervened.length + undone.length === 0) return;
    delivery.status(kernel, 'busy', requestHeaderOf(cell), cell.cell);
    const say = (kind: NoteKind, texts: readonly string[]): void =>
      delivery.broadcast(
        kernel,
        buildStreamNote(kind, texts, requestHeaderOf(cell), kernel.id),
        cell.cell,
      );
    if (intervened.length > 0) say('administrator', intervened);
    if (undone.length > 0) say('variables', undone);
    if (all.length > 0) say('gpu', all);
    if (missed.length > 0) say('output', missed);
  }

  /** Why a request is refused before it is parsed; '' if it is not. */
  #whyNot(kernel: LiveKernel, message: JupyterMessage): string {
    const { kernelQueue, kernelQueueBytes } = this.#options.limits;
    if (kernel.cells.size >= kernelQueue)
      return `more than ${kernelQueue} cells wait for this kernel`;
    if (requestBytes(message) + openBytes(kernel) > kernelQueueBytes)
      return `the code of cells that wait has more than ${Math.floor(kernelQueueBytes / 2 ** 20)} MB`;
    if (this.#overfills(kernel, requestBytes(message)))
      return 'too much code waits for your kernels (userQueueBytes): let some cells finish';
    if ([message.metadata, message.content].some(hasTooManyValues))
      return `the request has more than ${MAX_JSON_VALUES} values`;
    return this.#options.isDraining() ? 'the gateway is shutting down' : '';
  }

  #overfills({ cells, meta }: LiveKernel, bytes: number): boolean {
    if (cells.size === 0 && bytes <= SMALL_BYTES) return false;
    let all = bytes;
    for (const each of this.#options.table)
      if (each.meta.userId === meta.userId) all += openBytes(each);
    // If kernelQueueBytes was raised above the user's limit, it takes precedence.
    const { userQueueBytes, kernelQueueBytes } = this.#options.limits;
    return all > Math.max(userQueueBytes, kernelQueueBytes);
  }
}

/**
 * Whether a request has different code than the earlier cell with the same session and msg_id.
 * Clients of one jupyter_client KernelManager share a session, and generate the same msg_ids.
 */
function hasOtherCode(earlier: GatewayCell | undefined, { content }: JupyterMessage): boolean {
  // The gateway lacks the source code of cells that ended before the gateway started.
  const code = earlier === undefined ? '' : cellSourceOf(earlier.submit).code;
  return code !== '' && code !== parseObject(content)?.['code'];
}

/** Whether the request was delayed by an outage, in which the cell before it has failed. */
function followsFailure({ cellQueue: { known } }: LiveKernel, { submit }: GatewayCell): boolean {
  const before = known.get(cellKey(submit.session, precedingMessageId(submit)));
  if (before?.decision === undefined) return before?.ending?.reason === 'stop-on-error';
  return stopsLateArrivingCell({ entry: before.decision, goesOn: !stopsOnError(before.submit) });
}

function openBytes({ cells }: LiveKernel): number {
  let bytes = 0;
  for (const { submit } of cells.values()) bytes += requestBytes(submit);
  return bytes;
}

/** The resources that the `%gpus` magic requests for each cell; undefined without that magic. */
function chosenNeed({ meta }: LiveKernel, { notebookGpus: gpus }: SchedulingHints) {
  if (gpus === undefined) return undefined;
  return gpus === 'default' ? meta.need : resourcesOfGpus(gpus);
}

function submitEntryOf(
  kernel: LiveKernel,
  read: Pick<
    SubmitEntry,
    'session' | 'msgId' | 'need' | 'onDemand' | 'asksForGpus' | 'gpuType' | 'content' | 'metadata'
  >,
  message: JupyterMessage,
): SubmitEntry {
  const last = kernel.cells.get(kernel.cellQueue.nextCell - 1);
  const isUnfinished = ({ submit, decision, ending }: GatewayCell): boolean =>
    !isBetweenCellGpuRequest(submit) && decision === undefined && ending === undefined;
  const isOwnUnfinished = (cell: GatewayCell): boolean =>
    cell.submit.session === read.session && isUnfinished(cell) && hasExecutionCount(cell.submit);
  const isQueued = last !== undefined && isUnfinished(last);
  return {
    v: 1,
    type: 'submit',
    ...kernel.mutable.cellQueue.newNumbers(),
    userId: kernel.meta.userId,
    submittedAt: Date.now(),
    ...(isQueued && { behind: last.cell }),
    ...(HISTORY_COMMAND_PRECHECK.test(read.content) &&
      [...kernel.cells.values()].some(isOwnUnfinished) && { followsCell: true }),
    ...read,
    header: decodeUtf8(message.header),
    buffers: message.buffers.map((buffer) => Buffer.from(buffer).toString('base64')),
  };
}
