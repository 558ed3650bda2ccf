import { createHash } from 'node:crypto';
import type { PartialConfig } from '../../core/config/options.ts';
import type { SchedulerEffect } from '../../core/effects.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { convertOldPart, withoutPauses } from '../../core/record/history/convert-old-part.ts';
import {
  buildJournalEventLine,
  effectsTextForHash,
  JOURNAL_VERSION,
  type JournalLine,
  type JournalStart,
} from '../../core/record/journal.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import type { Trace } from '../../traces/native/trace.ts';

/** Hosts that are there from the start, and no step that is drawn from a model or a data set. */
export const AS_LIVE: PartialConfig = {
  hosts: 4,
  gpusPerHost: 8,
  fixed: true,
  loop: 'open',
  gpuMemory: 'reloaded',
  deviceStartMs: 0,
  modelSizesMb: {},
  datasetSizesMb: {},
};

/**
 * The journal of a simulated run, written as a gateway would: stands for a live run. Without
 * `hasDecisions` it has the form of version 0.1.0.
 */
export function recordedJournal(
  trace: Trace,
  name: string,
  options: PartialConfig,
  hasDecisions = false,
): string {
  const policy = POLICIES[name]!;
  const config = buildRunConfig(policy, AS_LIVE, options);
  const start = { t: 'start', v: 1, policy: policy.name, config, epochMs: 1_700_000_000_000 };
  const lines = [(hasDecisions ? { ...start, hasDecisions } : start) as JournalLine];
  const digest = createHash('sha256');
  let events = 0;
  const observer = {
    before: () => undefined,
    after: (event: never, effects: readonly SchedulerEffect[]) => {
      events++;
      lines.push(buildJournalEventLine(structuredClone(event), hasDecisions ? effects : []));
      digest.update(effectsTextForHash(effects));
      if (events % 50 === 0)
        lines.push({ t: 'effects', events, hash: digest.copy().digest('hex') });
    },
  };
  const engine = new SimulationEngine(trace, policy, config, observer as never);
  // A gateway gives core each event alone, where the simulator makes batches.
  const { core } = engine;
  const step = core.step.bind(core);
  core.step = (event) => step(event);
  while (engine.advance(1_000, Number.POSITIVE_INFINITY));
  trace.sessions.ids.forEach((id, session) => {
    const path = `replay/${id}.ipynb`;
    const line = { session, kernel: `k${session}`, user: 'admin', path, name: id };
    lines.push({ t: 'session', ...line });
  });
  lines.push({ t: 'effects', events, hash: digest.digest('hex') });
  return `${lines.map((line) => JSON.stringify(line)).join('\n')}\n`;
}

/** The lines of a simulated run with history lines, as today's gateway writes them. */
export function journalWithHistory(text: string): JournalLine[] {
  const rows = text.trimEnd().split('\n');
  const [first, ...rest] = rows.map((row) => JSON.parse(row) as JournalLine);
  const start = first as JournalStart;
  const isName = ({ t }: JournalLine): boolean => t === 'session';
  const lines = [...rest.filter(isName), ...rest.filter((line) => !isName(line))];
  const part = { start, lines, policy: POLICIES[start.policy]! };
  const converted = withoutPauses(convertOldPart(part, createHash('sha256')));
  return [{ ...start, v: JOURNAL_VERSION }, ...converted];
}
