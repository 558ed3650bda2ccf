import { NbosError } from '../../../../core/errors.ts';
import { runInBackground } from '../../../../util/async/background.ts';
import {
  NBOS_SUPPORTED_FEATURE,
  NOTEBOOK_REQUEST_MSG_TYPE,
} from '../../../protocol/api/notebook-status.ts';
import { buildMessage, newHeader } from '../../../protocol/jupyter/headers.ts';
import { inboxFullResponse, isInboxFull } from '../../../protocol/jupyter/inbox-limits.ts';
import { parseObject, readField } from '../../../protocol/jupyter/json-fields.ts';
import {
  type Channel,
  type JupyterMessage,
  messageBytes,
} from '../../../protocol/jupyter/message.ts';
import { answersPrompt } from '../../../protocol/jupyter/pending-input-prompt.ts';
import { jupyterMessageToFrames } from '../../../protocol/wire/codec.ts';
import type { User } from '../../users/known-users.ts';
import type { CellAdmission } from '../cells/cell-admission.ts';
import type { CellEffectRunner } from '../cells/cell-effect-runner.ts';
import type { InputPromptTracker } from '../cells/input-prompts.ts';
import type { AdminInterventions } from '../delivery/admin-interventions.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import { buildResponseMessage, statusMessage } from '../delivery/jupyter-replies.ts';
import { handlePageConnected } from '../delivery/reattach.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';
import type { AttachedClient } from '../kernels/service-interface.ts';
import type { NotebookRequestHandler } from './notebook-requests.ts';
import type { ProcesslessResponder } from './processless-responder.ts';
import { UndeliveredByteCounter } from './undelivered-bytes.ts';

type ToKernel = 'shell' | 'control' | 'stdin';

export interface RouterOptions
  extends PickDependencies<'table' | 'links' | 'log' | 'limits' | 'notifyLifecycle'> {
  intake: CellAdmission;
  cells: CellEffectRunner;
  prompts: InputPromptTracker;
  interventions: AdminInterventions;
  delivery: MessageDelivery;
  withoutProcess: ProcesslessResponder;
  notebookRequests: NotebookRequestHandler;
  /** called when a client sends a shutdown_request */
  onShutdown: (kernel: LiveKernel, restart: boolean, user: User) => Promise<void>;
}

const MAX_ASKED = 4096;
/**
 * A kernel_info_reply above this size is forwarded without the flag that marks NotebookOS kernels.
 */
const INFO_BYTES = 65_536;
/** Requests that clients send on their own. They do not count as kernel activity. */
const PASSIVE: ReadonlySet<string> = new Set([
  'kernel_info_request',
  'comm_info_request',
  'interrupt_request',
]);

/** Routes messages between clients and the replica that serves them; see `LiveKernel.front`. */
export class KernelMessageRouter {
  readonly #options: RouterOptions;
  readonly #undelivered: UndeliveredByteCounter;

  constructor(options: RouterOptions) {
    this.#options = options;
    this.#undelivered = new UndeliveredByteCounter(options.links);
  }

