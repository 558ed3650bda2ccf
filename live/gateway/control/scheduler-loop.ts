import type { Logger } from 'pino';
import type { SchedulerEffect } from '../../../core/effects.ts';
import { NbosError } from '../../../core/errors.ts';
import type { SchedulerEvent, TimerKind } from '../../../core/events.ts';
import type { SchedulerCore } from '../../../core/scheduler.ts';
import { schedulingDependsOnUsers } from '../../../core/state/state.ts';

type WithoutTime<E> = E extends SchedulerEvent ? Omit<E, 'at'> : never;
/** An event for the scheduler without its timestamp, which SchedulerLoop adds. */
export type UntimedEvent = WithoutTime<SchedulerEvent>;

export interface SchedulerLoopOptions {
  core: SchedulerCore;
  /** Time in ms. The clock may jump: the loop makes it monotonic. */
  clock: () => number;
  log: Logger;
  /** Maps the scheduler's session number of a kernel to the numeric id of the kernel's owner. */
  userOf?: (session: number) => number | undefined;
  /** Called with each event that the scheduler has accepted, to perform its effects. */
  perform: (event: SchedulerEvent, effects: readonly SchedulerEffect[]) => void;
  /** Called before each event, while the scheduler still has its earlier state. */
  beforeStep?: (at: number) => void;
  /**
   * Called when the scheduler or an effect has thrown. The scheduler's state may be inconsistent,
   * so the loop accepts no more events.
   */
  onBroken: (error: unknown) => void;
}

const MAX_TIMER_MS = 2 ** 31 - 1;
/** Most events that one `post` may trigger. More means that events and effects form a cycle. */
const MAX_CHAIN = 100_000;

/**
 * Feeds events to the scheduler one at a time, timestamps them, and performs their effects in
 * order. Events posted while effects are being performed are queued. An event that contradicts the
 * scheduler's state is logged and dropped.
 */
export class SchedulerLoop {
  readonly core: SchedulerCore;
  /** the origin of the scheduler's clock, in ms since the Unix epoch */
  readonly epochMs: number;
  readonly #clock: () => number;
  readonly #log: Logger;
  readonly #perform: SchedulerLoopOptions['perform'];
  readonly #beforeStep: SchedulerLoopOptions['beforeStep'];
  readonly #onBroken: SchedulerLoopOptions['onBroken'];
  readonly #userOf: SchedulerLoopOptions['userOf'];
  readonly #inbox: UntimedEvent[] = [];
  readonly #timers = new Set<NodeJS.Timeout>();
  #running = false;
  #closed = false;
  #at = 0;

  constructor({ core, clock, log, perform, beforeStep, onBroken, userOf }: SchedulerLoopOptions) {
    this.core = core;
    // Record session owners in the journal only if the policy can use them.
    this.#userOf = schedulingDependsOnUsers(core.state) ? userOf : undefined;
    this.#perform = perform;
    this.#beforeStep = beforeStep;
    this.#onBroken = onBroken;
    this.#clock = clock;
    this.#log = log;
    this.epochMs = clock();
  }

  /** The current time on the scheduler's clock, in ms. */
  now(): number {
    this.#at = Math.max(this.#at, Math.floor(this.#clock() - this.epochMs));
    return this.#at;
  }

  post(occurrence: UntimedEvent): void {
    if (this.#closed) return;
    this.#inbox.push(occurrence);
    if (this.#running) return;
    this.#running = true;
    try {
      this.#drain();
    } catch (error) {
      this.#log.error({ err: error }, 'the scheduler has failed');
      this.close();
      this.#onBroken(error);
    } finally {
      this.#running = false;
    }
  }

  #drain(): void {
    let chain = 0;
    for (let next = this.#inbox.shift(); next !== undefined; next = this.#inbox.shift()) {
      if (this.#closed) return;
      if (++chain > MAX_CHAIN) {
        throw new NbosError(
          'invariant-violated',
          `events of ${next.kind} cause each other for ever`,
        );
      }
      this.#step({ ...next, at: this.now() } as SchedulerEvent);
    }
  }

  #step(event: SchedulerEvent): void {
    if (this.#userOf && (event.kind === 'session-opened' || event.kind === 'session-adopted'))
      event.user = this.#userOf(event.session);
    this.#beforeStep?.(event.at);
    let effects: readonly SchedulerEffect[];
    try {
      effects = this.core.step(event);
    } catch (error) {
      if (!(error instanceof NbosError && error.code === 'event-invalid')) throw error;
      this.#log.error({ err: error, event }, 'the scheduler refused an event');
      return;
    }
    this.#perform(event, effects);
  }

  setTimer(timer: TimerKind, key: number, at: number): void {
    const wait = Math.min(MAX_TIMER_MS, Math.max(0, at - this.now()));
    const handle = setTimeout(() => {
      this.#timers.delete(handle);
      // Node's timers can fire early, and the scheduler compares the event's time with its
      // deadline. So wait again until the time is reached.
      if (this.now() < at) this.setTimer(timer, key, at);
      else this.post({ kind: 'timer', timer, key });
    }, wait);
    handle.unref();
    this.#timers.add(handle);
  }

  close(): void {
    this.#closed = true;
    for (const timer of this.#timers) clearTimeout(timer);
    this.#timers.clear();
  }
}
