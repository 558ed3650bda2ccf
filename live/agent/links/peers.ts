import type { Logger } from 'pino';
import type { RaftMessage } from '../../../core/raft/index.ts';
import { PendingRequests } from '../../../util/async/pending-requests.ts';
import { PeriodicTimer } from '../../../util/async/periodic.ts';
import {
  type HostIdentityClaim,
  keyProof,
  whyClaimRejected,
} from '../../protocol/keys/key-proof.ts';
import type { KeyPair } from '../../protocol/keys/keys.ts';
import type { KeyAuthorizer } from '../../protocol/keys/zap-authentication.ts';
import { isLargeJson } from '../../protocol/log/chunked-json.ts';
import type { LogEntry } from '../../protocol/log/entries.ts';
import { encodeLargeEntries, parseLargeEntry } from '../../protocol/log/entry-codec.ts';
import type { WireMessageHead } from '../../protocol/wire/codec.ts';
import type { InProcessTransport } from '../../protocol/wire/in-process-transport.ts';
import { LinkClient } from '../../protocol/wire/link-client.ts';
import {
  type DeferredEndpoint,
  type LinkRejectionCounts,
  LinkServer,
} from '../../protocol/wire/link-server.ts';
import { peerMessageValidator } from '../../protocol/wire/message-fields.ts';
import {
  type FingerprintRequest,
  type HostAddress,
  type PeerMessage,
  WIRE_FORMAT,
} from '../../protocol/wire/messages.ts';
import { decodeRaftGroups, encodeRaftGroups } from '../../protocol/wire/raft-frames.ts';
import type { BlobMessage } from '../blobs/blobs.ts';
import { hostUnreachableError } from '../blobs/sender.ts';
import type { ForwardedEntriesReply, PeerTransport } from '../interfaces.ts';
import type { LinkFaultInjector } from './fault-injector.ts';

/** Settings of the connections to other agents, and the handlers of their messages. */
export interface PeerLinksOptions {
  host: string;
  /** tcp endpoint to listen on */
  endpoint: string;
  deferred?: DeferredEndpoint | undefined;
  keys: KeyPair;
  allowed: KeyAuthorizer;
  log: Logger;
  nearby?: InProcessTransport | undefined;
  faults: LinkFaultInjector;
  /** Interval of the heartbeats that this agent sends to other agents. */
  beatMs: number;
  /** How long to wait for the answer after forwarding log entries to the Raft leader's host. */
  forwardMs: number;
  onRaft(kernel: string, messages: readonly RaftMessage[], from: string): void;
  /** Handles log entries that a peer forwards: proposes them if this host is the Raft leader. */
  onForward(kernel: string, entries: readonly LogEntry[]): Promise<ForwardedEntriesReply>;
  onDescribe(request: FingerprintRequest): Promise<string | undefined> | undefined;
  onBlob(from: string, message: BlobMessage, frames: readonly Uint8Array[]): void;
  /** The link to a host has ended. */
  onDown(host: string): void;
  /** performance.now() of the last message from the gateway, or -Infinity. */
  gatewayHeardAt(): number;
  /** Ids of the kernels whose last save this host's shutdown is waiting for. */
  endingKernels(): readonly string[];
}

interface Peer {
  address: HostAddress;
  /** The link for all messages except blob chunks, which are large and would delay the others. */
  talk: LinkClient;
  /** The link for blob chunks. */
  bulk: LinkClient;
  /** Raft messages batched in this event loop iteration, by kernel. */
  raft: Map<string, RaftMessage[]>;
  addedAt: number;
  lastContact: number;
  /** Timestamp (`at`) of the peer's last heartbeat, which this host's heartbeats echo back. */
  lastHeartbeat: number;
  /** When the peer last heard from the gateway, on this host's clock. */
  gatewayHeardAt: number;
  /** Whether the peer has said that it accepts large log entries as `forward-large`. */
  takesLarge?: boolean;
  /**
   * Whether the peer can send fingerprints of a standby's variables. The executor compares them
   * with its own to verify the copy.
   */
  describes?: boolean;
  ending?: readonly string[];
}

/** A peer or gateway that was heard within this time counts as alive. */
const RECENT_MS = 1_000;
/** Silence after which a peer is reported to the gateway. */
const UNHEARD_MS = 2_000;
const ON_THIS_MACHINE = /^tcp:\/\/(127\.|\[::1\])/;

/**
 * The links to all other agents. Each agent connects to each peer, and sends only on its own
 * connections.
 */
