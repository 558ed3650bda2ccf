import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { DoctorFinding } from '../../../live/doctor/finding.ts';
import { refuses, runNbos } from './run-nbos.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbc-'));
const HERE = ['--data', join(folder, 'data'), '--workspace', folder];
const env = { ...process.env, DOCKER_HOST: '' };
test.after(() => rmSync(folder, { recursive: true, force: true }));

test('each finding is one object with --json, and nothing is left in the workspace', async () => {
  const { status, stdout, stderr } = await runNbos(['doctor', '--json', ...HERE], env);
  assert.is(stderr, '');
  const findings = JSON.parse(stdout) as DoctorFinding[];
  assert.is(status, findings.some(({ level }) => level === 'problem') ? 1 : 0);
  for (const { check, found } of findings) assert.ok(check !== '' && found !== '');
  const checks = new Set(findings.map(({ check }) => check));
  for (const check of ['node', 'disk', 'workspace', 'python', 'clock'])
    assert.ok(checks.has(check), `${check} is missing`);
  assert.equal(readdirSync(folder), []);
});

test('a problem comes with what to do, and with exit code 1', async () => {
  const words = ['doctor', '--docker', 'unix:///nowhere/docker.sock', ...HERE];
  const { status, stdout, stderr } = await runNbos(words, env);
  assert.is(status, 1);
  assert.is(stderr, '');
  assert.match(stdout, /^PROBLEM engine +engine-absent: .*nowhere\/docker\.sock/m);
  assert.match(stdout, /→ Start Docker/);
  assert.match(stdout, /1 problem, \d warnings?\n$/);
  assert.not.match(stdout, /^ok +image/m);
});

test('options that contradict each other or mean nothing are refused', async () => {
  await refuses(['doctor', '--docker', 'ssh://host', ...HERE], env, /^usage: --docker: expected/);
  await refuses(['doctor', '--image', 'x', ...HERE], env, /^usage: --image .*Add --docker/);
  await refuses(
    ['doctor', '--docker', 'unix:///s', '--python', 'python3', ...HERE],
    env,
    /^usage: --python has no effect with --docker/,
  );
  await refuses(['doctor', '--gateway', 'nowhere', ...HERE], env, /^usage: --gateway: expected/);
});

test("a site file's option that only the simulator reads is a warning", async () => {
  const file = join(folder, 'site.json');
  writeFileSync(file, '{"pinnedShare": 0.5, "keepDeletedDays": 3}');
  const { stdout } = await runNbos(['doctor', '--json', '--config', file, ...HERE], env);
  const found = (JSON.parse(stdout) as DoctorFinding[]).filter(({ check }) => check === 'options');
  assert.equal(
    found.map(({ level, found }) => [level, found.split(' ')[0]]),
    [['warning', 'pinnedShare']],
  );
});

test('nbos doctor --kernel succeeds and says so when it finds no crash of the kernel', async () => {
  const { status, stdout } = await runNbos(['doctor', '--kernel', 'abc', ...HERE], env);
  assert.is(status, 0);
  assert.match(stdout, /no crash of kernel abc, which may never have run here/);
});

test.run();
