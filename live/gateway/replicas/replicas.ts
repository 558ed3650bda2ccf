import { setTimeout as pause } from 'node:timers/promises';
import type { Logger } from 'pino';
import type { JoinReplica, StartContainer, StopContainer } from '../../../core/effects.ts';
import type { NbosError } from '../../../core/errors.ts';
import { inBackground } from '../../background.ts';
import type { KernelPosition, KernelReport, MemberAddress } from '../../wire/messages.ts';
import type { CoreLoop } from '../core-loop.ts';
import type { Hosts } from '../hosts/hosts.ts';
import type { LiveKernel, Member } from '../kernels/kernel.ts';
import { addresses, wakeRequest } from '../kernels/wake-request.ts';
import { noteLog, noteProcess } from '../lifecycle/facts.ts';
import type { Agents } from '../links.ts';
import { MemberChanges } from './member-changes.ts';
import { isAwaited, isMove, isUnwanted, surplusOf } from './members.ts';
import type { Restorer } from './restore-kernel.ts';

export interface ReplicasOptions {
  loop: CoreLoop;
  links: Agents;
  hosts: Hosts;
  restorer: Restorer;
  log: Logger;
  /** ms that the start of a replica's member may take */
  startMs: number;
  /** ms that a change of members may take before it is asked for again */
  changeMs: number;
  /** name of a pooled process in core's container */
  pooledName: (container: number) => string;
  /** a replica's process is usable from now on */
  onReady: (kernel: LiveKernel, member: Member) => void;
  /** a replica's process did not start */
  onFailed: (kernel: LiveKernel) => void;
  onLeft: (kernel: LiveKernel, member: Member) => void;
  /** core's container of a kernel without a process of its own is gone */
  onVisitLost: (kernel: LiveKernel, container: number) => void;
  /** a host has told how the process of a visiting kernel is */
  onVisit: (kernel: LiveKernel, member: Member) => void;
}

const WITHOUT_PROCESS: ReadonlySet<string> = new Set(['dead', 'starting', 'resting']);
const NO_PROCESS = { process: 'starting', pid: 0 } as const;

/**
 * Replicas as core places them: members of Raft groups with processes on hosts. A member's number
 * is never used again. A member that core has forgotten stays in its group until another takes its
 * place, so that a host which comes back can go on where it was.
 */
export class Replicas {
  readonly #options: ReplicasOptions;
  readonly #changes: MemberChanges;
  /** ids of deleted kernels that the store may still have */
  readonly #unpurged = new Set<string>();

  constructor(options: ReplicasOptions) {
    this.#options = options;
    this.#changes = new MemberChanges(options);
  }

  /** All containers of one kernel that core starts in one step. */
  start(kernel: LiveKernel, effects: readonly StartContainer[]): void {
    if (kernel.minority !== undefined || kernel.awaitsExecutor) {
      // A host may hold a member that is not known here, which a start there would remove.
      kernel.heldStarts.push(...effects);
      return;
    }
    const [first, ...others] = effects;
    const isGone = this.#options.restorer.isGone(kernel);
    if (!kernel.created || (isGone && kernel.appliedIndex === 0)) this.#startGroup(kernel, effects);
    else if (first !== undefined && isGone) {
      this.#beginAnew(kernel, first);
      for (const effect of others) this.#startOne(kernel, effect);
    } else for (const effect of effects) this.#startOne(kernel, effect);
  }

