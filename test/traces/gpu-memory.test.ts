import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { loadTrace } from '../../traces/formats/load.ts';
import { scaleGpuMemory } from '../../traces/native/gpu-memory.ts';
import { ImportNoteList } from '../../traces/native/import-notes.ts';
import { fitToHosts } from '../../traces/native/oversized-sessions.ts';
import { withMoreUsers } from '../../traces/native/resample-users.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { cutTraceWindow, resample, splitSessions } from '../../traces/native/trace-transforms.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { withoutGpuMemory } from './rows.ts';
import { put, refuses, scratchFolder } from './scratch.ts';

const SCRATCH = scratchFolder();
const HOUR_MS = 3_600_000;
const SIZES = { c: 14_000, b: undefined, a: 500 };

function traceOf(sizes: Record<string, number | undefined>): Trace {
  const builder = new TraceBuilder();
  for (const [id, gpuMemoryMb] of Object.entries(sizes)) {
    const session = builder.addSession({ id, startMs: 0, endMs: 9 * HOUR_MS, gpuMemoryMb });
    for (const submitMs of [0, 5 * HOUR_MS])
      builder.addCell({ session, submitMs, durationMs: 1, shape: defaultResourcesForGpus(2000) });
  }
  return builder.build({ name: 'sizes', source: 'written for a test' });
}

test("a session's GPU memory survives the native format, as CSV too", async () => {
  const trace = traceOf(SIZES);
  assert.equal(trace.sessions.gpuMemoryMb, [500, -1, 14_000]);
  const folder = join(SCRATCH, 'sized');
  writeNativeTrace(trace, folder);
  const binary = (await loadTrace(folder)).trace;
  rmSync(join(folder, 'columns.bin'));
  for (const { sessions, hash } of [binary, (await loadTrace(folder)).trace])
    assert.equal([sessions.gpuMemoryMb, hash], [[500, -1, 14_000], trace.hash]);
  const table = join(folder, 'sessions.csv');
  put(table, readFileSync(table, 'utf8').replace(',14000', ',14000000000'));
  await refuses(() => loadTrace(folder), 'trace-bad-value', /sessions.csv:4.*gpu_memory_mb/);
});

test('sizes are part of the hash, and only a trace with sizes has the new version', () => {
  const [sized, plain] = [traceOf(SIZES), traceOf({ a: undefined, b: undefined, c: undefined })];
  assert.is(withoutGpuMemory(sized).hash, plain.hash);
  assert.is(scaleGpuMemory(sized, 4).hash, traceOf({ ...SIZES, a: 2_000, c: 56_000 }).hash);
  assert.is.not(sized.hash, plain.hash);
  const versions = [plain, sized].map((trace) => {
    writeNativeTrace(trace, join(SCRATCH, trace.hash));
    return JSON.parse(readFileSync(join(SCRATCH, trace.hash, 'trace.json'), 'utf8')).version;
  });
  assert.equal(versions, [1, 2]);
});

test('every copy of a session keeps its GPU memory', () => {
  const trace = traceOf(SIZES);
  const small = hostTypesOf(resolveConfig({ gpusPerHost: 1 }));
  const copies = [
    cutTraceWindow(trace, HOUR_MS, 6 * HOUR_MS),
    resample(trace, 1),
    splitSessions(trace, { gapMs: HOUR_MS }),
    withMoreUsers(trace, 3, 1),
    fitToHosts(trace, small, 'clip', new ImportNoteList()),
  ];
  for (const { sessions } of copies) {
    const originals = sessions.ids.map((id) => /\b[abc]\b/.exec(id)![0] as keyof typeof SIZES);
    assert.equal(
      sessions.gpuMemoryMb,
      originals.map((id) => SIZES[id] ?? -1),
    );
  }
});

test.run();
