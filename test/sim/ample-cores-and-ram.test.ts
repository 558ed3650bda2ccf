import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import type { HostType } from '../../core/config/options.ts';
import { batchFcfsPolicy } from '../../core/policies/batch-fcfs.ts';
import { type ResourceVector, resourceVector } from '../../core/state/resources.ts';
import { simulate } from '../../experiments/run/simulate.ts';
import { withAmpleHosts } from '../../sim/ample-cores-and-ram.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { buildRunConfig } from '../../sim/run-config.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { runCells } from './run-cells.ts';

/** Jobs of a minute, which arrive a second apart. */
function jobs(...shapes: ResourceVector[]): Trace {
  const builder = new TraceBuilder();
  for (const [id, shape] of shapes.entries()) {
    const submitMs = 1000 * id;
    const about = { id: String(id), startMs: submitMs, endMs: submitMs + 60_000 };
    builder.addCell({ session: builder.addSession(about), submitMs, durationMs: 60_000, shape });
  }
  return builder.build({ name: 'jobs', source: 'written for a test' });
}

const job = (gpus: number, cores: number, ramGb: number): ResourceVector =>
  resourceVector(1000 * cores, 1000 * ramGb, 1000 * gpus, 0);

test('simulate lets no job wait for cores or RAM on hosts that the user has not described', async () => {
  const trace = jobs(job(0, 200, 900), job(0, 200, 900), job(4, 64, 10), job(4, 64, 800));
  const config = { ...ZERO_OVERHEAD_OPTIONS, hosts: 1, fixed: true };
  const { summary } = await simulate({ trace, policy: 'batch-fcfs', config });
  assert.equal([summary['completed'], summary['delay_max_ms']], [4, 0]);
});

test('withAmpleHosts changes neither described hosts nor hosts that are large enough', () => {
  const usual = resolveConfig();
  assert.is(withAmpleHosts(usual, jobs(job(1, 8, 61))), usual);
  const described = resolveConfig({ hostTypes: hostTypesOf(usual) });
  assert.is(withAmpleHosts(described, jobs(job(1, 16, 61))), described);
});

test('the reason of a wait names the resource that was short', () => {
  const type: HostType = { ...hostTypesOf(resolveConfig())[0]!, memoryMb: 100_000 };
  const reasonOf = (hosts: number, first: ResourceVector, second: ResourceVector): string => {
    const config = buildRunConfig(batchFcfsPolicy, ZERO_OVERHEAD_OPTIONS, {
      hosts,
      fixed: true,
      hostTypes: [type],
    });
    return runCells(jobs(first, second), batchFcfsPolicy, config).get('1/0')!.reason;
  };
  assert.is(reasonOf(1, job(8, 64, 100), job(1, 1, 1)), 'waited-for-gpus');
  assert.is(reasonOf(1, job(4, 64, 10), job(4, 1, 10)), 'waited-for-cores');
  assert.is(reasonOf(1, job(4, 1, 95), job(4, 1, 10)), 'waited-for-ram');
  assert.is(reasonOf(2, job(1, 64, 1), job(12, 12, 12)), 'waited-for-cores');
});

test.run();
