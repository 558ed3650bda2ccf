import { buildMessage, encodeUtf8, newHeader } from '../../protocol/jupyter/headers.ts';
import { inboxFullResponse, isInboxFull } from '../../protocol/jupyter/inbox-limits.ts';
import { parseObject, readField } from '../../protocol/jupyter/json-fields.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import { buildStreamNote } from '../../protocol/jupyter/user-notes.ts';
import { pinReason } from '../../protocol/log/reasons-to-keep-process.ts';
import {
  type BetweenCellGpuReason,
  isBetweenCellGpuRequest,
} from '../../protocol/wire/between-cell-gpu.ts';
import type { ReplicaHeartbeat } from '../../protocol/wire/messages.ts';
import { withoutSubshellId } from '../kernel/connection/subshells.ts';
import { isWidgetQuery } from '../kernel/connection/widget-queries.ts';
import type { CudaWaiterKind } from '../kernel/kernel-gpu-operations.ts';
import type { SupervisedCell, SupervisorState } from './state.ts';
import type { SupervisedProcess, SupervisedProcessDependencies } from './supervised-process.ts';

/** How often a parked process is asked whether something in it waits for CUDA. */
const WATCH_MS = 1_000;
const NOTICE_AFTER_MS = 2_000;
/** A thread that waits displaces only notebooks that have run no GPU cell for this long. */
const NEIGHBOUR_IDLE_MS = 10_000;
const NOTICES = {
  widget: "this widget waits for the notebook's GPU. Interrupt the kernel to cancel that.",
  shell: "a callback waits for the notebook's GPU, which was lent to another notebook.",
  thread:
    "a thread or child waits until the notebook's GPU has room. To queue for it, run a GPU cell.",
  refused:
    'a thread or callback ran out of GPU memory, because a neighbour needed it at the same moment. Only cells and jobs queue for a GPU.',
  dropped: "this widget's callback was cancelled while it waited for a GPU.",
};

/**
 * Finds out when work outside cells needs a GPU lease, which heartbeats then ask for. Until then
 * it holds widget messages back, because a callback that blocks in CUDA cannot be interrupted.
 */
export class BetweenCellGpuDemand {
  readonly #deps: SupervisedProcessDependencies;
  readonly #state: Readonly<SupervisorState>;
  readonly #process: SupervisedProcess;
  #held: { message: JupyterMessage }[] = [];
  #mayRunCallback = false;
  /** Whether the main shell has reported that it is busy with a widget's message. */
  #isInCallback = false;
  #waiter: CudaWaiterKind = 'none';
  #watchAt = 0;
  /** When to tell the user of the current wait: undefined without a wait, Infinity once told. */
  #noticeAt: number | undefined;
  #lastHeader = '{}';
  #hasExplainedRefusal = false;

  constructor(
    deps: SupervisedProcessDependencies,
    state: Readonly<SupervisorState>,
    process: SupervisedProcess,
  ) {
    this.#deps = deps;
    this.#state = state;
    this.#process = process;
  }

