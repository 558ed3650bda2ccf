import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, readFileSync, rmSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { basisFromJson } from '../../sim/recorded/what-if-input.ts';
import { drawJobs } from '../sim/job-log.ts';
import { PROJECT_ROOT, testWithPart } from '../support/skip.ts';
import { put, scratchFolder } from '../traces/scratch.ts';
import { ended, filesBelow, PROGRAM, refuses, start, works } from './nbos.ts';

const folder = scratchFolder();
const missing = spawnSync('python3', ['--version']).status === 0 ? '' : 'python3 is not installed';
const JOBS = 80;
const CLUSTER = ['--trace', 'jobs.txt', '--hosts', '1', '--fixed'];

/** The code blocks in one language that a section of the manual prints. */
function printed(page: string, heading: string, language: string): string[] {
  const text = readFileSync(join(PROJECT_ROOT, 'docs', page), 'utf8');
  const section = text.split(`### ${heading}\n`)[1]!.split('\n### ')[0]!;
  const blocks = section.matchAll(new RegExp(`\`\`\`${language}\n(.*?)\`\`\``, 'gs'));
  return [...blocks].map(([, code]) => code!);
}

function slurmLog(): string {
  const time = (seconds: number) => new Date(1000 * seconds).toISOString().slice(0, 19);
  const rows = drawJobs(JOBS, 60, [1, 2, 4]).map(({ user, gpus, submitS, runS }, id) => {
    const at = time(1.8e9 + submitS);
    const end = time(1.8e9 + submitS + runS);
    const limit = time(runS + 600).slice(11);
    const partition = id % 3 === 0 ? 'dev' : 'train';
    return [id + 1, user, partition, at, at, at, end, limit, 1, `cpu=1,gres/gpu=${gpus}`].join('|');
  });
  const header = 'JobID|User|Partition|Submit|Eligible|Start|End|Timelimit|NNodes|AllocTRES';
  return `${[header, ...rows].join('\n')}\n`;
}

/** Runs shell commands in which `npx nbos` is this build. */
function shell(commands: string): string {
  const env = { ...process.env, PATH: `${join(folder, 'bin')}${delimiter}${process.env['PATH']}` };
  const result = spawnSync('sh', ['-ec', commands], { cwd: folder, env, encoding: 'utf8' });
  assert.is(result.status, 0, result.stderr);
  return result.stdout;
}

/** Runs `nbos step` with a program that leaves every choice to the policy. Returns its summary. */
function stepWithNulls(...words: string[]): Record<string, unknown> {
  const input = 'null\n'.repeat(100 * JOBS);
  const options = { cwd: folder, input, encoding: 'utf8', maxBuffer: 2 ** 26 } as const;
  const { stdout } = spawnSync(process.execPath, [PROGRAM, 'step', ...CLUSTER, ...words], options);
  return JSON.parse(stdout.trimEnd().split('\n').at(-1)!).summary;
}

function explain(run: string, session: string, ...words: string[]): string {
  return works(['explain', run, '--session', session, '--cell', '0', ...words], folder);
}

test.before(() => {
  put(join(folder, 'jobs.txt'), slurmLog());
  put(join(folder, 'site.json'), printed('traces.md', 'Slurm', 'json')[0]!);
  const npx = `#!/bin/sh\nshift\nexec "${process.execPath}" "${PROGRAM}" "$@"\n`;
  chmodSync(put(join(folder, 'bin/npx'), npx), 0o755);
  chmodSync(put(join(folder, 'bin/python'), '#!/bin/sh\nexec python3 "$@"\n'), 0o755);
});

testWithPart(
  test,
  missing,
  "the manual's policy in Python is compared, viewed and explained",
  async () => {
    const heading = 'A preemptive policy in Python';
    const [program, longestWait] = printed('policies.md', heading, 'python');
    const run = 'results/slurm/least-left';
    put(join(folder, 'least_left.py'), program!);
    const output = shell(printed('policies.md', heading, 'sh')[0]!);
    const summary = JSON.parse(output.split('\n')[0]!);
    assert.is(summary.completed, JOBS);
    assert.ok(summary.suspensions > 0);
    const report = readFileSync(join(folder, 'results/slurm/report.html'), 'utf8');
    assert.ok(report.includes('least-left') && report.includes('backfilling'));
    assert.not.match(report, />placement</, 'the two runs place jobs alike');
    assert.not.match(report, '--seeds');
    assert.match(report, 'A delay ends at the first start');
    rmSync(join(folder, 'least_left.py'));

    put(join(folder, 'longest.py'), longestWait!);
    const [, waitMs, session] = /(\d+), '(.*)'/.exec(shell('python longest.py'))!;
    assert.is(summary.wait_max_ms, Number(waitMs));
    assert.is(JSON.parse(explain(run, session!, '--json')).source, 'repeated');

    const viewer = start(['view', run, '--json'], folder);
    const done = ended(viewer);
    try {
      const { url, note } = await Promise.race([
        new Promise<string>((resolve) => viewer.stdout!.once('data', resolve)),
        done.then(({ stdout, stderr }) => stdout || assert.unreachable(stderr)),
      ]).then((text) => JSON.parse(String(text)));
      // The note is empty only if each cell of the repeated run equals its row of cells.csv.
      assert.is(note, '');
      const cookie = (await fetch(url, { redirect: 'manual' })).headers.get('set-cookie')!;
      const answer = await fetch(new URL('/nbos/what-if-basis', url), { headers: { cookie } });
      const basis = basisFromJson(await answer.text());
      assert.is(basis.policy, 'program-on-batch-fcfs');
      assert.match(basis.note!, 'a what-if cannot use the program');
    } finally {
      viewer.kill('SIGINT');
      await done;
    }
  },
);

test('nbos step --out writes the files of nbos simulate, and the answers', () => {
  assert.is(stepWithNulls()['policy'], 'batch-fcfs');
  assert.is(stepWithNulls('--out', 'stepped')['policy'], 'program-on-batch-fcfs');
  works(['simulate', ...CLUSTER, '--policy', 'batch-fcfs', '--out', 'simulated'], folder);
  const [stepped, simulated] = ['stepped', 'simulated'].map((name) => join(folder, name));
  assert.equal(filesBelow(stepped!), ['answers.ndjson', ...filesBelow(simulated!)]);
  const cellsOf = (run: string): string => readFileSync(join(run, 'cells.csv'), 'utf8');
  assert.is(cellsOf(stepped!), cellsOf(simulated!));
  assert.is(JSON.parse(explain('stepped', '70', '--json')).source, 'repeated');
  refuses(['step', ...CLUSTER, '--out', 'stepped'], /finished run.*delete this one/, folder);
});

test('nbos explain says why it cannot use the stored answers', () => {
  stepWithNulls('--out', 'damaged');
  const answers = join(folder, 'damaged/answers.ndjson');
  put(answers, '{"format":"nbos-answers","version":1}\nnull\n');
  assert.match(explain('damaged', '70'), /step 2: found\s+the\s+end/);
  put(answers, '{"format":"nbos-answers","version":2}\n');
  assert.match(explain('damaged', '70'), /version\s+2/);
  rmSync(answers);
  assert.match(explain('damaged', '70'), /missing\s+or\s+damaged/);
});

test('nbos step leaves no folder when its program fails', () => {
  const words = [PROGRAM, 'step', ...CLUSTER, '--out', 'failed'];
  const input = '{"decide":["next"]}\nnull\nnonsense\n';
  assert.is(spawnSync(process.execPath, words, { cwd: folder, input }).status, 1);
  assert.not.ok(existsSync(join(folder, 'failed')));
});

test.run();
