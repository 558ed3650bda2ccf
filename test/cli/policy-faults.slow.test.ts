// time-limit: 300 s
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { inFolder, nbos, PROGRAM, refuses, TIRESIAS } from './nbos.ts';

const TRAITS = `
  name: 'mine', summary: 'Mine.', container: 'execution', commit: 'placement', replicated: false,
  stateRead: 'always', stateWrite: 'critical', deviceLoad: 'each', migrates: false,
  dynamicRequests: true, billing: 'committed', defaults: { queueOrder: 'policy' },`;

/** A policy file whose function stands on line 5. */
const policy = (member: string): string => `export default {${TRAITS}\n${member}\n};\n`;

/** Cells of all GPUs, so that some wait and the policy's order is asked. */
const CONTENDED = TIRESIAS.replaceAll(/^(\d+),\d+,\d+,/gm, '$1,8,0,');

test('an exception in a policy file is reported with its file and line', () =>
  inFolder((dir) => {
    writeFileSync(join(dir, 'mine.csv'), CONTENDED);
    writeFileSync(
      join(dir, 'mine.ts'),
      policy('order: (a: any, b: any) => a.task.size - b.task.size,'),
    );
    const words = ['--trace', 'mine.csv', '--hosts', '1', '--quiet'];
    const expected = /^policy-failed: \S*mine\.ts:5:\d+: order\(\) threw TypeError: Cannot read/;
    refuses(['simulate', ...words, '--policy', './mine.ts'], expected, dir);
    refuses(['compare', ...words, '--policies', 'lcp,./mine.ts'], expected, dir);
    const { stdout, status } = nbos(['policy', 'check', './mine.ts'], dir);
    assert.is(status, 1);
    assert.match(stdout, /^ok {4}its configuration is complete and legal$/m);
    assert.match(stdout, /^FAIL {2}contention: .*mine\.ts:5:\d+: order\(\) threw TypeError/m);
  }));

test('simulate warns if order() is never called, and suggests ./mine.ts for the name mine', () =>
  inFolder((dir) => {
    writeFileSync(join(dir, 'mine.csv'), CONTENDED);
    writeFileSync(
      join(dir, 'mine.ts'),
      policy('order: () => 0,').replace(/queueOrder: 'policy',?/, ''),
    );
    const simulate = ['simulate', '--trace', 'mine.csv', '--replace', '--policy'];
    const warning = /order\(\) of policy \S+ is never called/;
    for (const words of [['policy', 'check'], simulate]) {
      const { stderr, status } = nbos([...words, './mine.ts'], dir);
      assert.match(stderr, warning);
      assert.is(status, 0);
    }
    const used = nbos([...simulate, './mine.ts', '--set', 'queueOrder=policy'], dir);
    assert.equal([used.status, warning.test(used.stderr)], [0, false]);
    assert.match(nbos([...simulate, 'mine'], dir).stderr, 'Did you mean the file ./mine.ts?');
  }));

test('the check points to the list of fields when a policy reads an unknown one', () =>
  inFolder((dir) => {
    writeFileSync(join(dir, 'mine.ts'), policy('order: (a, b) => a.durationMs - b.durationMs,'));
    assert.match(
      nbos(['policy', 'check', './mine.ts'], dir).stdout,
      /returned NaN.*policy-api\.md/,
    );
  }));

test('simulate reports an invalid return value of a policy function', () =>
  inFolder((dir) => {
    writeFileSync(join(dir, 'mine.csv'), CONTENDED);
    const words = ['simulate', '--trace', 'mine.csv', '--hosts', '1', '--policy', './mine.ts'];
    for (const [member, expected] of [
      [
        'order: () => undefined,',
        /mine\.ts: order\(\) returned undefined. It must return a number/,
      ],
      ['order: () => 0, rate: () => 0,', /mine\.ts: rate\(\) returned 0\. .* above 0/],
      ['order: () => 0, state: () => 7,', /mine\.ts: state\(\) returned 7\. .* an object/],
      [
        "order: () => 0, suspends: true, everyMs: 5, onTimer: () => [{ kind: 'stop' }],",
        /mine\.ts: onTimer\(\) returned \[\{"kind":"stop"\}\]\. .*suspend/,
      ],
    ] as const) {
      writeFileSync(join(dir, 'mine.ts'), policy(member));
      refuses([...words, '--quiet'], expected, dir);
    }
  }));

test('policy check stops a policy that never returns, and prints the earlier results', () =>
  inFolder((dir) => {
    writeFileSync(join(dir, 'mine.ts'), policy('order: () => { for (;;); },'));
    const { stdout, stderr } = nbos(['policy', 'check', './mine.ts', '--timeout', '5s'], dir);
    assert.match(stdout, /^ok {4}its configuration is complete and legal$/m);
    assert.match(stdout, /^FAIL {2}.*: it took longer than 5 s$/m);
    assert.match(stdout, /left out, because the policy does not return$/m);
    assert.match(stderr, /^policy-invalid: \.\/mine\.ts: 2 of \d+ checks failed/);
  }));

test('policy check does not count time without CPU use against --timeout', () =>
  inFolder((dir) => {
    const waits = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 4000);\n';
    writeFileSync(join(dir, 'mine.ts'), waits + policy('order: () => 0,'));
    const { stdout } = nbos(['policy', 'check', './mine.ts', '--timeout', '4s'], dir);
    assert.match(stdout, /: (\d+) of \1 checks passed/);
  }));

test('NBOS_LOG=debug adds the stack trace of a policy, also from a worker process', () =>
  inFolder((dir) => {
    writeFileSync(join(dir, 'mine.csv'), CONTENDED);
    writeFileSync(join(dir, 'mine.ts'), policy('order: (a: any) => a.task.size,'));
    writeFileSync(join(dir, 'top.ts'), policy('order: (null as any).order,'));
    const options = { cwd: dir, env: { ...process.env, NBOS_LOG: 'debug' } };
    for (const command of [
      'simulate --trace mine.csv --hosts 1 --policy ./mine.ts',
      'compare --trace mine.csv --hosts 1 --policies ./mine.ts --jobs 1',
      'policy check ./top.ts',
    ]) {
      const { stderr } = spawnSync(process.execPath, [PROGRAM, ...command.split(' ')], options);
      assert.match(String(stderr), /^caused by TypeError: .*\n +at .*\.ts:5:\d+/m, command);
    }
  }));

test.run();
