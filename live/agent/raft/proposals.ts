import { NbosError } from '../../../core/errors.ts';
import {
  NO_MEMBER,
  PROPOSAL_REFUSALS,
  type ProposalRefusal,
  type RaftNode,
} from '../../../core/raft/index.ts';
import { isLargeJson } from '../../protocol/log/chunked-json.ts';
import type { LogEntry } from '../../protocol/log/entries.ts';
import { checkEntry, encodeEntry, encodeLargeEntries } from '../../protocol/log/entry-codec.ts';
import { isEntry } from '../../protocol/log/entry-validation.ts';
import type { ForwardedEntriesReply, PeerTransport } from '../interfaces.ts';
import type { RaftGroupLimits } from './options.ts';

/** The parts of a Group that Proposals uses. */
export interface ProposalsDependencies {
  readonly kernel: string;
  readonly node: RaftNode;
  readonly peers: PeerTransport;
  readonly now: () => number;
  readonly limits: RaftGroupLimits;
  /** host of a member, undefined when not known */
  hostOf(member: number): string | undefined;
  /** Makes the group persist, send and apply whatever the Raft node has pending. */
  pump(): void;
}

/** The outcome of entries that this member has appended as leader. */
type Fate = 'committed' | 'lost' | 'late';

interface Waiter {
  readonly last: number;
  readonly term: number;
  readonly deadline: number;
  readonly settle: (fate: Fate) => void;
}

/** Everything that was committed before the time `askedAt` lies at or before `index`. */
interface Proof {
  readonly askedAt: number;
  readonly index: number;
}

/** Transient refusals, which are retried. All others are final. */
const PASSING: ReadonlySet<string> = new Set<ProposalRefusal | 'unknown-kernel' | 'no-quorum'>([
  'not-leader',
  'not-ready',
  'transferring',
  'overloaded',
  'change-pending',
  'learner-behind',
  'unknown-kernel',
  'no-quorum',
]);

/** Most concurrent proposals. The gateway queues cells, so this is not normally reached. */
const MAX_CALLS = 4096;

/**
 * Sees a group's proposals through to commit: appends them if this member leads, forwards them
 * otherwise, and retries when the outcome is unknown. Retries are safe because duplicate entries
 * are ignored.
 */
export class RaftProposalTracker {
  readonly #deps: ProposalsDependencies;
  #waiters: Waiter[] = [];
  #paused: (() => void)[] = [];
  #calls = 0;
  /** Since when proposals have been pending without a commit. Undefined if none is pending. */
  #starvingSince: number | undefined;
  #stopped: NbosError | undefined;
  #latest: Promise<unknown> = Promise.resolve();
  #proof: Proof = { askedAt: Number.NEGATIVE_INFINITY, index: 0 };

  constructor(deps: ProposalsDependencies) {
    this.#deps = deps;
  }

  /**
   * Resolves when committed. Rejects `no-quorum` after the time limit, `entry-too-large`, and
   * `replica-stopped`; after `no-quorum` the entries may be committed still.
   */
  propose(entries: readonly LogEntry[], limitMs: number): Promise<void> {
    const committed = this.#propose(entries, limitMs);
    this.#latest = committed.catch(() => undefined);
    return committed;
  }

  /** Resolves when the latest call of `propose` has ended, whatever its outcome. */
  get latest(): Promise<unknown> {
    return this.#latest;
  }

  /** What this member's latest committed proposal has shown about the end of the log. */
  get proof(): Proof {
    return this.#proof;
  }

  #prove(askedAt: number, index: number): void {
    if (askedAt >= this.#proof.askedAt) this.#proof = { askedAt, index };
  }

  async #propose(entries: readonly LogEntry[], limitMs: number): Promise<void> {
    const { now } = this.#deps;
    if (this.#calls >= MAX_CALLS) throw this.#noQuorum('too many proposals wait');
    for (const entry of entries) checkEntry(entry);
    const payloads = isLargeJson(entries)
      ? await encodeLargeEntries(entries)
      : entries.map(encodeEntry);
    const deadline = now() + limitMs;
    this.#calls++;
    this.#starvingSince ??= now();
    try {
      for (;;) {
        const reason = await this.#attempt(entries, payloads, deadline);
        if (reason === undefined) return;
        if (!PASSING.has(reason)) throw this.#refused(reason);
        if (now() >= deadline) throw this.#noQuorum(`it took more than ${limitMs} ms`);
        await this.pause();
      }
    } finally {
      if (--this.#calls === 0) this.#starvingSince = undefined;
    }
  }

  /** Makes one attempt. Returns the reason for failure, or undefined once committed. */
  async #attempt(
    entries: readonly LogEntry[],
    payloads: readonly string[],
    deadline: number,
  ): Promise<string | undefined> {
    if (this.#stopped !== undefined) throw this.#stopped;
    const { node, kernel, peers } = this.#deps;
    if (node.role === 'leader') return this.#here(payloads, deadline);
    const host = this.#deps.hostOf(node.leader);
    if (node.leader === NO_MEMBER || host === undefined) {
      node.wake();
      return 'not-leader';
    }
    try {
      const askedAt = this.#deps.now();
      const answer = await peers.forward(host, kernel, entries);
      if (answer.ok) {
        this.#prove(askedAt, answer.committed ?? 0);
        return undefined;
      }
      // The leader's replica has stopped, so forget it as leader to let an election happen sooner.
      if (answer.code === 'unknown-kernel') node.forgetLeader();
      return answer.code;
    } catch {
      // An idle group would not notice a dead leader, so start the election timer.
      node.wake();
      return 'not-leader';
    }
  }

  async #here(payloads: readonly string[], deadline: number): Promise<string | undefined> {
    const askedAt = this.#deps.now();
    const answer = this.#deps.node.propose(payloads);
    if (!answer.ok) return answer.reason;
    const fate = this.fateOf(answer.last, answer.term, deadline);
    this.#deps.pump();
    switch (await fate) {
      case 'committed':
        this.#prove(askedAt, answer.last);
        return undefined;
      case 'lost':
        return 'not-leader';
      case 'late':
        return 'no-quorum';
    }
  }