export class PeerLinks implements PeerTransport {
  readonly host: string;
  readonly #options: PeerLinksOptions;
  readonly #server: LinkServer;
  readonly #speakers: Map<string, HostIdentityClaim>;
  readonly #peers = new Map<string, Peer>();
  readonly #forwarding = new PendingRequests<string, ForwardedEntriesReply>();
  readonly #describing = new PendingRequests<string, string | undefined>();
  readonly #heartbeats: PeriodicTimer;
  #lastQuestion = 0;
  #gatewayHeardAt = Number.NEGATIVE_INFINITY;
  #gatewaySilence = { ms: 0, endedAt: Number.NEGATIVE_INFINITY };
  #flushing = false;

  private constructor(
    options: PeerLinksOptions,
    server: LinkServer,
    speakers: Map<string, HostIdentityClaim>,
  ) {
    this.host = options.host;
    this.#options = options;
    this.#server = server;
    this.#speakers = speakers;
    this.#heartbeats = new PeriodicTimer(options.beatMs, () => this.#heartbeat());
  }

  /** Starts listening for other agents. Throws `port-taken`. */
  static async listen(options: PeerLinksOptions): Promise<PeerLinks> {
    const speakers = new Map<string, HostIdentityClaim>();
    let links: PeerLinks | undefined;
    const server = await LinkServer.listen({
      endpoint: options.endpoint,
      deferred: options.deferred,
      keys: options.keys,
      allowed: options.allowed,
      words: peerMessageValidator,
      log: options.log,
      nearby: options.nearby,
      onHello: (connection, head) => {
        if (head.t !== 'peer-hello') return false;
        const claim = head as unknown as HostIdentityClaim;
        const refusal = whyClaimRejected(claim, options.keys, options.allowed, 'peer');
        if (refusal === '') speakers.set(connection, claim);
        else server.refuse(connection, 'key-invalid', refusal);
        return refusal === '';
      },
      onMessage: (connection, head, frames) => {
        const from = speakers.get(connection);
        if (from !== undefined) links?.hear(from.host, head, frames);
      },
      onGone: (connection) => void speakers.delete(connection),
    });
    links = new PeerLinks(options, server, speakers);
    return links;
  }

  get endpoint(): string {
    return this.#server.endpoint;
  }

  get counts(): LinkRejectionCounts {
    return this.#server.counts;
  }

  hosts(): string[] {
    return [...this.#peers.keys()];
  }

  /** Sets the full list of hosts: connects to new ones, and disconnects from the unlisted. */
  setHosts(hosts: readonly HostAddress[]): void {
    const named = new Map(hosts.map((each) => [each.host, each]));
    for (const [host, peer] of this.#peers) {
      const now = named.get(host);
      if (now?.peer === peer.address.peer && now.key === peer.address.key) continue;
      this.#peers.delete(host);
      peer.talk.close();
      peer.bulk.close();
      this.#failQuestions(host, 'it has left');
      this.#options.onDown(host);
    }
    for (const [host, address] of named) {
      if (host === this.host || this.#peers.has(host)) continue;
      const peer: Peer = {
        address,
        talk: this.#connect(address),
        bulk: this.#connect(address),
        raft: new Map(),
        addedAt: performance.now(),
        lastContact: Number.NEGATIVE_INFINITY,
        lastHeartbeat: 0,
        gatewayHeardAt: Number.NEGATIVE_INFINITY,
      };
      this.#peers.set(host, peer);
    }
  }

  /**
   * Ignores open connections with these revoked keys. Keys are otherwise checked only on connect.
   */
  shutOut(keys: readonly string[]): void {
    for (const [connection, { key = '' }] of this.#speakers) {
      if (!keys.includes(key)) continue;
      this.#speakers.delete(connection);
      this.#server.forget(connection);
    }
  }

  sendRaft(to: string, kernel: string, messages: readonly RaftMessage[]): void {
    const peer = this.#peers.get(to);
    if (peer === undefined || messages.length === 0) return;
    const held = peer.raft.get(kernel);
    if (held === undefined) peer.raft.set(kernel, [...messages]);
    else held.push(...messages);
    if (this.#flushing) return;
    this.#flushing = true;
    queueMicrotask(() => this.#flush());
  }

  async forward(
    to: string,
    kernel: string,
    entries: readonly LogEntry[],
  ): Promise<ForwardedEntriesReply> {
    const id = ++this.#lastQuestion;
    const inFrames = this.#peers.get(to)?.takesLarge && isLargeJson(entries);
    const payloads = inFrames ? await encodeLargeEntries(entries) : [];
    const frames = payloads.map((payload) => Buffer.from(payload));
    const message: PeerMessage =
      frames.length > 0
        ? { t: 'forward-large', id, kernel }
        : { t: 'forward', id, kernel, entries };
    const { forwardMs } = this.#options;
    const silent = (): Error => hostUnreachableError(to, `silent for ${forwardMs} ms`);
    return this.#forwarding.expect(to, id, forwardMs, silent, () => {
      if (!this.send(to, message, frames)) this.#failQuestions(to, 'there is no link');
    });
  }

  async describe(
    to: string,
    request: FingerprintRequest,
    ms: number,
    signal?: AbortSignal,
  ): Promise<string | undefined> {
    const { describes = false, lastContact = 0 } = this.#peers.get(to) ?? {};
    if (!describes || performance.now() - lastContact > RECENT_MS) return undefined;
    const id = ++this.#lastQuestion;
    const late = (): Error =>
      hostUnreachableError(to, `no fingerprints within ${Math.round(ms)} ms`);
    const cancel = (): void => this.#describing.take(to, id)?.resolve(undefined);
    signal?.addEventListener('abort', cancel);
    const answer = this.#describing.expect(to, id, ms, late, () => {
      if (!this.send(to, { t: 'describe', id, ...request }))
        throw hostUnreachableError(to, 'there is no link');
    });
    return answer.finally(() => signal?.removeEventListener('abort', cancel));
  }

