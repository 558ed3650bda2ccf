import type { Config } from '../../core/config/options.ts';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { taskCompletionMs } from '../../core/record/cells-csv-row.ts';
import { CELL_STEPS, type Execution, startDelayMs } from '../../core/state/execution.ts';
import { defaultResourcesForGpus, type ResourceVector } from '../../core/state/resources.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';

export interface Answer {
  readonly status: string;
  readonly reason: string;
  readonly host: number;
  readonly delayMs: number;
  readonly tctMs: number;
  /** ms of each step, by its name */
  readonly steps: Readonly<Record<string, number>>;
}

function answerOf(execution: Readonly<Execution>, status: string): Answer {
  return {
    status,
    reason: execution.reason,
    host: execution.ranOn,
    delayMs: startDelayMs(execution),
    tctMs: taskCompletionMs(execution),
    steps: Object.fromEntries(CELL_STEPS.map((step, index) => [step, execution.steps[index]!])),
  };
}

/** Replays a trace with checked state; the answers by `session id/cell`. */
export function runCells(trace: Trace, policy: Policy, config: Config): Map<string, Answer> {
  const answers = new Map<string, Answer>();
  const after = (_event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    for (const effect of effects) {
      if (effect.kind !== 'reply') continue;
      const name = `${trace.sessions.ids[effect.session]}/${effect.cell}`;
      answers.set(name, answerOf(effect.execution, effect.status));
    }
  };
  const observer = { before: () => undefined, after };
  const engine = new SimulationEngine(trace, policy, config, observer, { check: true });
  while (engine.advance(1_000, Number.POSITIVE_INFINITY));
  return answers;
}

/** One session per job, `[id, submitMs, durationMs, gpus]`, open from its submission to its end. */
export function jobs(
  ...list: readonly (readonly [id: string, submitMs: number, durationMs: number, gpus: number])[]
): Trace {
  const builder = new TraceBuilder();
  for (const [id, submitMs, durationMs, gpus] of list) {
    const endMs = submitMs + durationMs;
    const session = builder.addSession({ id, startMs: submitMs, endMs });
    const shape: ResourceVector = defaultResourcesForGpus(1000 * gpus);
    builder.addCell({ session, submitMs, durationMs, shape });
  }
  return builder.build({ name: 'jobs', source: 'written for a test' });
}

export type Cell = readonly [submitS: number, durationS: number, gpus: number];

/** Notebooks `a`, `b` … with these cells, all open from 0 until `endS`. */
export function notebooks(endS: number, ...list: readonly (readonly Cell[])[]): Trace {
  const builder = new TraceBuilder();
  for (const [at, cells] of list.entries()) {
    const id = at < 26 ? String.fromCharCode(97 + at) : `n${at}`;
    const shape = cells.length === 0 ? { shape: defaultResourcesForGpus(8000) } : {};
    const session = builder.addSession({ id, startMs: 0, endMs: 1000 * endS, ...shape });
    for (const [submitS, durationS, gpus] of cells) {
      const times = { submitMs: 1000 * submitS, durationMs: 1000 * durationS };
      builder.addCell({ session, ...times, shape: defaultResourcesForGpus(1000 * gpus) });
    }
  }
  return builder.build({ name: 'notebooks', source: 'written for a test' });
}