  #beginAnew(kernel: LiveKernel, effect: StartContainer): void {
    for (const member of [...kernel.members.values()]) this.leave(kernel, member);
    const member = this.#add(kernel, effect, true);
    this.#options.restorer.begin(kernel, member, this.pooledOf(effect)).then(
      () => this.recovering(kernel, member),
      (error) => {
        member.joined = false;
        this.#notStarted(kernel, member, error);
      },
    );
  }

  /** What waited until it was known who the members are. */
  startHeld(kernel: LiveKernel): void {
    const { containers } = this.#options.loop.core.state;
    const held = kernel.heldStarts.splice(0).filter(({ container }) => containers.has(container));
    if (held.length > 0) this.start(kernel, held);
  }

  #startGroup(kernel: LiveKernel, effects: readonly StartContainer[]): void {
    kernel.created = true;
    for (const member of [...kernel.members.values()]) this.leave(kernel, member);
    const added = effects.map((effect) => this.#add(kernel, effect, true));
    const members = added.map(({ member, host }) => ({ member, host }));
    effects.forEach((effect, index) => {
      const member = added[index]!;
      member.founders = members;
      this.#found(kernel, member, this.pooledOf(effect), index > 0);
    });
  }

  /** Starts one of the first members of a log. Asking its host again does no harm. */
  #found(kernel: LiveKernel, member: Member, pooled: string, niced: boolean): void {
    this.#request(kernel, member, pooled, member.founders!, { joins: false, niced }).then(
      () => {
        member.founders = undefined;
        this.recovering(kernel, member);
        // A process may have been ready before the log had a majority.
        const front = kernel.front();
        if (front !== undefined && !kernel.everReady) this.#options.onReady(kernel, front);
      },
      (error) => {
        // The start failed, so assume that no host has a log for this kernel.
        if (kernel.visits) member.joined = false;
        this.#notStarted(kernel, member, error);
      },
    );
  }

  #startOne(kernel: LiveKernel, effect: StartContainer): void {
    const host = this.#options.hosts.byNumber(effect.host);
    const old = [...kernel.members.values()].find(
      (member) => member.container === -1 && member.host === host?.id,
    );
    if (old?.joined === true && !old.leaving) {
      // The host is back with its log, or its process may yet start: nothing has to be copied.
      old.container = effect.container;
      if (old.founders !== undefined) this.#found(kernel, old, '', true);
      else if (old.ready) this.started(old);
      else this.recovering(kernel, old);
      return;
    }
    const joined =
      old?.joined === true
        ? this.#startLater(kernel, { ...effect })
        : this.#join(kernel, effect, old);
    inBackground(this.#options.log, 'a replica could not join', joined, { kernel: kernel.id });
  }

  /**
   * The host still has a replica that is leaving the group. The group may need the vote of that
   * replica to let it go, so the new one starts only then.
   */
  async #startLater(kernel: LiveKernel, effect: StartContainer): Promise<void> {
    await this.#changes.inTurn(kernel, async () => undefined);
    if (kernel.isOver) return;
    if (this.#options.loop.core.state.containers.has(effect.container))
      this.#startOne(kernel, effect);
  }

  async #join(kernel: LiveKernel, effect: StartContainer, old: Member | undefined): Promise<void> {
    const member = this.#add(kernel, effect, false);
    try {
      if (old !== undefined) {
        const request = { t: 'stop-replica' as const, kernel: kernel.id, member: old.member };
        await this.#options.links.request(old.host, request, this.#options.startMs);
      }
      if (isUnwanted(kernel, member)) return await this.#leftOut(kernel, member);
      const members = addresses(kernel).concat({ member: member.member, host: member.host });
      const pooled = this.pooledOf(effect);
      await this.#request(kernel, member, pooled, members, { joins: true, niced: true });
      if (kernel.isDeleted) this.discard(member.host, kernel.id, member.member, true);
      if (isUnwanted(kernel, member)) return await this.#leftOut(kernel, member);
    } catch (error) {
      this.#notStarted(kernel, member, error as NbosError);
      return;
    }
    if (isMove(this.#options.loop, kernel, member)) {
      // `join-replica` follows, and the old one serves until then.
      this.started(member);
      return;
    }
    await this.#admit(kernel, member);
    if (isUnwanted(kernel, member)) await this.#leftOut(kernel, member);
    else if (member.ready) this.started(member);
    else this.recovering(kernel, member);
  }

  async #leftOut(kernel: LiveKernel, { container }: Member): Promise<void> {
    const { containers } = this.#options.loop.core.state;
    if (await isAwaited(kernel, () => containers.has(container))) this.#lost(kernel, container);
  }

  /** A moved replica joins its group; the answer is given once it has caught up and runs. */
  join(kernel: LiveKernel, { container }: JoinReplica): void {
    const member = kernel.memberOfContainer(container);
    if (member === undefined) return;
    const since = this.#options.loop.now();
    const joined = async (): Promise<void> => {
      if (!member.joined) await this.#admit(kernel, member);
      // The one that goes has the only copy of its files: they must be here before.
      if (kernel.meta.replicas === 1)
        Object.assign(member, { readyFrom: kernel.heardIndex, ready: false });
      while (!member.ready && member.container === container) await pause(20);
      if (member.container !== container) return;
      const migrationMs = this.#options.loop.now() - since;
      this.#options.loop.post({ kind: 'replica-joined', container, migrationMs, stateReadMs: 0 });
      this.removeSurplus(kernel);
    };
    const { log } = this.#options;
    inBackground(log, 'a moved replica did not join', joined(), { kernel: kernel.id });
  }

  #add(kernel: LiveKernel, { host, container }: StartContainer, joined: boolean): Member {
    const id = this.#options.hosts.byNumber(host)?.id ?? '';
    return kernel.addMember(id, container, joined);
  }

  /** Has a member that is on its host go on, with a process. */
  wake(kernel: LiveKernel, member: Member, pooled: string): Promise<unknown> {
    const { links, startMs } = this.#options;
    return links.request(member.host, wakeRequest(kernel, member, pooled), startMs);
  }

  #request(
    kernel: LiveKernel,
    member: Member,
    pooled: string,
    members: readonly MemberAddress[],
    how: { joins: boolean; niced: boolean },
  ): Promise<unknown> {
    const { links, startMs } = this.#options;
    const about = { meta: kernel.meta, member: member.member, members, ...how, pooled };
    return links.request(member.host, { t: 'start-replica', ...about }, startMs);
  }

  pooledOf({ start, container }: StartContainer): string {
    return start === 'prewarmed' ? this.#options.pooledName(container) : '';
  }

  #notStarted(kernel: LiveKernel, member: Member, error: NbosError): void {
    this.#options.log.warn({ err: error, kernel: kernel.id, host: member.host }, 'no replica');
    this.failed(kernel, member, `${error.code}: ${error.message}`);
  }

  /** In the log, without a process yet. */
  recovering({ visits }: LiveKernel, { container, ready }: Member): void {
    if (container !== -1 && !ready && !visits)
      this.#options.loop.post({ kind: 'replica-recovering', container });
  }

  started({ container }: Member): void {
    if (container !== -1) this.#options.loop.post({ kind: 'container-started', container });
  }

  /** Its process is usable. */
  ready(kernel: LiveKernel, member: Member): void {
    if (member.ready || kernel.isOver || (kernel.visits && member.container === -1)) return;
    member.ready = true;
    member.founders = undefined;
    noteProcess(member, 'ready');
    this.#options.onReady(kernel, member);
    if (!member.joined) return;
    this.started(member);
    // One whose place it has taken may have come back meanwhile.
    this.removeSurplus(kernel);
  }

  /** Its process did not start, or will not. */
  failed(kernel: LiveKernel, member: Member, message: string): void {
    const { container } = member;
    kernel.lastFailure = message;
    member.ready = false;
    member.container = -1;
    if (member.position !== undefined) member.position.process = 'dead';
    if (kernel.isOver) return;
    this.#options.onFailed(kernel);
    const isOnly = kernel.meta.replicas === 1 && !kernel.visits;
    const neverWas = isOnly && member.position === undefined;
    if (!member.joined || neverWas) this.leave(kernel, member);
    this.#lost(kernel, container);
  }

  #lost(kernel: LiveKernel, container: number): void {
    if (container === -1) return;
    if (kernel.visits) this.#options.onVisitLost(kernel, container);
    else this.#options.loop.post({ kind: 'container-lost', container });
  }

  /** Its process is gone and its agent starts another. */
  died(kernel: LiveKernel, member: Member): void {
    member.ready = false;
    if (member.position !== undefined) member.position = { ...member.position, ...NO_PROCESS };
    this.recovering(kernel, member);
  }

  /** From this index of the log on its state is another: it is ready when it says so anew. */
  resetAt(kernel: LiveKernel, index: number): void {
    kernel.resetAt = index;
    for (const member of kernel.members.values()) {
      member.readyFrom = index;
      this.died(kernel, member);
    }
  }

  position(kernel: LiveKernel, member: Member, position: KernelPosition): void {
    member.position = { ...position };
    member.founders = undefined;
    const { process, applied, role } = position;
    if (role === 'leader' && kernel.stall !== undefined) kernel.stall.hasLeader = true;
    if (kernel.visits) this.#options.onVisit(kernel, member);
    // Of a process that is on its way out.
    if (process === 'ready' && (member.rest.isCold || member.rest.endingSince !== undefined))
      return;
    if (process === 'ready' && !member.ready && applied >= member.readyFrom) {
      this.ready(kernel, member);
    } else if (WITHOUT_PROCESS.has(process) && member.ready) this.died(kernel, member);
  }

  /** What an agent that came back says of a kernel that is known here. */
  reported(kernel: LiveKernel, host: string, report: KernelReport): void {
    const member = kernel.members.get(report.member);
    if (member === undefined || member.host !== host) {
      this.discard(host, report.kernel, report.member);
      return;
    }
    member.givenUp = false;
    if (kernel.visits && kernel.life.beginsEmpty) {
      this.leave(kernel, member);
      return;
    }
    // Its log is there again.
    if (kernel.visits && member.joined && !kernel.moving) noteLog(kernel, 'found');
    if (report.process !== 'ready') member.ready = false;
    // It sleeps since before this gateway began, and is woken like the others.
    if (report.process === 'resting' && !kernel.visits) noteProcess(member, 'resting');
    this.position(kernel, member, report);
    if (!member.ready) this.recovering(kernel, member);
    this.removeSurplus(kernel);
  }

  /** A replica that its host does not report is gone with its log, or is to be started yet. */
  missing(kernel: LiveKernel, member: Member): void {
    const { container } = member;
    // Without its first members the log has no majority that could replace them.
    if (member.founders !== undefined && member.joined && container === -1) {
      this.#found(kernel, member, '', true);
      return;
    }
    const isNew = member.position === undefined && !member.ready;
    if (isNew && performance.now() - member.startedAt < this.#options.startMs) return;
    member.ready = false;
    member.container = -1;
    member.joined = false;
    this.#lost(kernel, container);
    if (!kernel.visits) return;
    kernel.members.delete(member.member);
    if (!kernel.moving) noteLog(kernel, 'lost');
  }

  /** Core knows that the host is lost. */
  hostLost(kernel: LiveKernel, member: Member): void {
    member.ready = false;
    member.container = -1;
    if (member.position !== undefined) Object.assign(member.position, NO_PROCESS);
    if (member.joined) return;
    // It never became a voter: its group need not know it any longer.
    this.#removeLeftOver(kernel, member);
  }

  /** Core has no more use for it. */
  stop(kernel: LiveKernel, { container }: StopContainer): void {
    const member = kernel.memberOfContainer(container);
    if (member === undefined) return;
    member.container = -1;
    if (kernel.isDeleted) return void this.leave(kernel, member);
    // Core has given the whole kernel up for now: what its members hold is all there is of it.
    const { sessions } = this.#options.loop.core.state;
    if (sessions[kernel.session]?.kernel !== 'placed') return;
    this.#removeLeftOver(kernel, member);
  }

  /** What a move that nobody brings to its end has left in the group. */
  removeSurplus(kernel: LiveKernel): void {
    for (const surplus of surplusOf(kernel)) this.#removeLeftOver(kernel, surplus);
  }

  #removeLeftOver(kernel: LiveKernel, member: Member): void {
    const removed = this.#changes.inTurn(kernel, () => this.#remove(kernel, member));
    inBackground(this.#options.log, 'a replica was not removed', removed, { kernel: kernel.id });
  }

  async #remove(kernel: LiveKernel, member: Member): Promise<void> {
    const isLeftOver = (): boolean => member.container === -1 && kernel.members.has(member.member);
    if (await this.#changes.make(kernel, { remove: member.member }, isLeftOver))
      this.leave(kernel, member);
  }

  /** Makes it a member of its group, in the place of one that core has forgotten. */
  async #admit(kernel: LiveKernel, member: Member): Promise<void> {
    await this.#changes.inTurn(kernel, async () => {
      const wanted = (): boolean => !isUnwanted(kernel, member) && !member.joined;
      if (!wanted()) return;
      const old = isMove(this.#options.loop, kernel, member)
        ? undefined
        : [...kernel.members.values()].find((each) => each.container === -1 && each !== member);
      const change = { add: { member: member.member, host: member.host } };
      const both = old === undefined ? change : { ...change, remove: old.member };
      if (!(await this.#changes.make(kernel, both, wanted))) return;
      member.joined = true;
      if (member.ready) this.#options.onReady(kernel, member);
      if (old !== undefined) this.leave(kernel, old);
    });
  }

  /** Ends process and member and removes its files, without a change of members. */
  leave(kernel: LiveKernel, member: Member): void {
    kernel.members.delete(member.member);
    kernel.streams.forget(member.member);
    this.#options.onLeft(kernel, member);
    if (this.#options.hosts.isUp(member.host))
      this.discard(member.host, kernel.id, member.member, kernel.isDeleted);
  }

  /** A replica that nobody knows any more. */
  discard(host: string, kernel: string, member: number, closed = false): void {
    const whole = closed ? { closed } : {};
    const { links, log, startMs } = this.#options;
    const ask = () => links.request(host, { t: 'stop-replica', kernel, member, ...whole }, startMs);
    // Ask again: after a short gap in the link, no report of the host would show the leftover.
    const stopped = ask().catch((error: NbosError) =>
      error.code === 'link-timeout' ? ask() : Promise.reject(error),
    );
    inBackground(log, 'not removed', stopped, { kernel, host });
    if (closed) stopped.catch(() => this.#unpurged.add(kernel));
  }

  /** The kernel is deleted: its replicas go, and some host removes it from the store. */
  deleted(kernel: LiveKernel): void {
    const members = [...kernel.members.values()];
    for (const member of members) this.leave(kernel, member);
    const isTold = members.some(({ host }) => this.#options.hosts.isUp(host));
    if (kernel.created && !isTold) this.#unpurged.add(kernel.id);
  }

  /** The host is heard, so it can remove from the store what no other host could. */
  purgeThrough(host: string): void {
    for (const kernel of this.#unpurged) this.discard(host, kernel, 0, true);
    this.#unpurged.clear();
  }
}