  /** Returns true if the caller must not deliver this message from a client's shell channel. */
  holds(message: JupyterMessage): boolean {
    if (readField(message.header, 'msg_type') !== 'comm_msg' || isWidgetQuery(message))
      return false;
    this.#mayRunCallback = true;
    if (this.#held.length === 0 && !this.#lacksGpu) return false;
    const { limits, kernel, notify } = this.#deps;
    if (isInboxFull(this.#held, limits))
      notify({
        kind: 'message',
        channel: 'iopub',
        message: inboxFullResponse('shell', message, kernel)[1],
      });
    else this.#held.push({ message });
    return true;
  }

  heard({ header, parent, content }: JupyterMessage): void {
    if (!this.#mayRunCallback || readField(header, 'msg_type') !== 'status') return;
    if (readField(parent, 'msg_type') === 'comm_msg' && !readField(parent, 'subshell_id'))
      this.#isInCallback = readField(content, 'execution_state') === 'busy';
  }

  /**
   * Whether a widget's callback is running in a process that has GPU state. No save starts then:
   * queued behind the callback, the save would keep the process from yielding its GPU.
   */
  get isInGpuCallback(): boolean {
    return this.#isInCallback && this.#deps.devices.kept() !== undefined;
  }

  get #isParked(): boolean {
    return this.#deps.devices.kept()?.state === 'parked';
  }

  get #lacksGpu(): boolean {
    const { cell, task } = this.#state;
    // A running cell may be waiting for the message, and asks for a lease itself if that blocks.
    if (cell?.run !== undefined && cell.result === undefined) return false;
    return this.#isParked || task?.to === 'park' || this.#process.cuda.callbacksNeedGpu === true;
  }

  get #hasActivity(): boolean {
    return pinReason(this.#deps.table.log, 'activity') !== '';
  }

  /** Call just before a cell is sent. The held callbacks run ahead of it, under its lease. */
  cellBegins({ submit }: SupervisedCell, devices: readonly number[]): void {
    if (devices.length > 0) this.#deliver(devices);
    this.#isInCallback = false;
    if (isBetweenCellGpuRequest(submit)) return;
    this.#lastHeader = submit.header;
    this.#hasExplainedRefusal = false;
    this.#mayRunCallback = this.#held.length > 0;
  }

  #deliver(devices: readonly number[]): void {
    for (const { message } of this.#held.splice(0)) {
      const metadata = { ...parseObject(message.metadata), nbos: { devices } };
      this.#process.send('shell', {
        ...message,
        header: withoutSubshellId(message.header),
        metadata: encodeUtf8(JSON.stringify(metadata)),
      });
    }
  }

  /** Drops the held messages. A widget sends no further change until it has heard `idle`. */
  cancel(): void {
    const { kernel, notify } = this.#deps;
    this.#isInCallback = false;
    if (this.#held.length > 0) this.#say('dropped');
    for (const { message } of this.#held.splice(0)) {
      const idle = buildMessage({
        header: newHeader('status', kernel),
        parent: message.header,
        content: { execution_state: 'idle' },
      });
      notify({ kind: 'message', channel: 'iopub', message: idle });
    }
  }

  tick(): void {
    const now = this.#deps.now();
    if (this.#state.cell !== undefined) return;
    if (this.#held.length > 0 && !this.#lacksGpu) this.#deliver([]);
    if (!this.#isParked) this.#waiter = 'none';
    else if (now >= this.#watchAt && (this.#mayRunCallback || this.#hasActivity))
      void this.#watch();
    const waiter = this.#held.length > 0 ? 'widget' : this.#waiter;
    if (waiter === 'none') this.#noticeAt = undefined;
    else if (this.#noticeAt === undefined) this.#noticeAt = now + NOTICE_AFTER_MS;
    else if (now >= this.#noticeAt) {
      this.#noticeAt = Number.POSITIVE_INFINITY;
      this.#say(waiter);
    }
  }

  async #watch(): Promise<void> {
    this.#watchAt = Number.POSITIVE_INFINITY;
    // The request fails only if the process has ended.
    this.#waiter = (await this.#process.cudaControl?.waiter().catch(() => undefined)) ?? 'none';
    this.#watchAt = this.#deps.now() + WATCH_MS;
  }

  /** Tells the user, once after a cell, if an allocation has failed in favour of a neighbour. */
  async explainRefusal(room: Promise<boolean>): Promise<boolean> {
    if (await room) return true;
    if (this.#deps.devices.wayOut() !== undefined && !this.#hasExplainedRefusal) {
      this.#hasExplainedRefusal = true;
      this.#say('refused');
    }
    return false;
  }

  #say(notice: keyof typeof NOTICES): void {
    const parent = this.#held[0]?.message.header ?? encodeUtf8(this.#lastHeader);
    const message = buildStreamNote('gpu', NOTICES[notice], parent, this.#deps.kernel);
    this.#deps.notify({ kind: 'message', channel: 'iopub', message });
  }

  position(): Pick<ReplicaHeartbeat, 'wantsGpu' | 'mayRunCallback'> {
    const wantsGpu = this.#wish();
    return { ...(wantsGpu && { wantsGpu }), ...(this.#mayRunCallback && { mayRunCallback: true }) };
  }

  #wish(): BetweenCellGpuReason | undefined {
    if (this.#held.length > 0) return 'turn';
    if (!this.#isParked) return undefined;
    if (this.#waiter === 'shell' && this.#mayRunCallback) return 'turn';
    const isWaiting = this.#waiter !== 'none';
    if (!isWaiting && !this.#hasActivity) return undefined;
    const idleMs = isWaiting ? NEIGHBOUR_IDLE_MS : Number.POSITIVE_INFINITY;
    return this.#deps.devices.hasRoomToReturn(idleMs) ? 'room' : undefined;
  }
}
