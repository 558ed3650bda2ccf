import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { holdsOnlyGraphs } from '../../log/delta.ts';
import type { CoreLoop } from '../core-loop.ts';
import type { Hosts } from '../hosts/hosts.ts';
import type { GatewayLimits } from '../limits.ts';
import type { Agents } from '../links.ts';
import type { Pools } from '../replicas/pools.ts';
import type { Replicas } from '../replicas/replicas.ts';
import type { Forgotten } from './forgotten.ts';
import type { LiveKernel, Member } from './kernel.ts';
import type { KernelTable } from './table.ts';

export interface SleepOptions {
  loop: CoreLoop;
  links: Agents;
  hosts: Hosts;
  table: KernelTable;
  pools: Pools;
  replicas: Replicas;
  forgotten: Forgotten;
  log: Logger;
  limits: GatewayLimits;
  /** ms that a process may take to end or to start */
  startMs: number;
  /** a kernel that was shut down was kept for its notebook long enough */
  onExpired: (kernel: LiveKernel) => void;
}

const MINUTE_MS = 60_000;
const DAY_MINUTES = 24 * 60;
const LOOK_MS = 1_000;
/** Other processes do not wait longer for a process that starts or ends. */
const PATIENCE_MS = 5_000;

/**
 * Ends the processes of kernels that nobody uses. Their logs stay on their hosts, and with them all
 * variables: whoever needs a kernel again has a process started from its log.
 */
export class Sleep {
  readonly #options: SleepOptions;
  /** replicas whose process is still ending, with the time at which the gateway asked */
  readonly #ending = new Map<Member, { since: number; answer: Promise<unknown> }>();
  /** kernels whose user accepts that sleep loses something */
  readonly #forced = new WeakSet<LiveKernel>();
  /** when a kernel that could not fall asleep is asked again */
  readonly #againAt = new WeakMap<LiveKernel, number>();
  readonly #timer: NodeJS.Timeout;
  readonly #startedAt = Date.now();

  constructor(options: SleepOptions) {
    this.#options = options;
    this.#timer = setInterval(() => this.#look(), LOOK_MS);
    this.#timer.unref();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /**
   * Its user wants a kernel to sleep now. `force`: also when it holds what cannot be brought back.
   * @throws NbosError change-refused
   */
  send(kernel: LiveKernel, force: boolean): void {
    const why = whyAwake(kernel);
    if (why !== '') throw new NbosError('change-refused', why);
    if (kernel.holds !== '' && !force)
      throw new NbosError(
        'change-refused',
        `the kernel holds what sleep would end: ${kernel.holds}`,
        'Ask for it with force (nbos sleep --force) if that may be lost.',
      );
    kernel.isSentToSleep = true;
    this.#againAt.delete(kernel);
    if (force) this.#forced.add(kernel);
    this.#look();
  }

  /** Resolves when the executor's process is not ending any more. Rejects with its host's refusal. */
  async ended(kernel: LiveKernel): Promise<void> {
    const executor = kernel.members.get(kernel.executor);
    if (executor !== undefined) await this.#ending.get(executor)?.answer;
  }

  /** Starts a process of a sleeping kernel, because a cell or a message waits for it. */
  need(kernel: LiveKernel): void {
    kernel.isSentToSleep = false;
    this.#forced.delete(kernel);
    kernel.lastActivityMs = Date.now();
    if (kernel.visits || kernel.front() !== undefined) return;
    if (kernel.isForgotten) {
      kernel.hasSlept = true;
      this.#options.forgotten.wake(kernel);
      return;
    }
    const cold = this.#cold(kernel);
    // Some process is starting already: wait for that.
    if (cold.length === 0 || !this.#reachable(kernel).every(({ isCold }) => isCold)) return;
    kernel.hasSlept = true;
    for (const member of this.#withRoom(kernel, cold)) this.#wake(kernel, member);
  }

  #reachable(kernel: LiveKernel): Member[] {
    const { hosts } = this.#options;
    return kernel.reachable((host) => hosts.isHeard(host));
  }

  /** Replicas that may be woken. A cell on a standby would void the executor's last changes. */
  #cold(kernel: LiveKernel): Member[] {
    const all = this.#reachable(kernel);
    const ending = all.filter(({ member }) => kernel.isFallingAsleep && member === kernel.executor);
    return (ending.length > 0 ? ending : all).filter(({ isCold }) => isCold);
  }

  /**
   * Prefers a replica whose host has GPUs free now, and the last executor among those. Returns all
   * replicas when no host has GPUs free.
   */
  #withRoom({ executor, meta, cells }: LiveKernel, cold: readonly Member[]): readonly Member[] {
    const { hosts, loop } = this.#options;
    const hasRoom = ({ host }: Member): boolean => {
      // A message needs no GPU, and only the executor brings its effects into the log.
      if (cells.size === 0) return true;
      const booked = loop.core.state.hosts[hosts.get(host)?.number ?? -1];
      return booked !== undefined && booked.idle.gpuMillis >= meta.need.gpuMillis;
    };
    const last = cold.filter(({ member }) => member === executor);
    const found = [...last, ...cold].find(hasRoom);
    return found === undefined ? cold : [found];
  }

