import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadTrace } from '../../traces/formats/load.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { PROJECT_ROOT, testWithPart } from '../support/skip.ts';
import { JUPYTER_PYTHON, runProgram } from '../system/clients/python.ts';
import { put, scratchFolder } from '../traces/scratch.ts';

const NBOS = join(PROJECT_ROOT, 'dist/cli/main.js');
const JOBS = 20;
const folder = scratchFolder();
const trace = join(folder, 'trace');
const lesson = join(folder, 'lesson');

test.before(async () => {
  const rows = Array.from({ length: JOBS }, (_, job) => `${job},600,${2 ** (job % 4)}\n`);
  const table = put(join(folder, 'jobs.csv'), `at,run,gpus\n${rows.join('')}`);
  const loaded = await loadTrace(table, { columns: 'submit=at:s,duration=run:s,gpus=gpus' });
  writeNativeTrace(loaded.trace, trace);
  writeNativeTrace(
    synthesize({ profile: 'class-run-all', sessions: 3, hours: 2, seed: 1 }),
    lesson,
  );
});

function step(input: string): { stdout: string; stderr: string } {
  const words = [NBOS, 'step', '--trace', trace, '--hosts', '2', '--fixed', '--ideal'];
  return spawnSync(process.execPath, words, { input, encoding: 'utf8' });
}

test('nbos step is deterministic for the same answers, and allocates the chosen GPU', () => {
  const answers = `{"host":1,"gpus":[5]}\n${'null\n'.repeat(JOBS - 1)}`;
  const { stdout } = step(answers);
  assert.is(step(answers).stdout, stdout);
  assert.not.match(stdout, 'expectedMs');
  const lines = stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  assert.is(lines[1].hosts[1].freeGpuMillis.indexOf(0), 5);
  assert.is(lines.at(-1).summary.completed, JOBS);
});

test('nbos step reports an invalid or missing answer with its step number', () => {
  assert.match(step('null\nhost 1\n').stderr, "step 2: found 'host 1'");
  assert.match(step('{"host":99}\n').stderr, /step 1: the answer names host 99.*\(0, 1\)/);
  assert.match(step('{"host":0,"gpus":[9]}\n').stderr, 'step 1: the answer names the GPUs [9]');
  assert.match(step('').stderr, 'step 1: found the end of the input');
});

test('nbos step lets the external program choose among the offered shared GPUs', () => {
  const words = [NBOS, 'step', '--trace', lesson, '--policy', 'auto', '--hosts', '1', '--fixed'];
  // A script would leave no process on its GPU.
  words.push('--set', 'scriptShare=0');
  const input = '{"host":0,"gpu":5}\n{"host":0,"gpu":9}\n';
  const { stdout, stderr } = spawnSync(process.execPath, words, { input, encoding: 'utf8' });
  const { type, hosts } = JSON.parse(stdout.split('\n')[1]!);
  assert.equal([type, hosts[0].gpus[5].processes.length], ['gpu', 1]);
  assert.match(stderr, 'step 2: the answer names GPU 9 of host 0');
});

const hasGymnasium = spawnSync(JUPYTER_PYTHON, ['-c', 'import gymnasium']).status === 0;
const missing = hasGymnasium ? '' : 'Gymnasium is not there (.ci/install jupyter installs it)';

testWithPart(test, missing, "the Gymnasium example's return is the hours waited", async () => {
  const example = join(PROJECT_ROOT, 'experiments/examples/placement_env.py');
  const ended = await runProgram(JUPYTER_PYTHON, [example, trace, process.execPath, NBOS]);
  assert.is(ended.status, 0, ended.output);
  const result = JSON.parse(/^\{.*/m.exec(ended.output)![0]);
  assert.ok(result.waited_hours > 0 && Math.abs(result.return + result.waited_hours) < 1e-9);
});

testWithPart(
  test,
  missing,
  'the return of placement_env.py on shared GPUs is minus the hours lost',
  async () => {
    const example = join(PROJECT_ROOT, 'experiments/examples/placement_env.py');
    const ended = await runProgram(JUPYTER_PYTHON, [
      example,
      '--shared',
      lesson,
      process.execPath,
      NBOS,
    ]);
    assert.is(ended.status, 0, ended.output);
    const result = JSON.parse(/^\{.*/m.exec(ended.output)![0]);
    assert.ok(Math.abs(result.return / result.lost_hours + 1) < 0.01, ended.output);
  },
);

test.run();