  /** Proposes if this member leads, for a peer that forwards. Never rejects. */
  async proposeHere(entries: readonly LogEntry[], limitMs: number): Promise<ForwardedEntriesReply> {
    const { node, now } = this.#deps;
    if (!entries.every(isEntry)) return { ok: false, code: 'entry-invalid', leader: '' };
    const payloads = isLargeJson(entries)
      ? await encodeLargeEntries(entries)
      : entries.map(encodeEntry);
    const leader = this.#deps.hostOf(node.leader) ?? '';
    if (this.#stopped !== undefined) return { ok: false, code: 'unknown-kernel', leader: '' };
    if (node.role !== 'leader') {
      // Wake the election timer: the leader may be gone, which an idle Raft group would not notice.
      node.wake();
      return { ok: false, code: 'not-leader', leader };
    }
    this.#calls++;
    this.#starvingSince ??= now();
    const reason = await this.#here(payloads, now() + limitMs);
    if (--this.#calls === 0) this.#starvingSince = undefined;
    return { ok: reason === undefined, code: reason ?? '', leader, committed: node.committed };
  }

  /** Resolves with the outcome of the entry at index `last` in `term`. */
  fateOf(last: number, term: number, deadline: number): Promise<Fate> {
    return new Promise((settle) => {
      this.#waiters.push({ last, term, deadline, settle });
    });
  }

  /** Waits for a role change or the next tick. */
  pause(): Promise<void> {
    if (this.#stopped !== undefined) return Promise.resolve();
    return new Promise((resume) => this.#paused.push(resume));
  }

  onApplied(index: number, term: number): void {
    if (this.#starvingSince !== undefined) this.#starvingSince = this.#deps.now();
    if (this.#waiters.length === 0) return;
    this.#settleWhere((waiter) => {
      if (waiter.last > index) return undefined;
      return waiter.last === index && waiter.term === term ? 'committed' : 'lost';
    });
  }

  /** A snapshot hides which entries committed up to `index`, so their proposals count as lost. */
  onRestored(index: number): void {
    this.#settleWhere(({ last }) => (last <= index ? 'lost' : undefined));
  }

  /** On a change of role, leader or term: fails overwritten entries, and wakes paused retries. */
  onRole(): void {
    const { node } = this.#deps;
    this.#settleWhere(({ last, term }) => (node.termAt(last) === term ? undefined : 'lost'));
    this.#resume();
  }

  get isBusy(): boolean {
    return this.#calls + this.#waiters.length + this.#paused.length > 0;
  }

  tick(): void {
    const { now, node } = this.#deps;
    if (this.#waiters.length > 0)
      this.#settleWhere(({ last, term, deadline }) => {
        if (now() >= deadline) return 'late';
        return node.role !== 'leader' && node.termAt(last) !== term ? 'lost' : undefined;
      });
    this.#resume();
  }

  /** How long proposals have been pending without a commit. */
  get starvingMs(): number {
    return this.#starvingSince === undefined ? 0 : this.#deps.now() - this.#starvingSince;
  }

  stop(error: NbosError): void {
    this.#stopped ??= error;
    this.#settleWhere(() => 'lost');
    this.#resume();
  }

  get stopped(): NbosError | undefined {
    return this.#stopped;
  }

  #settleWhere(fateOf: (waiter: Waiter) => Fate | undefined): void {
    const left: Waiter[] = [];
    const settled: [Waiter, Fate][] = [];
    for (const waiter of this.#waiters) {
      const fate = fateOf(waiter);
      if (fate === undefined) left.push(waiter);
      else settled.push([waiter, fate]);
    }
    this.#waiters = left;
    for (const [{ settle }, fate] of settled) settle(fate);
  }

  #resume(): void {
    if (this.#paused.length === 0) return;
    const paused = this.#paused;
    this.#paused = [];
    for (const resume of paused) resume();
  }

  #noQuorum(why: string): NbosError {
    const { kernel } = this.#deps;
    return new NbosError(
      'no-quorum',
      `the log of kernel ${kernel} could not take an entry: ${why}`,
      'Check with `nbos status` which hosts of the kernel are up.',
    );
  }

  #refused(reason: string): NbosError {
    const { kernel } = this.#deps;
    const why = PROPOSAL_REFUSALS[reason as ProposalRefusal] ?? reason;
    if (reason === 'too-large')
      return new NbosError(
        'entry-too-large',
        `an entry is too large for the log of kernel ${kernel}: ${why}`,
        'Send a smaller cell.',
      );
    return new NbosError('change-refused', `kernel ${kernel}: ${why}`);
  }
}

/** Whether a refusal is transient. */
export function isTransientRefusal(reason: ProposalRefusal): boolean {
  return PASSING.has(reason);
}