  lastContact(host: string): number {
    return this.#peers.get(host)?.lastContact ?? Number.NEGATIVE_INFINITY;
  }

  isEnding(host: string, kernel: string): boolean {
    return this.#peers.get(host)?.ending?.includes(kernel) ?? false;
  }

  /** The silent peers. One on another machine counts as silent until it has been heard once. */
  unheard(): string[] {
    const before = performance.now() - UNHEARD_MS;
    const isSilent = ({ lastContact, addedAt, address }: Peer): boolean =>
      lastContact < before &&
      (addedAt < before - UNHEARD_MS || !ON_THIS_MACHINE.test(address.peer));
    return [...this.#peers.values()].filter(isSilent).map(({ address }) => address.host);
  }

  gatewaySilentMs(): number {
    const now = performance.now();
    const isRecent = (at: number): boolean => now - at < RECENT_MS;
    const silentMs = now - this.#options.gatewayHeardAt();
    const heard = [...this.#peers.values()].filter(({ lastContact }) => isRecent(lastContact));
    const lives = heard.some(({ gatewayHeardAt }) => isRecent(gatewayHeardAt));
    const isCutOff = this.#peers.size > 0 && heard.length === 0;
    return lives || isCutOff ? silentMs : 0;
  }

  endedSilenceMs(): number {
    this.#noteGatewayContact();
    const { ms, endedAt } = this.#gatewaySilence;
    return performance.now() - endedAt < RECENT_MS ? ms : 0;
  }

  /** Compares the times of messages, so that it also finds a silence in which this agent stalled. */
  #noteGatewayContact(): void {
    const heardAt = this.#options.gatewayHeardAt();
    const ms = heardAt - this.#gatewayHeardAt;
    if (ms > RECENT_MS && ms < Infinity) this.#gatewaySilence = { ms, endedAt: heardAt };
    this.#gatewayHeardAt = heardAt;
  }

  hearsGateway(host: string): boolean {
    const peer = this.#peers.get(host);
    const since = performance.now() - RECENT_MS;
    return peer !== undefined && peer.lastContact > since && peer.gatewayHeardAt > since;
  }

  /** Sends a message to the agent on host `to`. Returns false if the link to that host is down. */
  send(to: string, message: PeerMessage, frames: readonly Uint8Array[] = []): boolean {
    const peer = this.#peers.get(to);
    if (peer === undefined || !peer.talk.up) return false;
    const { faults } = this.#options;
    if (!faults.none) faults.pass(() => void this.#carry(peer, message, frames));
    else return this.#carry(peer, message, frames);
    return true;
  }

  /** Handles a message from a peer. Throws on a malformed one, which the link counts. */
  hear(from: string, head: WireMessageHead, frames: readonly Buffer[]): void {
    const { faults } = this.#options;
    if (faults.none) this.#take(from, head as unknown as PeerMessage, frames);
    else faults.pass(() => this.#take(from, head as unknown as PeerMessage, frames));
  }

  close(): void {
    this.#heartbeats.stop();
    for (const peer of this.#peers.values()) {
      peer.talk.close();
      peer.bulk.close();
      this.#failQuestions(peer.address.host, 'this agent ends');
    }
    this.#peers.clear();
    this.#speakers.clear();
    this.#server.close();
  }

  #connect(address: HostAddress): LinkClient {
    const { host, keys, log, nearby } = this.#options;
    const proof = keyProof(keys, address.key, 'peer');
    return new LinkClient({
      nearby,
      endpoint: address.peer,
      serverKey: address.key,
      keys,
      words: peerMessageValidator,
      log,
      hello: () => ({ t: 'peer-hello', v: WIRE_FORMAT, host, key: keys.publicKey, proof }),
      onUp: () => log.debug({ to: address.host }, 'the link to a peer is up'),
      onDown: () => {
        this.#failQuestions(address.host, 'the link was lost');
        this.#options.onDown(address.host);
      },
      // Peers send on their own connections, so only refusals come back on this one.
      onMessage: () => undefined,
    });
  }

  #carry(peer: Peer, message: PeerMessage, frames: readonly Uint8Array[]): boolean {
    return (message.t === 'blob' ? peer.bulk : peer.talk).send(message, frames);
  }

  #flush(): void {
    this.#flushing = false;
    for (const [host, peer] of this.#peers) {
      if (peer.raft.size === 0) continue;
      const held = Array.from(peer.raft, ([kernel, messages]) => ({ kernel, messages }));
      peer.raft = new Map();
      const { groups, frames } = encodeRaftGroups(held);
      this.send(host, { t: 'raft', groups: groups as never }, frames);
    }
  }