  /**
   * Handles a client's message.
   * @throws NbosError message-invalid
   */
  receive(
    kernel: LiveKernel,
    link: AttachedClient,
    channel: Channel,
    message: JupyterMessage,
  ): void {
    const type = readField(message.header, 'msg_type');
    const id = readField(message.header, 'msg_id');
    if (type === undefined || id === undefined || channel === 'iopub') {
      throw new NbosError(
        'message-invalid',
        `a message on ${channel} without msg_type and msg_id, or on a channel that takes none`,
      );
    }
    if (type === NOTEBOOK_REQUEST_MSG_TYPE && channel !== 'stdin') {
      this.#options.notebookRequests.fromClient(kernel, link, channel, message);
      return;
    }
    if (type === 'kernel_info_request')
      handlePageConnected(kernel, readField(message.header, 'session') ?? '');
    if (type === 'interrupt_request')
      this.#options.interventions.onKernel(kernel, 'interrupt', link.client.user);
    if (!PASSIVE.has(type)) kernel.activity.used(Date.now());
    const isAlone =
      kernel.servingReplica() === undefined &&
      (kernel.isPerCell ||
        ((kernel.isHibernatedOrArchived || kernel.life.awaited !== undefined) &&
          PASSIVE.has(type)));
    if (channel === 'stdin') {
      if (kernel.routing.pendingInput && answersPrompt(message, kernel.routing.pendingInput))
        kernel.routing.closePrompt();
      if (!isAlone) this.#forward(kernel, link, channel, message);
    } else if (channel === 'shell' && type === 'execute_request') {
      this.#options.intake.submit(kernel, link, message);
      this.#options.notifyLifecycle(kernel, { kind: 'needed' });
    } else if (
      type === 'kernel_info_request' &&
      this.#answersInfo(kernel, link, channel, message)
    ) {
      return;
    } else if (type === 'shutdown_request') {
      this.#shutdown(kernel, link, channel, message);
    } else if (type === 'interrupt_request' && this.#options.cells.standsStill(kernel)) {
      // The cell is waiting or suspended, so the gateway handles the interrupt itself.
      this.#options.cells.interrupt(kernel);
      const reply = buildResponseMessage(
        'interrupt_reply',
        kernel.id,
        message.header,
        '{"status":"ok"}',
      );
      this.#options.delivery.answer(kernel, { link, session: link.session }, channel, reply);
    } else if (isAlone) {
      this.#options.withoutProcess.take(kernel, link, channel, type, message);
    } else if (type === 'kernel_info_request' && kernel.running !== undefined) {
      // A new gateway has no cached reply, and the shell channel is blocked until the cell ends.
      if (kernel.meta.language === 'python' && !this.#options.cells.standsStill(kernel))
        this.#ask(kernel, link, channel, id, message, 'control');
      else this.#options.withoutProcess.take(kernel, link, channel, type, message);
    } else {
      this.#ask(kernel, link, channel, id, message);
    }
  }

  /**
   * Answers a kernel_info_request from the cached reply, which never changes, if the kernel is busy
   * or has no process. Returns whether the request was answered.
   */
  #answersInfo(
    kernel: LiveKernel,
    link: AttachedClient,
    channel: 'shell' | 'control',
    { header }: JupyterMessage,
  ): boolean {
    const isFree = kernel.running === undefined && kernel.servingReplica() !== undefined;
    if (kernel.routing.info === undefined || isFree) return false;
    const { content, metadata } = kernel.routing.info;
    const reply = buildResponseMessage('kernel_info_reply', kernel.id, header, '{}');
    const { delivery } = this.#options;
    link.client.send('iopub', statusMessage(kernel.id, 'busy', header));
    const asker = { link, session: link.session };
    delivery.answer(kernel, asker, channel, { ...reply, content, metadata });
    delivery.idle(kernel, link, header);
    return true;
  }

