import type { ResumeAnswer, SuspendAnswer } from '../../wire/messages.ts';
import type { Held } from '../kernel/held-process.ts';
import type { LeaseOf } from './card-lease.ts';

export interface SuspensionOf extends LeaseOf {
  readonly cell: number;
  /** Whether the cell's code runs, and nothing else has paused or ended it. */
  isRunning(): boolean;
  isOver(): boolean;
}

interface Suspended {
  readonly answer: SuspendAnswer;
  /** Undefined if the GPUs are only simulated. */
  readonly held: Held | undefined;
}

const BUSY: SuspendAnswer = { refused: 'busy' };
const RETRY_MS = 100;

/**
 * Suspends and resumes one running cell. Suspending parks its GPU state, pauses its processes and
 * ends its lease; resuming reverses that. Both are idempotent.
 */
export class Suspension {
  readonly #of: SuspensionOf;
  #suspended: Suspended | undefined;
  /** Serializes suspends and resumes. */
  #work: Promise<unknown> = Promise.resolve();
  #changes = 0;
  /** Counts suspend requests. Each one cancels a resume that is waiting for GPUs. */
  #asked = 0;
  #waiting: (() => void)[] = [];
  /** when the current suspension began, and the total length of the earlier ones */
  #activeSince = 0;
  #earlierMs = 0;

  constructor(of: SuspensionOf) {
    this.#of = of;
  }

  /** The cell holds no GPUs. */
  get isSuspended(): boolean {
    return this.#suspended !== undefined;
  }

  /** Like `isSuspended`, but also true while suspending or resuming. */
  get isActive(): boolean {
    return this.isSuspended || this.#changes > 0;
  }

  get isChanging(): boolean {
    return this.#changes > 0;
  }

  /** Time for which the cell has been suspended, including parking and restoring. */
  get totalMs(): number {
    const currentMs = this.isActive ? this.#of.ticks.now() - this.#activeSince : 0;
    return Math.round(this.#earlierMs + currentMs);
  }

  /** Resolves when the cell runs, or is over. */
  over(): Promise<void> {
    return this.isActive ? new Promise((done) => this.#waiting.push(done)) : Promise.resolve();
  }

  suspend(mostMb: number): Promise<SuspendAnswer> {
    this.#asked++;
    return this.#inTurn(() => this.#suspend(mostMb));
  }

  /** Resumes the cell, waiting for its own GPUs for as long as `isWanted` returns true. */
  resume(isWanted: () => boolean = () => true): Promise<ResumeAnswer> {
    const asked = this.#asked;
    return this.#inTurn(() => this.#resume(() => asked === this.#asked && isWanted()));
  }

  #inTurn<Answer>(change: () => Promise<Answer>): Promise<Answer> {
    if (!this.isActive) this.#activeSince = this.#of.ticks.now();
    this.#changes++;
    const changed = this.#work.then(change).finally(() => {
      this.#changes--;
      if (this.isActive) return;
      this.#earlierMs += this.#of.ticks.now() - this.#activeSince;
      for (const done of this.#waiting.splice(0)) done();
    });
    this.#work = changed.catch(() => undefined);
    return changed;
  }

  async #suspend(mostMb: number): Promise<SuspendAnswer> {
    const { devices, process, cell, isRunning } = this.#of;
    if (this.#suspended !== undefined) return this.#suspended.answer;
    if (!isRunning()) return BUSY;
    const held = devices.open === undefined ? undefined : await this.#park(mostMb);
    if (held !== undefined && !('state' in held)) return held;
    if (!isRunning()) {
      if (held !== undefined) await this.#restore(held);
      return BUSY;
    }
    process.pause();
    const usedMb = held?.isParked ? held.usedMb : undefined;
    const answer = { devices: devices.suspend(cell, usedMb), usedMb };
    this.#suspended = { answer, held };
    return answer;
  }

  async #park(mostMb: number): Promise<(Held & { usedMb: number }) | SuspendAnswer> {
    const { devices, process, keeper, log, kernel, cell } = this.#of;
    const { cards, generation } = process;
    const unparkable = (reason: string): SuspendAnswer => {
      log.warn({ kernel, reason }, 'a cell cannot be suspended');
      return { refused: 'unparkable', reason };
    };
    if (cards === undefined) return unparkable('it has no helper');
    const size = await cards.measure().catch(() => undefined);
    if (size === undefined) return BUSY;
    if (size.reason !== '') return unparkable(size.reason);
    const usedMb = Math.max(size.usedMb, await devices.measureMb());
    if (!this.#of.isRunning()) return BUSY;
    const roomMb = devices.roomToSuspendMb(cell);
    if (roomMb === undefined) return unparkable('parking is off');
    if (usedMb > roomMb) return unparkable('parkedMb has no room for it');
    if (usedMb > mostMb) return { refused: 'large', usedMb };
    const held = await cards.hold(keeper.parkLimitMs);
    if (held.state === 'held') return { ...held, usedMb };
    if (held.state === 'failed' && generation === process.generation)
      process.crash(`it could not be parked for a suspension: ${held.reason}`);
    return unparkable(held.reason);
  }

  async #resume(isWanted: () => boolean): Promise<ResumeAnswer> {
    const { devices, process, ticks, isOver } = this.#of;
    const suspended = this.#suspended;
    if (suspended === undefined) return { isResumed: true };
    const goesOn = (): boolean => !isOver() && isWanted();
    let ids: readonly number[] | undefined;
    while (goesOn() && ids === undefined) {
      ids = await this.#takeCards(suspended);
      if (ids === undefined) await ticks.wait(devices.awaitsOthers() ? 0 : RETRY_MS);
    }
    if (ids === undefined || isOver()) {
      devices.withdraw();
      return { isResumed: false };
    }
    this.#suspended = undefined;
    process.resume();
    if (suspended.held !== undefined) await this.#restore(suspended.held, ids);
    return { isResumed: true, cards: devices.work() };
  }

  /** Undefined while another kernel or program still occupies the GPUs. */
  async #takeCards({ held, answer }: Suspended): Promise<readonly number[] | undefined> {
    const { devices, process, cell, log, kernel } = this.#of;
    const ids = devices.reclaim(cell);
    if (ids === undefined || devices.open === undefined) return ids;
    try {
      await devices.open(process.pid, ids);
      if (held?.isParked !== true || (await devices.fits(ids))) return ids;
    } catch (error) {
      log.warn({ kernel, err: error }, 'devices were not opened');
    }
    devices.suspend(cell, answer.usedMb);
    return undefined;
  }

  async #restore(held: Held, ids?: readonly number[]): Promise<void> {
    const { process, devices, keeper } = this.#of;
    const { generation } = process;
    const { state, reason } = await devices
      // The driver reopens all GPUs of the process, including those that this cell has not leased.
      .visit(process.pid, () => held.letGo(keeper.parkLimitMs), true)
      .catch(({ message }: Error) => ({ state: 'failed', reason: message }));
    if (generation !== process.generation) return;
    if (state === 'failed') process.crash(`it could not be restored after a suspension: ${reason}`);
    else if (held.isParked && ids !== undefined) devices.restored(ids);
  }
}