  #heartbeat(): void {
    this.#noteGatewayContact();
    const at = performance.now();
    const gatewayMs = at - this.#options.gatewayHeardAt();
    const heard = Number.isFinite(gatewayMs) ? { gatewayMs } : {};
    const ending = this.#options.endingKernels();
    const more = { takesLarge: true, describes: true, ending, ...heard };
    for (const [host, peer] of this.#peers) {
      this.send(host, { t: 'peer-beat', at, echo: peer.lastHeartbeat, resting: [], ...more });
      // Give up on a silent host's `describe` requests. Their own timeout allows minutes for
      // loading variables, which is too long to wait for a dead host.
      if (at - peer.lastContact > this.#options.forwardMs)
        for (const { resolve } of this.#describing.takeAll(host)) resolve(undefined);
    }
  }

  #take(from: string, message: PeerMessage, frames: readonly Buffer[]): void {
    const peer = this.#peers.get(from);
    if (peer !== undefined) peer.lastContact = performance.now();
    switch (message.t) {
      case 'peer-beat':
        if (peer === undefined) return;
        peer.lastHeartbeat = message.at;
        peer.takesLarge = message.takesLarge === true;
        peer.describes = message.describes === true;
        peer.ending = Array.isArray(message.ending) ? message.ending : [];
        if (typeof message.gatewayMs === 'number')
          peer.gatewayHeardAt = performance.now() - message.gatewayMs;
        return;
      case 'raft':
        for (const { kernel, messages } of decodeRaftGroups(message.groups, frames))
          this.#options.onRaft(kernel, messages, from);
        return;
      case 'forward':
      case 'forward-large':
        void this.#propose(from, message, frames);
        return;
      case 'forwarded': {
        const { id, ok, code, leader, committed } = message;
        this.#forwarding.take(from, id)?.resolve({ ok, code, leader, committed });
        return;
      }
      case 'describe':
        void this.#describe(from, message);
        return;
      case 'described':
        this.#describing.take(from, message.id)?.resolve(frames[0]?.toString());
        return;
      case 'peer-hello':
        return;
      default:
        this.#options.onBlob(from, message, frames);
    }
  }

  async #propose(
    from: string,
    message: Extract<PeerMessage, { t: 'forward' | 'forward-large' }>,
    frames: readonly Buffer[],
  ): Promise<void> {
    const { id, kernel } = message;
    let answer: ForwardedEntriesReply;
    try {
      const entries =
        message.t === 'forward' ? message.entries : await Promise.all(frames.map(parseLargeEntry));
      answer = await this.#options.onForward(kernel, entries);
    } catch (error) {
      this.#options.log.warn({ err: error, kernel }, 'a forwarded proposal failed');
      answer = { ok: false, code: 'failed', leader: '' };
    }
    this.send(from, { t: 'forwarded', id, ...answer });
  }

  async #describe(from: string, request: Extract<PeerMessage, { t: 'describe' }>): Promise<void> {
    const { onDescribe, log } = this.#options;
    const { id, kernel } = request;
    const copies = await onDescribe(request)?.catch((error) => {
      log.warn({ err: error, kernel }, 'a standby could not describe its variables');
    });
    this.send(from, { t: 'described', id }, copies ? [Buffer.from(copies)] : []);
  }

  #failQuestions(host: string, why: string): void {
    for (const { resolve } of this.#describing.takeAll(host)) resolve(undefined);
    for (const { reject } of this.#forwarding.takeAll(host))
      reject(hostUnreachableError(host, why));
  }
}
