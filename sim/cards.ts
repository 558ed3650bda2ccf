import type { CardWork, ProcessFacts } from '../core/cards/kept.ts';
import type { Config } from '../core/config/options.ts';
import type { CardPlan, Execute } from '../core/effects.ts';
import type { Latencies } from './chance/latency.ts';
import type { SessionTraits } from './chance/session-traits.ts';
import type { Run } from './run.ts';

const BYTES_PER_MB = 1e6;

/**
 * The time that kept GPU memory costs: parking, restoring, restarting and saving. The scheduler has
 * decided who gives way. Every cell with GPUs is taken to change its whole model.
 */
export class CardCosts {
  readonly #config: Config;
  readonly #latencies: Latencies;
  readonly #traits: SessionTraits;
  /** by session: its last run with GPUs; cell -1 before the first */
  readonly #cell: Int32Array;
  readonly #container: Int32Array;
  /** by session: when the writing of its state began; infinite while saving is put off */
  readonly #writingAt: Float64Array;
  /** by session: when a save that was put off starts by itself, unless a cell comes first */
  readonly #idleAt: Float64Array;
  /** by session: time that saving may take, earned by the cells since the last save */
  readonly #creditMs: Float64Array;

  constructor(config: Config, sessions: number, latencies: Latencies, traits: SessionTraits) {
    this.#config = config;
    this.#latencies = latencies;
    this.#traits = traits;
    this.#cell = new Int32Array(sessions).fill(-1);
    this.#container = new Int32Array(sessions).fill(-1);
    this.#writingAt = new Float64Array(sessions).fill(Number.NEGATIVE_INFINITY);
    this.#idleAt = new Float64Array(sessions);
    this.#creditMs = new Float64Array(sessions);
  }

  /** From `now` until the cell's model is on its cards. */
  loadMs({ session, cell, container }: Execute, plan: CardPlan, now: number): number {
    const config = this.#config;
    const isCurrent = this.#container[session] === container;
    let ms = this.#clearMs(plan, now);
    const { start } = plan;
    if (start === 'kept' && isCurrent) return Math.round(ms);
    if (start === 'restored') ms += config.unparkMs + this.#modelMb(session) / config.unparkGbPerS;
    if (start === 'restored' && isCurrent) return Math.round(ms);
    let ownMs = this.untilSavedMs(session, now);
    if (start === 'rebuilt') ownMs += config.processEndMs + config.rebuildMs;
    const model = this.#traits.model(session, cell);
    const startedMs = start === 'kept' || start === 'restored' ? config.deviceStartMs : 0;
    const readMs = (1000 * this.#modelMb(session)) / config.stateLoadMbPerS;
    const loadMs = readMs + this.#latencies.deviceLoadMs(model) - startedMs;
    return Math.round(Math.max(ms, ownMs) + Math.max(0, loadMs));
  }

  /** Processes on different cards give way at the same time. */
  #clearMs({ parked, restarted }: CardPlan, now: number): number {
    let ms = 0;
    for (const other of parked) ms = Math.max(ms, this.#parkMs(other, now));
    for (const other of restarted)
      ms = Math.max(ms, this.untilSavedMs(other, now) + this.#config.processEndMs);
    return ms;
  }

  canPark(session: number): boolean {
    return this.#config.parking && this.#latencies.canPark(session);
  }

  /** GPU memory of a cell that runs, without contexts. */
  runningMb({ session, cell }: Run): number {
    return this.#latencies.modelMb(this.#traits.model(session, cell));
  }

  suspendMs(run: Run): number {
    return Math.round(this.#config.parkMs + this.runningMb(run) / this.#config.parkGbPerS);
  }

  resumeMs(run: Run, plan: CardPlan | undefined, now: number): number {
    const { unparkMs, unparkGbPerS } = this.#config;
    const clearMs = plan === undefined ? 0 : this.#clearMs(plan, now);
    return Math.round(clearMs + unparkMs + this.runningMb(run) / unparkGbPerS);
  }

  /** What is unsaved is copied off the card first, and written while the process is parked. */
  #parkMs(session: number, now: number): number {
    const isUnsaved = this.#writingAt[session] === Number.POSITIVE_INFINITY;
    if (isUnsaved) this.untilSavedMs(session, now);
    const copyMs = isUnsaved && now < this.#idleAt[session]! ? this.#copyMs(session) : 0;
    return copyMs + this.#config.parkMs + this.#modelMb(session) / this.#config.parkGbPerS;
  }

  /** Another process needs the session's state: starts a save that was put off. */
  untilSavedMs(session: number, now: number): number {
    if (this.#writingAt[session] === Number.POSITIVE_INFINITY) {
      this.#writingAt[session] = Math.min(now, this.#idleAt[session]!) + this.#copyMs(session);
      this.#creditMs[session] = 0;
    }
    return Math.max(0, this.#writingAt[session]! + this.#writeMs(session) - now);
  }

  /** The copy off the card with which the run's lease ends; 0 when saving is put off. */
  unloadMs({ session, cell, workMs }: Run): number {
    const copyMs = this.#latencies.deviceUnloadMs(this.#traits.model(session, cell));
    return this.#savesAfter(session, cell, workMs, copyMs) ? copyMs : 0;
  }

  #savesAfter(session: number, cell: number, workMs: number, copyMs: number): boolean {
    const { largeStateMb, saveShare } = this.#config;
    if (this.#traits.stateBytes(session, cell) <= largeStateMb * BYTES_PER_MB) return true;
    return this.#creditMs[session]! + saveShare * workMs >= copyMs + this.#writeMs(session, cell);
  }

  /** A run with GPUs has given them back. Returns what its process keeps. */
  released({ session, cell, container, workMs }: Run, now: number): ProcessFacts {
    this.#cell[session] = cell;
    this.#container[session] = container;
    const saves = this.#savesAfter(session, cell, workMs, this.#copyMs(session));
    const { saveShare, saveIdleMs } = this.#config;
    this.#idleAt[session] = now + saveIdleMs;
    this.#creditMs[session] = saves ? 0 : this.#creditMs[session]! + saveShare * workMs;
    this.#writingAt[session] = saves ? now : Number.POSITIVE_INFINITY;
    return {
      usedMb: this.#modelMb(session),
      canPark: this.canPark(session),
      canRestart: !this.#latencies.isPinned(session),
    };
  }

  #modelMb(session: number): number {
    const cell = this.#cell[session]!;
    return cell === -1 ? 0 : this.#latencies.modelMb(this.#traits.model(session, cell));
  }

  #copyMs(session: number): number {
    return Math.round(this.#modelMb(session) / this.#config.deviceToHostGbPerS);
  }

  #writeMs(session: number, cell = this.#cell[session]!): number {
    const bytes = this.#traits.stateBytes(session, cell);
    return this.#latencies.stateWriteMs(bytes, session, cell, 0);
  }
}

/** What an agent would report of a start that went as planned; undefined when nothing happened. */
export function workOf({ start, parked, restarted }: CardPlan): CardWork | undefined {
  const process = start === 'reloaded' ? 'rebuilt' : start === 'new' ? 'kept' : start;
  if (process === 'kept' && parked.length + restarted.length === 0) return undefined;
  return { process, parkings: parked.length, restarts: restarted.length };
}
