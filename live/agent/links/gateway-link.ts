import type { Logger } from 'pino';
import type { KeyPair } from '../../protocol/keys/keys.ts';
import type { WireMessageHead } from '../../protocol/wire/codec.ts';
import type { InProcessTransport } from '../../protocol/wire/in-process-transport.ts';
import { LinkClient } from '../../protocol/wire/link-client.ts';
import { gatewayMessageValidator } from '../../protocol/wire/message-fields.ts';
import type {
  AgentHello,
  AgentNotification,
  NotificationBatch,
  OutputFlowMark,
} from '../../protocol/wire/messages.ts';
import type { LinkFaultInjector } from './fault-injector.ts';
import { OutputWindow } from './output-flow-control.ts';

/** Settings and callbacks of the agent's connection to its gateway. */
export interface GatewayLinkOptions {
  gateway: GatewayEndpoint;
  keys: KeyPair;
  log: Logger;
  nearby?: InProcessTransport | undefined;
  faults: LinkFaultInjector;
  /** Most messages that are buffered while the link to the gateway is down. */
  heldNotices: number;
  /** Most bytes of binary frames that are buffered while the link to the gateway is down. */
  heldBytes: number;
  outputWindowBytes: number;
  hello(): AgentHello;
  onRefused?: ((why: string) => void) | undefined;
  onMessage(head: WireMessageHead, frames: readonly Buffer[]): void;
}

/** The address and public key with which an agent connects to its gateway. */
export interface GatewayEndpoint {
  endpoint: string;
  key: string;
  /** Endpoints of other gateways with the same key. One gateway leads at a time. */
  others?: readonly string[];
}

interface Held {
  notice: AgentNotification;
  frames: readonly Uint8Array[];
  bytes: number;
}

/**
 * The agent's link to its gateway. While the link is down, notices are buffered and then sent in
 * order after the next hello. Heartbeats, grant requests and outputs are dropped instead, because
 * they are resent anyway.
 */
export class GatewayLink {
  readonly #options: GatewayLinkOptions;
  readonly #client: LinkClient;
  readonly window: OutputWindow;
  /** Messages for the gateway from this event loop iteration, which will be sent as one batch. */
  #batch: AgentNotification[] = [];
  #held: Held[] = [];
  #heldBytes = 0;
  /** performance.now() of the last message from the gateway. */
  heardAt = Number.NEGATIVE_INFINITY;
  readonly #endpoints: readonly string[];
  /** Index in `#endpoints` of the gateway currently in use. */
  #at = 0;
  /** performance.now() at which the current gateway endpoint was chosen. */
  #since = performance.now();

