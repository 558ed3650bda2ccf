import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { jobReasonLines } from '../../cli/live/jobs/job-tables.ts';
import { RemoteJob } from '../../cli/live/jobs/remote-job.ts';
import { CellEventCollector, formatExplanation } from '../../cli/simulate/explanation.ts';
import { shellQuote } from '../../core/config/shell-quote.ts';
import { batchFcfsPolicy } from '../../core/policies/batch-fcfs.ts';
import type { AdminClient } from '../../live/client/admin-client.ts';
import type { JobStatus } from '../../live/protocol/api/job-types.ts';
import { policyCheckNames, runPolicyCheck } from '../../sim/policy-conformance.ts';
import { HOUR_MS, play, traceOf } from '../sim/fair-share-kit.ts';

test('formatExplanation reports the time for which a cell was suspended', () => {
  const trace = traceOf([
    { user: 'ann', gpus: 8, cells: [[0, 2 * HOUR_MS]] },
    { user: 'bob', gpus: 8, cells: [[HOUR_MS, 20_000]] },
  ]);
  const watch = new CellEventCollector(0, 0);
  play(
    trace,
    { hosts: 1, replicas: 1 },
    { onEvent: (event, effects) => watch.after(event, effects) },
  );
  const { text } = formatExplanation({ ...watch, title: '', json: {}, source: 'repeated' });
  assert.match(text, /of delay and [\d.]+ s of suspension/);
});

test('jobReasonLines lists only a few failure reasons, and waiting jobs last', () => {
  const jobs = [...'abcdefg'].map((id, at) =>
    at < 2 ? { id, reason: 'waits', endedAt: null } : { id, reason: 'lost', endedAt: id },
  );
  const lines = jobReasonLines(jobs as JobStatus[]);
  assert.equal([lines.length, lines[0], lines[4]], [5, 'e: lost', 'a and 1 more: waits']);
  assert.equal(['a/b.py', "it's", ''].map(shellQuote), ['a/b.py', "'it'\\''s'", "''"]);
});

test('RemoteJob prints no note about the gateway after a single timeout', async () => {
  let requests = 0;
  const json = async (): Promise<unknown> => {
    if (requests++ === 0) throw new Error('timeout');
    return { job: { reason: '', endedAt: null }, outputs: [], next: 0, end: 0 };
  };
  const job = new RemoteJob({ json } as unknown as AdminClient, 'id', {});
  const notes: string[] = [];
  job.note = (text) => void notes.push(text);
  await job.print(false);
  assert.equal(notes, []);
});

test('runPolicyCheck terminates and reports a policy that always waits', async () => {
  const { fault } = await runPolicyCheck(
    { ...batchFcfsPolicy, place: () => 'wait' },
    policyCheckNames()[1]!,
  );
  assert.match(fault, 'wait for ever');
});

test.run();