  #look(): void {
    const now = Date.now();
    for (const kernel of this.#options.table) {
      if (kernel.isKept && this.#isExpired(kernel.meta.removedAt!, now)) {
        this.#options.onExpired(kernel);
        continue;
      }
      if (kernel.links.size > 0) kernel.lastOpenMs = now;
      if (cannotSleep(kernel)) continue;
      for (const member of kernel.members.values()) member.isCold ||= hasEndedLate(member);
      if (kernel.isKept) this.putAway(kernel);
      else if (kernel.isNeeded) this.#hurry(kernel);
      else this.#settle(kernel, now);
    }
  }

  #isExpired(removedAt: number, now: number): boolean {
    return now - removedAt >= this.#options.limits.keepDeletedDays * DAY_MINUTES * MINUTE_MS;
  }

  /**
   * The kernel was shut down: its processes end, then the store keeps what its notebook may need.
   */
  putAway(kernel: LiveKernel): void {
    if (kernel.isAsleep) void this.#options.forgotten.forget(kernel);
    else this.#restAll(kernel);
  }

  /**
   * Starts the other processes once the first is up, since a cell may need their GPUs or lose its
   * executor. Also starts them when the first takes long: its host may be in trouble.
   */
  #hurry(kernel: LiveKernel): void {
    const late = performance.now() - PATIENCE_MS;
    const isComing = this.#reachable(kernel).some(
      (each) => !each.isCold && !each.ready && each.wokenAt > late,
    );
    if (!isComing) for (const member of this.#cold(kernel)) this.#wake(kernel, member);
  }

  #settle(kernel: LiveKernel, now: number): void {
    const { limits, forgotten } = this.#options;
    const { hibernateAfterMin, hibernatePinnedAfterMin, standbyWarmMin, forgetAfterDays } = limits;
    const isOver = (minutes: number, since = kernel.lastActivityMs): boolean =>
      minutes > 0 && now - since > minutes * MINUTE_MS;
    const seenAt = Math.max(kernel.lastActivityMs, kernel.lastOpenMs);
    // Logs tell a new gateway only when the last cell began, not when a widget was last used.
    const usedAt = Math.max(kernel.lastActivityMs, this.#startedAt);
    const isUnused =
      kernel.holds === ''
        ? isOver(hibernateAfterMin)
        : isOver(hibernatePinnedAfterMin, usedAt) ||
          (holdsOnlyGraphs(kernel) &&
            isOver(hibernateAfterMin) &&
            isOver(limits.hibernateGraphAfterMin));
    const front = kernel.front();
    if (kernel.isAsleep && isOver(forgetAfterDays * DAY_MINUTES, seenAt))
      void forgotten.forget(kernel);
    else if (kernel.isSentToSleep || isUnused) this.#restAll(kernel);
    else if (front === undefined) return;
    else if (isOver(standbyWarmMin)) this.#restAll(kernel, front);
    else for (const member of this.#cold(kernel)) this.#wake(kernel, member);
  }

  /**
   * Ends the processes of a kernel, all together or at a later look. Python works hard while it
   * ends: a hundred processes at once starve their agent until its host counts as lost.
   */
  #restAll(kernel: LiveKernel, except?: Member): void {
    const { loop, limits } = this.#options;
    if (!kernel.isKept && performance.now() < (this.#againAt.get(kernel) ?? 0)) return;
    const isMoving = (loop.core.state.sessions[kernel.session]?.migrations.length ?? 0) > 0;
    const warm = this.#reachable(kernel).filter(
      (member) => member !== except && member.ready && !member.isCold && !member.leaving,
    );
    // A process that hangs must not keep others awake, and a user who has asked does not wait.
    const late = performance.now() - PATIENCE_MS;
    const hasRoom = ({ host }: Member): boolean =>
      kernel.isKept ||
      kernel.isSentToSleep ||
      [...this.#ending].filter(([each, { since }]) => each.host === host && since > late).length <
        limits.sleepsAtOnce;
    if (!isMoving && warm.every(hasRoom)) for (const member of warm) this.#rest(kernel, member);
  }

  /** Ends the process of one replica. Core then counts its log, but lets no cell run there. */
  #rest(kernel: LiveKernel, member: Member): void {
    const { links, replicas, log, startMs, limits } = this.#options;
    Object.assign(member, { isCold: true, isEnding: true, ready: false });
    replicas.recovering(kernel, member);
    const force = kernel.isKept || kernel.holds !== '' || this.#forced.has(kernel);
    const request = { t: 'rest-replica' as const, kernel: kernel.id, member: member.member, force };
    const answer = links.request(member.host, request, startMs);
    this.#ending.set(member, { since: performance.now(), answer });
    answer
      .catch((error) => {
        log.warn({ err: error, kernel: kernel.id }, 'a process was not ended');
        member.isCold = false;
        if (error.code === 'link-lost') return;
        kernel.isSentToSleep &&= force;
        this.#againAt.set(kernel, performance.now() + limits.sleepAgainMs);
      })
      .finally(() => {
        member.isEnding = false;
        this.#ending.delete(member);
      });
  }

  #wake(kernel: LiveKernel, member: Member): void {
    const { replicas, log } = this.#options;
    Object.assign(member, { isCold: false, wokenAt: performance.now() });
    replicas.wake(kernel, member, this.#pooledOn(member)).catch((error) => {
      log.warn({ err: error, kernel: kernel.id, host: member.host }, 'a process did not wake');
      member.isCold = true;
    });
  }

  /** Takes a prewarmed process of the replica's host, '' for none. Core then starts another. */
  #pooledOn({ host }: Member): string {
    const { loop, hosts, pools } = this.#options;
    const number = hosts.get(host)?.number ?? -1;
    const container = loop.core.state.hosts[number]?.pool.find((each) => pools.has(each));
    if (container === undefined) return '';
    const name = pools.take(container);
    loop.post({ kind: 'container-lost', container });
    return name;
  }
}

/** Whether a process has come to rest after the gateway had stopped waiting for that. */
function hasEndedLate({ position, ready, wokenAt }: Member): boolean {
  return position?.process === 'resting' && !ready && wokenAt < performance.now() - PATIENCE_MS;
}

/** Whether ending the kernel's processes could lose state, because no complete log has it. */
function cannotSleep(kernel: LiveKernel): boolean {
  const { visits, meta, isOver, restoring, minority, everReady, created } = kernel;
  // Only the variables of Python kernels are in the log too.
  if (visits || meta.language !== 'python' || !everReady || !created) return true;
  return isOver || restoring || minority !== undefined;
}

/** Why the kernel cannot be sent to sleep now, for people; '' when it can. */
export function whyAwake(kernel: LiveKernel): string {
  if (kernel.isAsleep) return 'It sleeps already.';
  if (kernel.isNeeded) return 'A cell runs or waits.';
  if (kernel.visits) return 'It has a process only while a cell runs.';
  if (kernel.meta.language !== 'python') return 'Only variables of Python can be brought back.';
  return cannotSleep(kernel) ? 'It is still starting, or coming back.' : '';
}
