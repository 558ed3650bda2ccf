import { mkdirSync } from 'node:fs';
import { setImmediate as yieldToLoop } from 'node:timers/promises';
import { PartWriter } from '../../cli/simulate/view/parts.ts';
import type { Event } from '../../core/events.ts';
import { notebookos } from '../../core/policies/notebookos.ts';
import { vectorForGpus } from '../../core/state/resources.ts';
import { Engine } from '../../sim/engine.ts';
import { configFor } from '../../sim/policy-file.ts';
import { TraceBuilder } from '../../traces/native/build.ts';

const DAY_MS = 86_400_000;
const MINUTE_MS = 60_000;

/**
 * Writes the journal of a day on which 1,000 notebooks run that many cells of one to three minutes
 * on 100 hosts. It ends now, with the notebooks open.
 */
export async function writeBusyDay(folder: string, cells: number, notebooks = 1_000) {
  const builder = new TraceBuilder();
  const each = Math.round(cells / notebooks);
  const thinkMs = DAY_MS / each;
  for (let number = 0; number < notebooks; number++) {
    const shape = vectorForGpus(number % 4 === 0 ? 2_000 : 1_000);
    const startMs = number * 20;
    const about = { id: `notebook-${number}`, user: `user-${number % 50}`, gpuType: '' };
    const session = builder.addSession({ ...about, startMs, endMs: 2 * DAY_MS, shape });
    for (let cell = 0; cell < each; cell++) {
      const submitMs = Math.round(startMs + (cell + ((number * 37) % 100) / 100) * thinkMs);
      const durationMs = Math.min(thinkMs / 2, MINUTE_MS * (1 + ((number + cell) % 3)));
      builder.addCell({ session, submitMs, durationMs: Math.round(durationMs), shape });
    }
  }
  const originMs = Date.now() - DAY_MS;
  const trace = builder.build({ name: 'busy day', source: 'made up', originMs });
  mkdirSync(folder);
  const config = configFor(notebookos, { hosts: 100, fixed: true, untilMs: DAY_MS });
  let writer: PartWriter | undefined;
  const observer = { before: () => undefined, after: (event: Event) => writer?.event(event) };
  const engine = new Engine(trace, notebookos, config, observer, { endsWithUsers: true });
  const run = { trace, policy: notebookos, policyName: 'notebookos', config };
  writer = new PartWriter(folder, run, engine.core);
  // The engine has taken this event in its constructor.
  writer.event({ kind: 'cluster-started', at: 0 });
  while (engine.advance(20_000, DAY_MS)) await yieldToLoop();
  writer.close();
}
