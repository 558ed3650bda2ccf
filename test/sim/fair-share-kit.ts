import type { PartialConfig } from '../../core/config/options.ts';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { CELL_STEP_INDEX, startDelayMs } from '../../core/state/execution.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';

export const MINUTE_MS = 60_000;
export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

export interface Answered {
  readonly session: number;
  readonly status: string;
  readonly delayMs: number;
  readonly runMs: number;
  readonly suspendedMs: number;
  readonly suspensions: number;
  readonly attempts: number;
  readonly at: number;
}

export interface Played {
  readonly cells: Answered[];
  /** GPU-hours that each user's cells held */
  readonly held: Map<string, number>;
}

interface Play {
  policy?: string;
  untilMs?: number;
  check?: boolean;
  /** sessions whose cells are background ones */
  background?: readonly number[];
  /** is told of every event */
  onEvent?: (
    event: SchedulerEvent,
    effects: readonly SchedulerEffect[],
    engine: SimulationEngine,
  ) => void;
}

/** Simulates on fixed hosts, and keeps what tests of turns look at. */
export function play(trace: Trace, options: PartialConfig, how: Play = {}): Played {
  const { policy: name = 'fair', untilMs = Infinity, check = true, background = [] } = how;
  const policy = POLICIES[name]!;
  const config = buildRunConfig(policy, { fixed: true, ...options });
  const played: Played = { cells: [], held: new Map() };
  const hold = (session: number, gpuMillis: number, at: number): void => {
    const user = trace.users[trace.sessions.user[session]!]!;
    const hours = (gpuMillis / 1000) * (((Number.isFinite(untilMs) ? untilMs : 0) - at) / HOUR_MS);
    played.held.set(user, (played.held.get(user) ?? 0) + hours);
  };
  let engine: SimulationEngine | undefined;
  const after = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    for (const effect of effects)
      if (effect.kind === 'fact' && (effect.fact === 'bind' || effect.fact === 'unbind'))
        hold(effect.session, (effect.fact === 'bind' ? 1 : -1) * effect.gpuMillis, event.at);
      else if (effect.kind === 'reply') {
        const { steps, suspensions, attempt: attempts } = effect.execution;
        played.cells.push({
          session: effect.session,
          status: effect.status,
          suspensions,
          attempts,
          at: event.at,
          delayMs: startDelayMs(effect.execution),
          runMs: steps[CELL_STEP_INDEX.run]!,
          suspendedMs: steps[CELL_STEP_INDEX.suspended]!,
        });
      }
    if (engine !== undefined) how.onEvent?.(event, effects, engine);
  };
  engine = new SimulationEngine(
    trace,
    policy,
    config,
    { before() {}, after },
    { check, facts: true },
  );
  markBackground(engine, (session) => background.includes(session));
  while (engine.advance(100_000, untilMs));
  return played;
}

/** Traces have no background cells, so tests mark them on their way to the scheduler. */
export function markBackground(
  engine: SimulationEngine,
  is: (session: number, cell: number) => boolean,
) {
  const dispatch = engine.dispatch.bind(engine);
  engine.dispatch = (event) =>
    dispatch(
      event.kind === 'cell-submitted' && is(event.session, event.cell)
        ? { ...event, background: true }
        : event,
    );
}

export interface Notebook {
  user: string;
  gpus: number;
  /** each [submitted at, runs for] */
  cells: readonly (readonly [number, number])[];
}

export function traceOf(notebooks: readonly Notebook[]): Trace {
  const builder = new TraceBuilder();
  for (const [index, { user, gpus, cells }] of notebooks.entries()) {
    const endMs = Math.max(...cells.map(([at, ms]) => at + ms));
    const session = builder.addSession({ id: `s${index}`, user, startMs: 0, endMs });
    const shape = defaultResourcesForGpus(1000 * gpus);
    for (const [submitMs, durationMs] of cells)
      builder.addCell({ session, submitMs, durationMs, shape });
  }
  return builder.build({ name: 'turns', source: 'made for a test' });
}

/** Notebooks of a user that run cells of this length, one after the other, for two days. */
export function greedy(user: string, count: number, gpus: number, cellMs: number): Notebook[] {
  const cells = Array.from(
    { length: Math.ceil((2 * DAY_MS) / cellMs) },
    (_, at) => [5 * MINUTE_MS + at * cellMs, cellMs] as const,
  );
  return Array.from({ length: count }, () => ({ user, gpus, cells }));
}

/** The largest relative difference between what a user has held and is due by weight. */
export function worstShareError({ held }: Played, weights: Record<string, number>): number {
  const sum = (values: Iterable<number>) => [...values].reduce((a, b) => a + b, 0);
  const [all, weight] = [sum(held.values()), sum(Object.values(weights))];
  const errors = Object.entries(weights).map(([user, own]) =>
    Math.abs((held.get(user) ?? 0) / all / (own / weight) - 1),
  );
  return Math.max(...errors);
}
