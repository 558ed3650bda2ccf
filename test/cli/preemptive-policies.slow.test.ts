import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { simulate } from '../../experiments/run/simulate.ts';
import { loadTrace } from '../../traces/formats/load.ts';
import { csvOfJobs, drawJobs } from '../sim/job-log.ts';
import { PROGRAM } from '../support/program.ts';
import { PROJECT_ROOT, testWithPart } from '../support/skip.ts';
import { put, scratchFolder } from '../traces/scratch.ts';

const folder = scratchFolder();
mkdirSync(join(folder, 'node_modules'));
symlinkSync(PROJECT_ROOT, join(folder, 'node_modules/notebookos'));
const NBOS = [process.execPath, PROGRAM];
const missing = spawnSync('python3', ['--version']).status === 0 ? '' : 'python3 is not installed';

/** A long job on the only GPU, and three short ones that arrive during it. */
const FEW = put(
  join(folder, 'few.csv'),
  csvOfJobs(
    [0, 1_000, 4_000, 8_000].map((submitS) => {
      return { user: 'ann', gpus: 1, submitS, runS: submitS === 0 ? 20_000 : 600 };
    }),
  ),
);
const MANY = put(join(folder, 'many.csv'), csvOfJobs(drawJobs(300, 60, [1, 1, 1, 2, 4, 16])));
const onOneGpu = ['--trace', FEW, ...'--time-unit s --hosts 1 --gpus-per-host 1'.split(' ')];
const crowded = ['--trace', MANY, ...'--time-unit s --hosts 2'.split(' ')];

const LEAST_LEFT = `
import json, subprocess, sys
step = subprocess.Popen(sys.argv[1:], stdin=-1, stdout=-1, text=True, bufsize=1)
cells, most = {}, 0
for line in map(json.loads, step.stdout):
    if line['type'] == 'done':
        assert most <= 20, most
        print(json.dumps(line['summary']))
        break
    most = max(most, len(line.get('cells', [])))
    cells.update((cell['id'], cell) for cell in line.get('cells', []))
    def left(cell):
        ran = line['nowMs'] - cell['atMs'] if cell['state'] == 'running' else 0
        return cell['estimateMs'] - cell['servedMs'] - ran
    answer = {'decide': ['next', 'preempt']}
    if line['type'] == 'next':
        assert all(cell['job'].isdigit() for cell in line['cells'])
        answer = {'ranks': {c['id']: left(c) for c in line['cells'] if c['state'] == 'waiting'}}
    if line['type'] == 'preempt':
        new = cells[line['cell']]
        longer = [c for _, c in sorted(cells.items()) if c['state'] == 'running'
                  and left(c) > left(new) and c['gpuMillis'] >= new['gpuMillis']]
        answer = {'preempt': [max(longer, key=left)['id']]} if longer else None
    print(json.dumps(answer), file=step.stdin)
`;

function run([program, ...words]: readonly string[], input = '') {
  return spawnSync(program!, words, { encoding: 'utf8', input, maxBuffer: 2 ** 26 });
}

function jsonOf(words: readonly string[]) {
  const { stdout, stderr, status } = run(words);
  assert.is(status, 0, stderr);
  return JSON.parse(stdout);
}

function simulated(...words: string[]): Record<string, unknown> {
  return jsonOf([...NBOS, 'simulate', '--fixed', '--json', ...words]).summary;
}

/** The manual's policy, as it is printed. */
function leastLeftFile(): string {
  const manual = readFileSync(join(PROJECT_ROOT, 'docs/policies.md'), 'utf8');
  const [, code] = /### Preempting for a new job.*?```js\n(.*?)```/s.exec(manual)!;
  return put(join(folder, 'least-left.mjs'), code!);
}

test('a policy preempts at once when a job arrives, and its preemptions are counted', () => {
  const summary = simulated(...onOneGpu, '--ideal', '--policy', leastLeftFile());
  const { suspensions, suspended_hours, delay_p99_ms, energy_kwh } = summary;
  assert.equal([suspensions, suspended_hours, delay_p99_ms, energy_kwh], [3, 0.5, 0, null]);
});

testWithPart(test, missing, 'shortest_first.py equals the built-in order', () => {
  const example = join(PROJECT_ROOT, 'experiments/examples/shortest_first.py');
  const sjf = [...crowded, '--policy', 'batch-fcfs', '--set', 'queueOrder=sjf'];
  const step = ['python3', example, ...NBOS, 'step', '--fixed', ...crowded];
  const policy = 'program-on-batch-fcfs';
  const builtIn = simulated(...sjf, 'starvationMs=0');
  assert.equal(jsonOf(step), { ...builtIn, policy });
  assert.equal(jsonOf([...step, '--set', 'starvationMs=5min']), { ...simulated(...sjf), policy });
  const inOrder = simulated(...crowded, '--policy', 'batch-fcfs');
  assert.ok(Number(builtIn['delay_mean_ms']) < Number(inOrder['delay_mean_ms']));
});

testWithPart(test, missing, 'a program in Python preempts as the same policy in a file', () => {
  const inFile = simulated(...crowded, '--policy', leastLeftFile());
  const words = ['step', '--fixed', ...crowded];
  const inPython = jsonOf(['python3', '-c', LEAST_LEFT, ...NBOS, ...words]);
  assert.ok(inPython.suspensions > 20, `${inPython.suspensions}`);
  assert.equal({ ...inPython, policy: 'least-left' }, inFile);
});

test("the manual's policy file preempts no job of another partition", async () => {
  const { default: policy } = await import(leastLeftFile());
  const job = { id: 1, partition: 'dev', expectedMs: 1, servedMs: 0, gpuMillis: 1000 };
  const running = [{ ...job, id: 2, partition: 'train', expectedMs: 9 }];
  assert.equal(policy.onArrival(job, { running }), []);
});

test('nbos step names the step of an answer that it cannot follow', () => {
  const errorOf = (...answers: string[]): string =>
    run([...NBOS, 'step', '--fixed', '--ideal', ...onOneGpu], `${answers.join('\n')}\n`).stderr;
  assert.match(errorOf('{"decide":["order"]}'), /step 1: found .*"next"/);
  assert.match(errorOf('{"decide":["gpu"]}'), 'batch-fcfs has no decision "gpu"');
  assert.match(errorOf('{"decide":["next"]}', '{"ranks":{"99":1}}'), 'ranks cell 99');
  assert.match(errorOf('{"decide":["preempt"]}', '{"preempt":[99]}'), 'preempts cell 99');
});

test('simulate() takes ideal and scenario, as the command does', async () => {
  const { trace } = await loadTrace(FEW, { timeUnit: 's' });
  const config = { hosts: 1, gpusPerHost: 1 };
  const asked = { trace, policy: 'batch-fcfs', config };
  const { summary } = await simulate({ ...asked, ideal: true, scenario: 'fixed' });
  const flags = ['--ideal', '--scenario', 'fixed', '--policy', 'batch-fcfs'];
  assert.is(summary['done_ms'], 21_800_000);
  assert.is(summary['delay_mean_ms'], simulated(...onOneGpu, ...flags)['delay_mean_ms']);
  const refusal = await simulate({ ...asked, scenario: 'fixd' as 'fixed' }).catch((error) => error);
  assert.match(refusal.hint, 'fixed');
});

test.run();
