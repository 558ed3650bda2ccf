import type { NbosError } from '../../../core/errors.ts';
import {
  allMemberIds,
  type MemoryStorage,
  NO_MEMBER,
  type RaftEntry,
  type RaftMessage,
  RaftNode,
  type RaftSnapshot,
  type Ready,
} from '../../../core/raft/index.ts';
import { JSON_CHUNK_CHARS } from '../../protocol/log/chunked-json.ts';
import type { LogEntry } from '../../protocol/log/entries.ts';
import { parseEntry, parseLargeEntry } from '../../protocol/log/entry-codec.ts';
import type { MemberAddress } from '../../protocol/wire/messages.ts';
import type { ForwardedEntriesReply, RaftLogUpdate } from '../interfaces.ts';
import {
  addedMemberAddress,
  encodeIdentity,
  encodeSnapshotData,
  type LoadedGroup,
  parseSnapshotData,
  type RaftGroupIdentity,
  type RaftSnapshotContent,
} from './identity.ts';
import { isOnlyMember, MembershipChanger } from './member-change.ts';
import type { GroupStateMachine, RaftGroupOptions } from './options.ts';
import { type ProposalsDependencies, RaftProposalTracker } from './proposals.ts';
import {
  compressSnapshot,
  replicaStoppedError,
  storedUpdateOf,
  toMemoryStorage,
} from './storage-conversion.ts';

/**
 * In a new Raft group, the member with the lowest id keeps starting elections for this many ticks,
 * because the other members may start later.
 */
const FRESH_TICKS = 40;
const FRESH_EVERY_TICKS = 2;
/** How long one group may process entries before yielding to the event loop. */
const YIELD_AFTER_MS = 4;

/**
 * One kernel's Raft member on this host: drives the RaftNode, persists its log, sends its messages
 * and applies committed entries. A fatal error stops only this group.
 */
export class RaftGroupMember {
  readonly kernel: string;
  readonly node: RaftNode;
  readonly #options: RaftGroupOptions;
  readonly #identity: RaftGroupIdentity;
  readonly #storage: MemoryStorage;
  readonly #machine: GroupStateMachine;
  readonly #proposals: RaftProposalTracker;
  readonly #deps: ProposalsDependencies;
  readonly #addresses = new Map<number, string>();
  /**
   * The log's last index when this host opened it. Cells started up to there may already have run.
   */
  readonly lastAtOpen: number;
  #applied: number;
  #entriesSinceSnapshot = 0;
  #bytesSinceSnapshot = 0;
  #lastSnapshotBytes = 0;
  #pumping = false;
  #stopped = false;
  #freshTicks: number;
  #toldLostQuorum = false;
  #write: Promise<void> = Promise.resolve();
  #batches: Promise<void> = Promise.resolve();

