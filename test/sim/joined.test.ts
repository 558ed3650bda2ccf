import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { batchFcfsPolicy } from '../../core/policies/batch-fcfs.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { loadTrace } from '../../traces/formats/load.ts';
import { copyWindow } from '../../traces/native/trace-transforms.ts';
import { readReport, readRun } from '../../traces/runs/run-folder.ts';
import { dataFile, scratchFolder } from '../traces/scratch.ts';

const folder = scratchFolder();
const COLUMNS = 'submit=submitted,duration=runtime_s,gpus=gpus,user=user,id=id';

test('reports keep the job ids and users of the trace, and its timestamps can be recovered', async () => {
  for (const sessions of ['jobs', 'users'] as const) {
    const path = dataFile(join('packed', 'lab.csv'));
    const { trace: whole } = await loadTrace(path, { columns: COLUMNS, sessions });
    const trace = copyWindow(
      whole,
      150_000,
      whole.endMs,
      whole.sessions.ids.map((_, s) => s),
    );
    const out = join(folder, sessions);
    const config = buildRunConfig(batchFcfsPolicy, { hosts: 4 });
    await simulateToFolder({ trace, policy: batchFcfsPolicy, config, out });
    const cells = await readReport(out, 'cells.csv');
    const { originMs } = readRun(out)['trace'] as { originMs: number };
    const found = cells.texts('job_id').map((job, row) => {
      const at = new Date(originMs + cells.numbers('submit_ms')[row]!).toISOString().slice(0, 16);
      return `${job} ${cells.texts('user_id')[row]} ${at}`;
    });
    // The rest of a1, which began before the window, is submitted at its start. A user's session
    // opens two minutes before its first job, and the trace with it.
    const rest = `a1 ann 2024-05-01T${sessions === 'jobs' ? '09:02' : '09:00'}`;
    const jobs = [rest, 'a2 ben 2024-05-01T09:03', 'a3 ann 2024-05-01T09:40'];
    assert.equal(found.sort(), jobs, sessions);
  }
});

test.run();