  constructor(options: GatewayLinkOptions) {
    this.#options = options;
    const { gateway, keys, log } = options;
    this.#endpoints = [gateway.endpoint, ...(gateway.others ?? [])];
    this.window = new OutputWindow(options.outputWindowBytes, (bytes) =>
      options.faults.pass(() => void this.#client.send({ t: 'output-mark', bytes })),
    );
    this.#client = new LinkClient({
      endpoint: gateway.endpoint,
      serverKey: gateway.key,
      keys,
      words: gatewayMessageValidator,
      log,
      nearby: options.nearby,
      hello: () => options.hello(),
      onUp: () => this.#up(),
      onDown: () => {
        log.warn('the link to the gateway is lost');
        this.window.confirm(undefined);
      },
      onRefused: options.onRefused,
      onPiece: () =>
        options.faults.pass(() => {
          this.heardAt = performance.now();
        }),
      onMessage: (head, frames) => this.#hear(head, frames),
    });
  }

  get up(): boolean {
    return this.#client.up;
  }

  /**
   * Sends the gateway a message without blocking. Messages without binary frames are batched per
   * event loop iteration.
   */
  notify(notice: AgentNotification, frames: readonly Uint8Array[] = []): void {
    if (notice.t === 'agent-beat') this.window.heartbeat();
    if (frames.length === 0) {
      // Flush only after all pending microtasks (hence nextTick inside a microtask), so that an
      // answer sent meanwhile can carry the batch in the same message.
      if (this.#batch.push(notice) === 1)
        queueMicrotask(() => process.nextTick(() => this.#flushBatch()));
      return;
    }
    this.#flushBatch();
    this.#say(notice, frames);
    if (notice.t === 'output') this.window.sent(frames);
  }

  #flushBatch(): void {
    const notices = this.#batch;
    if (notices.length === 0) return;
    this.#batch = [];
    this.#say(notices.length === 1 ? notices[0]! : { t: 'many', notices }, []);
  }

  #say(notice: AgentNotification | NotificationBatch, frames: readonly Uint8Array[]): void {
    const { faults } = this.#options;
    if (faults.none) {
      if (!this.#client.send(notice, frames)) this.#hold(notice, frames);
    } else if (faults.isCut) this.#hold(notice, frames);
    else faults.pass(() => void this.#client.send(notice, frames));
  }

  /**
   * Answers a request of the gateway, and sends the pending batch of messages along. Answers are
   * not buffered while the link is down.
   */
  answer(answer: WireMessageHead, request: WireMessageHead): void {
    const { faults } = this.#options;
    if (request.takesNotices && faults.none && this.#batch.length > 0) {
      const both = { ...answer, notices: this.#batch };
      if (this.#client.send(both)) this.#batch = [];
      return;
    }
    this.#flushBatch();
    if (faults.none) this.#client.send(answer);
    else faults.pass(() => void this.#client.send(answer));
  }

  /** Fails over to the next gateway, if any, when the current one was silent for `silentMs`. */
  leaveSilent(silentMs: number): void {
    const now = performance.now();
    if (this.#endpoints.length === 1 || now - Math.max(this.heardAt, this.#since) < silentMs)
      return;
    this.#since = now;
    this.#at = (this.#at + 1) % this.#endpoints.length;
    const endpoint = this.#endpoints[this.#at]!;
    this.#options.log.warn({ endpoint }, 'the gateway is silent: another one is tried');
    this.#client.reconnect(endpoint);
  }

  reconnect(): void {
    this.#client.reconnect(this.#endpoints[this.#at]!);
  }

  /** Where the other gateway of a pair should be standing by; undefined with one gateway. */
  get standbyEndpoint(): string | undefined {
    const { length } = this.#endpoints;
    return length === 1 ? undefined : this.#endpoints[(this.#at + 1) % length];
  }

  close(): void {
    this.#held = [];
    this.#client.close();
  }

  #up(): void {
    const held = this.#held;
    this.#held = [];
    this.#heldBytes = 0;
    for (const { notice, frames } of held) this.#client.send(notice, frames);
    this.window.mark();
    this.#options.log.info({ held: held.length }, 'linked to the gateway');
  }

  #hold(notice: AgentNotification | NotificationBatch, frames: readonly Uint8Array[]): void {
    if (notice.t === 'many') {
      for (const each of notice.notices) this.#hold(each, frames);
      return;
    }
    if (notice.t === 'output' || notice.t === 'agent-beat' || notice.t === 'want-grant') return;
    const bytes = frames.reduce((sum, frame) => sum + frame.byteLength, 0);
    this.#held.push({ notice, frames, bytes });
    this.#heldBytes += bytes;
    const { heldNotices, heldBytes } = this.#options;
    while (this.#held.length > heldNotices || this.#heldBytes > heldBytes) {
      // Drop the oldest buffered message. The kernel reports sent on reconnecting make up for it,
      // unless it was a reply to a client.
      this.#heldBytes -= this.#held.shift()!.bytes;
    }
  }

  #hear(head: WireMessageHead, frames: readonly Buffer[]): void {
    const { faults } = this.#options;
    const take = (): void => {
      // A flow control acknowledgement does not update `heardAt`: a standby gateway sends those
      // too, so they do not show that the leading gateway is alive.
      if (head.t === 'output-mark') this.window.confirm((head as OutputFlowMark).bytes);
      else {
        this.heardAt = performance.now();
        this.#options.onMessage(head, frames);
      }
    };
    if (faults.none) take();
    else faults.pass(take);
  }
}