  constructor(
    options: RaftGroupOptions,
    machine: GroupStateMachine,
    { identity, stored }: LoadedGroup,
  ) {
    const { kernel, limits, random } = options;
    this.kernel = kernel;
    this.#options = options;
    this.#machine = machine;
    this.#identity = identity;
    this.#storage = toMemoryStorage(kernel, stored);
    this.node = new RaftNode({
      ...limits.raft,
      id: identity.member,
      storage: this.#storage,
      random,
    });
    this.#applied = this.#storage.snapshot().index;
    this.lastAtOpen = this.node.last;
    for (const { member, host } of identity.members) this.#addresses.set(member, host);
    const first = this.lastAtOpen === 0 && allMemberIds(this.node.config)[0] === identity.member;
    this.#freshTicks = first ? FRESH_TICKS : 0;
    this.#deps = {
      kernel,
      node: this.node,
      peers: options.peers,
      now: options.now,
      limits,
      hostOf: (member) => this.#addresses.get(member),
      pump: () => this.#pump(),
    };
    this.#proposals = new RaftProposalTracker(this.#deps);
    for (const entry of stored.entries) this.#learn(entry);
  }

  /** Restores the machine from the snapshot. Campaigns at once in a new or single-member group. */
  start(data: RaftSnapshotContent | undefined): void {
    this.#restore(this.#storage.snapshot(), data);
    if (this.#freshTicks > 0 || isOnlyMember(this.node, this.member)) this.node.campaign();
    this.#pump();
  }

  /** Resolves once the Raft work that is pending now is on disk and applied. Never rejects. */
  settled(): Promise<void> {
    return this.#batches;
  }

  get member(): number {
    return this.#identity.member;
  }

  get applied(): number {
    return this.#applied;
  }

  /** Members of the latest configuration that have a known host. */
  get members(): MemberAddress[] {
    return allMemberIds(this.node.config).flatMap((member) => {
      const host = this.#addresses.get(member);
      return host === undefined ? [] : [{ member, host }];
    });
  }

  /** Host of the Raft leader, or '' while no leader is known. */
  get leaderHost(): string {
    return this.#addresses.get(this.node.leader) ?? '';
  }

  get hosts(): string[] {
    return this.members.map(({ host }) => host);
  }

  /** Hosts of the voters, over which a quorum is counted. */
  get voterHosts(): string[] {
    return this.node.config.voters.map((member) => this.#addresses.get(member) ?? '');
  }

  /**
   * Passes a peer's messages to the Raft node. Also learns the host of an unknown sender, which may
   * have joined the group while this member was down.
   */
  step(messages: readonly RaftMessage[], from: string): void {
    this.#guard(() => {
      for (const message of messages) {
        if (!this.#addresses.has(message.from)) this.#addresses.set(message.from, from);
        this.node.step(message);
      }
    });
  }

  get isBusy(): boolean {
    const { resting, role, config } = this.node;
    // A leader without peers has no heartbeats to send, and no election to fear.
    const isAlone = role === 'leader' && allMemberIds(config).length === 1;
    return !(resting || isAlone) || this.#freshTicks > 0 || this.#proposals.isBusy;
  }

  tick(): void {
    if (this.#stopped) return;
    if (!this.node.resting || this.#freshTicks > 0) {
      this.#guard(() => {
        this.node.tick();
        this.#standAfresh();
      });
    }
    this.#proposals.tick();
    this.#noticeLostQuorum();
  }

  #standAfresh(): void {
    if (this.#freshTicks === 0) return;
    this.#freshTicks = this.node.leader === NO_MEMBER ? this.#freshTicks - 1 : 0;
    if (this.#freshTicks % FRESH_EVERY_TICKS === 1 && this.node.role !== 'candidate')
      this.node.campaign();
  }

  #noticeLostQuorum(): void {
    const starving = this.#proposals.starvingMs >= this.#options.limits.lostQuorumMs;
    if (starving && !this.#toldLostQuorum) this.#machine.onLostQuorum();
    this.#toldLostQuorum = starving;
  }

  /**
   * Reports a host as down. If the Raft leader was on that host, forgets the leader, and the first
   * remaining voter starts an election without waiting for a timeout.
   */
  hostGone(host: string): void {
    this.#guard(() => {
      const { node } = this;
      node.wake();
      if (node.leader === NO_MEMBER || this.#addresses.get(node.leader) !== host) return;
      node.forgetLeader();
      const next = node.config.voters.find((member) => this.#addresses.get(member) !== host);
      if (next === this.member) node.campaign();
    });
  }

  /** Appends entries to the Raft log, and resolves once they commit; see Proposals.propose. */
  propose(entries: readonly LogEntry[]): Promise<void> {
    return this.#proposals.propose(entries, this.#options.limits.commitMs);
  }

  /**
   * Whether this member has applied everything that was committed more than `ms` ago. Messages from
   * the leader do not show that, because they may have been on their way for any time.
   */
  isCurrent(ms: number): boolean {
    const { askedAt, index } = this.#proposals.proof;
    return this.#applied >= index && this.#options.now() - askedAt <= ms;
  }

  /**
   * Brings this member up to date, if necessary by committing `repeated`, an entry that the log
   * already has and will ignore. Rejects like `propose`.
   */
  async catchUp(ms: number, repeated: LogEntry): Promise<void> {
    const proposals = this.#proposals;
    await proposals.latest;
    if (this.#options.now() - proposals.proof.askedAt > ms) await this.propose([repeated]);
    while (this.#applied < proposals.proof.index && !this.#stopped) await proposals.pause();
    this.checkRunning();
  }

  proposeHere(entries: readonly LogEntry[]): Promise<ForwardedEntriesReply> {
    return this.#proposals.proposeHere(entries, this.#options.limits.forwardedMs);
  }

  async changeMembers(add: MemberAddress | undefined, remove: number | undefined): Promise<void> {
    if (add !== undefined) this.#addresses.set(add.member, add.host);
    await new MembershipChanger(this.#deps, this.#proposals).run(add, remove);
  }

  /** Transfers leadership if this member has it. The transfer lapses if the target is silent. */
  transferTo(member: number): void {
    if (this.node.role !== 'leader' || member === this.member) return;
    this.#guard(() => {
      // Send the commit index now: the new leader cannot run its cell until it knows of the commit.
      this.node.announceCommit();
      this.node.transferTo(member);
    });
  }

  /** Throws `replica-stopped` once nothing can be proposed here any more. */
  checkRunning(): void {
    if (this.#stopped) throw replicaStoppedError(this.kernel, 'its log takes no entries any more');
  }

  /** Stops the group and keeps its log. Resolves when no write is pending. */
  async stop(): Promise<void> {
    this.#end(replicaStoppedError(this.kernel, 'it was stopped'));
    await this.#write.catch(() => undefined);
  }

  #end(error: NbosError): void {
    this.#stopped = true;
    this.#proposals.stop(error);
  }

  #guard(work: () => void): void {
    if (this.#stopped) return;
    try {
      work();
    } catch (error) {
      this.#fail(error);
    }
    this.#pump();
  }

  #fail(error: unknown): void {
    if (this.#stopped) return;
    this.#options.log.error({ kernel: this.kernel, err: error }, 'a replica stopped');
    this.#end(
      replicaStoppedError(this.kernel, error instanceof Error ? error.message : String(error)),
    );
    this.#machine.onFailed(error);
  }

  #pump(): void {
    if (this.#pumping || this.#stopped) return;
    this.#pumping = true;
    this.#batches = this.#loop();
  }

  /** Handles the Raft node's batches of pending work (Readys) until none is left. Never rejects. */
  async #loop(): Promise<void> {
    const { now } = this.#options;
    let yieldedAt = now();
    try {
      while (!this.#stopped) {
        const ready = this.node.ready();
        if (ready === undefined) break;
        const waited = await this.#handle(ready);
        if (waited) yieldedAt = now();
        else if (now() - yieldedAt > YIELD_AFTER_MS) {
          await new Promise(setImmediate);
          yieldedAt = now();
        }
      }
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#pumping = false;
    }
  }

  /** Persists, sends and applies one batch of Raft work. Returns true if it waited for the disk. */
  async #handle(ready: Ready): Promise<boolean> {
    this.#send(ready.early);
    for (const entry of ready.entries) this.#learn(entry);
    if (ready.mustSync) {
      await this.#toDisk(storedUpdateOf(ready, ready.hardState ?? this.#storage.hardState()));
    } else if (ready.hardState !== undefined)
      // Only the commit index has changed. Losing it just delays a restart briefly.
      await this.#toDisk({ hardState: ready.hardState, mustSync: false });
    const parsed = ready.committed.some(isLarge) ? await largeEntries(ready.committed) : undefined;
    const data = ready.snapshot && (await parseSnapshotData(this.kernel, ready.snapshot.data));
    if (this.#stopped) return true;
    this.#storage.write(ready);
    this.#send(ready.messages);
    if (ready.snapshot !== undefined) this.#restore(ready.snapshot, data);
    for (const entry of ready.committed) this.#apply(entry, parsed?.get(entry));
    if (this.#stopped) return true;
    this.node.advance();
    if (ready.status !== undefined) {
      this.#proposals.onRole();
      this.#machine.onRole(ready.status);
    }
    return (await this.#compact()) || ready.mustSync;
  }

  #toDisk(update: RaftLogUpdate): Promise<void> {
    this.#write = this.#options.store.write(this.kernel, update);
    return this.#write;
  }

  #send(messages: readonly RaftMessage[]): void {
    if (messages.length === 0) return;
    const { peers } = this.#options;
    const byHost = new Map<string, RaftMessage[]>();
    for (const message of messages) {
      const host = this.#addresses.get(message.to);
      if (host === undefined) continue;
      const sent = byHost.get(host);
      if (sent === undefined) byHost.set(host, [message]);
      else sent.push(message);
    }
    for (const [host, sent] of byHost) peers.sendRaft(host, this.kernel, sent);
  }

  /** Learns a new member's address. Membership changes apply when appended, before they commit. */
  #learn({ kind, data }: RaftEntry): void {
    if (kind !== 'config') return;
    const add = addedMemberAddress(data);
    if (add !== undefined) this.#addresses.set(add.member, add.host);
  }

  #apply(entry: RaftEntry, parsed: LogEntry | undefined): void {
    if (this.#stopped) return;
    this.#applied = entry.index;
    this.#entriesSinceSnapshot++;
    this.#bytesSinceSnapshot += entry.data.length;
    if (entry.kind === 'data') this.#machine.apply(entry.index, parsed ?? parseEntry(entry.data));
    this.#proposals.onApplied(entry.index, entry.term);
  }

  #restore(snapshot: RaftSnapshot, data: RaftSnapshotContent | undefined): void {
    for (const { member, host } of data?.members ?? []) this.#addresses.set(member, host);
    this.#applied = snapshot.index;
    this.#entriesSinceSnapshot = 0;
    this.#bytesSinceSnapshot = 0;
    this.#lastSnapshotBytes = snapshot.data.length;
    this.#machine.restore(data?.state);
    this.#proposals.onRestored(snapshot.index);
  }

  /**
   * Whether to compact the log now. The larger the last snapshot, the more new entries are
   * required, so that a large snapshot is not rewritten for small changes.
   */
  get #snapshotIsDue(): boolean {
    const { snapshotEntries, snapshotBytes } = this.#options.limits;
    const entries = this.#entriesSinceSnapshot;
    const bytes = this.#bytesSinceSnapshot;
    if (bytes >= Math.max(snapshotBytes, this.#lastSnapshotBytes)) return true;
    const worthIt = bytes * 4 >= this.#lastSnapshotBytes || entries >= snapshotEntries * 16;
    return entries >= snapshotEntries && worthIt;
  }

  async #compact(): Promise<boolean> {
    if (!this.#snapshotIsDue) return false;
    this.#entriesSinceSnapshot = 0;
    this.#bytesSinceSnapshot = 0;
    const { members } = this;
    const data = await encodeSnapshotData({ members, state: this.#machine.snapshot() });
    if (this.#stopped) return true;
    this.#lastSnapshotBytes = data.length;
    const snapshot = this.node.snapshotAt(this.#applied, data);
    if (snapshot === undefined) return false;
    const compactTo = snapshot.index - this.#options.limits.keptEntries;
    const identity = encodeIdentity({ ...this.#identity, members });
    const compacts = compactTo >= this.#storage.firstIndex();
    await this.#toDisk({
      identity,
      snapshot,
      ...(compacts ? { compactTo } : {}),
      mustSync: false,
    });
    this.#storage.keep(compressSnapshot(snapshot));
    if (compacts) this.#storage.compact(compactTo);
    return true;
  }
}

function isLarge({ kind, data }: RaftEntry): boolean {
  return kind === 'data' && data.length > JSON_CHUNK_CHARS;
}

async function largeEntries(entries: readonly RaftEntry[]): Promise<Map<RaftEntry, LogEntry>> {
  const parsed = new Map<RaftEntry, LogEntry>();
  for (const entry of entries.filter(isLarge)) parsed.set(entry, await parseLargeEntry(entry.data));
  return parsed;
}
