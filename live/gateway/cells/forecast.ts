import type { Event } from '../../../core/events.ts';
import { Core } from '../../../core/scheduler.ts';
import type { Execution } from '../../../core/state/execution.ts';
import type { Uses } from '../shared.ts';

/** How far a forecast looks ahead. */
export const HORIZON_MS = 7_200_000;
const MIN_STEP_MS = 2_000;
/**
 * Each time step of a forecast is this fraction of the time simulated so far. A forecast therefore
 * takes about 100 steps, and has a resolution of 5 %.
 */
const STEP_SHARE = 0.05;
const MAX_EVENTS_A_STEP = 1_000;
/** A forecast is computed in bursts, and takes about this share of the gateway's time at most. */
const CPU_SHARE = 0.02;
const BURST_MS = 10;
const RENEW_MS = 5_000;

/**
 * The predicted time at which each waiting cell gets its GPUs, by `keyOf`, in ms on the scheduler's
 * clock. Infinity means not within HORIZON_MS.
 */
type Turns = Map<string, number>;

/**
 * Predicts when waiting cells get their turn under fair sharing. It runs a copy of the scheduler
 * into a future in which no cell ends or arrives, because nobody knows how long cells will run.
 */
export class Forecast {
  readonly #options: Uses<'loop' | 'log'>;
  #turns: Turns = new Map();
  #computing: Generator<void, Turns> | undefined;
  /** performance.now() at which the forecast becomes outdated */
  #renewAt = 0;
  /** performance.now() before which no computation is done, to limit CPU use */
  #restsUntil = 0;

  constructor(options: Uses<'loop' | 'log'>) {
    this.#options = options;
  }

  /**
   * The predicted ms until the waiting cell gets its GPUs. Infinity if that is not within
   * HORIZON_MS, and undefined if it is not computed yet.
   */
  waitMs(execution: Execution): number | undefined {
    if (!this.#turns.has(keyOf(execution))) this.#renewAt = 0;
    this.advance();
    const at = this.#turns.get(keyOf(execution));
    return at === undefined ? undefined : Math.max(0, at - this.#options.loop.now());
  }

  /** If the forecast is outdated, continues computing a new one for about BURST_MS. */
  advance(): void {
    const { loop, log } = this.#options;
    const { isFairShare, queue } = loop.core.state;
    const began = performance.now();
    if (queue.size === 0) this.#finish(new Map());
    if (!isFairShare || queue.size === 0 || began < this.#restsUntil) return;
    if (this.#computing === undefined && began < this.#renewAt && queue.size === this.#turns.size)
      return;
    this.#computing ??= turnsAhead(loop.core, loop.now(), this.#turns);
    try {
      let step = this.#computing.next();
      while (!step.done && performance.now() - began < BURST_MS) step = this.#computing.next();
      if (step.done) this.#finish(step.value);
    } catch (error) {
      log.warn({ err: error }, 'waiting times cannot be estimated');
      this.#finish(unserved(queue.inOrder()));
    }
    // Pause in proportion to the time just spent computing. Cap the pause, because a stall of the
    // whole process looks like a very long computation.
    this.#restsUntil = began + Math.min(RENEW_MS, (performance.now() - began) / CPU_SHARE);
  }

  #finish(turns: Turns): void {
    this.#turns = turns;
    this.#computing = undefined;
    this.#renewAt = performance.now() + RENEW_MS;
  }
}

/** Identifies one wait of one cell. */
function keyOf({ id, waitingSince }: Execution): string {
  return `${id} ${waitingSince}`;
}

function unserved(waiting: readonly Execution[]): Turns {
  return new Map(waiting.map((each) => [keyOf(each), Number.POSITIVE_INFINITY]));
}

/**
 * Runs a copy of the scheduler forward to predict when each waiting cell gets its GPUs. Each
 * prediction also goes at once into `shown`, the estimates that waiting users see, because a long
 * queue is slow to simulate.
 */
function* turnsAhead(real: Core, now: number, shown: Turns): Generator<void, Turns> {
  const core = Core.restore(real.snapshot(), real.state.config, real.state.policy);
  const waiting = new Map(core.state.queue.inOrder().map((each) => [keyOf(each), each]));
  const turns = unserved([...waiting.values()]);
  for (let ms = 0; ms <= HORIZON_MS && waiting.size > 0; ) {
    const at = now + ms;
    core.step({ kind: 'timer', at, timer: 'turns', key: 0 }, true);
    // A cell that waits for its own host or GPUs accepts other ones after a timeout. Fire the timer
    // that checks for that timeout.
    for (const { state, session } of waiting.values())
      if (state === 'gpu-wait') core.step({ kind: 'timer', at, timer: 'pin', key: session }, true);
    let event: Event | undefined = { kind: 'batch-ended', at };
    for (let count = 0; event !== undefined && count < MAX_EVENTS_A_STEP; count++) {
      yield;
      core.step(event);
      event = hostAnswer(core);
    }
    for (const [key, execution] of waiting) {
      if (keyOf(execution) === key) continue;
      if (execution.state !== 'quota-wait') turns.set(key, at);
      shown.set(key, turns.get(key)!);
      waiting.delete(key);
    }
    ms += Math.max(MIN_STEP_MS, Math.round(ms * STEP_SHARE));
  }
  return turns;
}

/**
 * The next event by which a host would confirm that it has suspended or resumed a cell. The
 * forecast assumes that hosts confirm without delay.
 */
function hostAnswer({ state: { executions, now: at, keepsGpus } }: Core): Event | undefined {
  for (const { state, turn, slot: execution, ticket } of executions.slots) {
    if (turn?.pause === undefined) continue;
    const usedMb = keepsGpus || turn.usedMb > 0 ? turn.usedMb : undefined;
    if (state === 'suspending') return { kind: 'execution-parked', at, execution, ticket, usedMb };
    if (state === 'running') return { kind: 'execution-resumed', at, execution, ticket };
  }
  return undefined;
}