  #shutdown(
    kernel: LiveKernel,
    link: AttachedClient,
    channel: Channel,
    { header, content }: JupyterMessage,
  ): void {
    const restart = parseObject(content)?.['restart'] === true;
    const said = JSON.stringify({ status: 'ok', restart });
    const reply = buildResponseMessage('shutdown_reply', kernel.id, header, said);
    this.#options.delivery.answer(kernel, { link, session: link.session }, channel, reply);
    const ended = this.#options.onShutdown(kernel, restart, link.client.user);
    runInBackground(this.#options.log, 'shutdown by a client failed', ended, { kernel: kernel.id });
  }

  #ask(
    kernel: LiveKernel,
    link: AttachedClient,
    channel: 'shell' | 'control',
    id: string,
    message: JupyterMessage,
    via = channel,
  ): void {
    // Limit the header's size, because its msg_id stays in memory until the reply arrives, and comm
    // messages never get a reply.
    const max = this.#options.limits.cellHeaderBytes;
    if (message.header.length > max)
      throw new NbosError('message-invalid', `a message whose header has more than ${max} bytes`);
    kernel.mutable.routing.asked.set(id, { link, channel });
    if (kernel.routing.asked.size > MAX_ASKED)
      kernel.mutable.routing.asked.delete(kernel.routing.asked.keys().next().value!);
    this.#forward(kernel, link, via, message);
  }

  #forward(
    kernel: LiveKernel,
    link: AttachedClient,
    channel: ToKernel,
    message: JupyterMessage,
  ): void {
    const member = kernel.servingReplica();
    const { table, limits } = this.#options;
    const { userId } = kernel.meta;
    let waiting = this.#undelivered.of(userId);
    for (const { meta, routing } of member === undefined ? table : [])
      if (meta.userId === userId)
        for (const each of routing.held) waiting += messageBytes(each.message);
    if (
      waiting >= limits.userMessageBytes ||
      (member === undefined && isInboxFull(kernel.routing.held, limits))
    )
      link.client.send(...inboxFullResponse(channel, message, kernel.id));
    else if (member === undefined) kernel.mutable.routing.held.push({ channel, message });
    else this.#send(kernel, member, channel, message);
    if (member === undefined) this.#options.notifyLifecycle(kernel, { kind: 'needed' });
  }

  #send(
    kernel: LiveKernel,
    member: ReplicaRecord,
    channel: ToKernel,
    message: JupyterMessage,
  ): void {
    kernel.mutable.routing.addressed = member.member;
    const head = { t: 'to-kernel' as const, kernel: kernel.id, member: member.member, channel };
    this.#options.links.notify(member.host, head, jupyterMessageToFrames(message));
    this.#undelivered.sent(member.host, kernel.meta.userId, messageBytes(message));
    this.#options.prompts.observe(kernel, message);
  }

  /** Drops the unanswered messages of a kernel that was shut down. */
  dismiss(kernel: LiveKernel): void {
    kernel.mutable.routing.asked.clear();
    kernel.mutable.routing.held.length = 0;
    kernel.routing.closePrompt();
  }

  /** Sends the held messages to a replica that has become ready. */
  ready(kernel: LiveKernel, member: ReplicaRecord): void {
    for (const { channel, message } of kernel.mutable.routing.held.splice(0))
      this.#send(kernel, member, channel, message);
    if (kernel.routing.info !== undefined || member !== kernel.servingReplica()) return;
    const header = newHeader('kernel_info_request', kernel.id);
    this.#send(kernel, member, 'shell', buildMessage({ header }));
  }

  /** Handles a process's reply, or its input request on stdin. */
  fromKernel(kernel: LiveKernel, member: number, channel: ToKernel, said: JupyterMessage): void {
    if (channel === 'stdin') {
      this.#question(kernel, member, said);
      return;
    }
    const isInfo = readField(said.header, 'msg_type') === 'kernel_info_reply';
    const message = isInfo ? withFeature(said) : said;
    if (isInfo) {
      kernel.mutable.routing.info = message;
      this.#options.withoutProcess.learn(kernel, message);
    }
    const id = readField(message.parent, 'msg_id') ?? '';
    const asked = kernel.routing.asked.get(id);
    if (asked === undefined) return;
    kernel.mutable.routing.asked.delete(id);
    const { link } = asked;
    // Reply on the channel that the client used. It may differ from `channel`, because the agent
    // moves queries about widgets to the control channel.
    this.#options.delivery.answer(kernel, { link, session: link.session }, asked.channel, message);
  }

  #question(kernel: LiveKernel, member: number, message: JupyterMessage): void {
    const cell = kernel.running;
    if (cell === undefined || member !== kernel.executor) return;
    // The agent repeats an open prompt whenever it resends outputs.
    const shown = kernel.routing.pendingInput?.header;
    if (shown !== undefined && Buffer.compare(shown, message.header) === 0) return;
    kernel.mutable.routing.pendingInput = message;
    const asker = { link: cell.link, session: cell.submit.session };
    this.#options.delivery.answer(kernel, asker, 'stdin', message, cell.cell);
  }
}

/** Adds the feature flag by which the toolbar recognizes NotebookOS kernels. */
function withFeature(info: JupyterMessage): JupyterMessage {
  const fields = info.content.length > INFO_BYTES ? undefined : parseObject(info.content);
  if (fields === undefined) return info;
  fields['supported_features'] = [
    fields['supported_features'] ?? [],
    NBOS_SUPPORTED_FEATURE,
  ].flat();
  return { ...info, content: Buffer.from(JSON.stringify(fields)) };
}
