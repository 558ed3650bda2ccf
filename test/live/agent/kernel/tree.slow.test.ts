import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { killOrphanedKernels } from '../../../../live/agent/kernel/local/orphaned-kernels.ts';
import { readProcessStartTime } from '../../../../live/agent/kernel/local/os-process.ts';
import { startInCgroup } from '../../../../live/agent/kernel/process-tree/cgroup.ts';
import { readPidsFile } from '../../../../live/agent/kernel/process-tree/descendants.ts';
import type { KernelSpawnCommand } from '../../../../live/agent/kernel/process-tree/process-tree.ts';
import { startUnderReaper } from '../../../../live/agent/kernel/process-tree/reaper.ts';
import { PROJECT_ROOT, skipAloud } from '../../../support/skip.ts';
import { eventually } from '../../protocol/wire/eventually.ts';
import { isStopped } from './is-stopped.ts';

const PYTHON = '/usr/bin/python3';
/** On `go`, detaches a job with a double fork, a new session and an empty environment. */
const KERNEL = `until [ -e go ]; do sleep 0.02; done
(env -i setsid sh -c 'echo $$ >job; exec sleep 200' &); exec sleep 200`;
const root = mkdtempSync(join(tmpdir(), 'nbos-tree-'));
test.after(() => rmSync(root, { recursive: true }));

function commandOf(argv = ['/bin/sh', '-c', KERNEL]): KernelSpawnCommand {
  const cwd = mkdtempSync(join(root, 'kernel-'));
  return { argv, env: { PATH: '/usr/bin:/bin' }, cwd, log: 2, inherited: [] };
}

async function jobOf({ cwd }: KernelSpawnCommand): Promise<number> {
  await eventually(() => readPidsFile(join(cwd, 'job')).length > 0);
  return readPidsFile(join(cwd, 'job'))[0]!;
}

const ended = (pid: number) => eventually(async () => (await readProcessStartTime(pid)) === '');

for (const [kind, start] of [
  ['cgroup', startInCgroup],
  ['reaper', startUnderReaper],
] as const) {
  const probe = await start(commandOf(['/bin/sh', '-c', 'exit 3']), PYTHON);
  if (probe === undefined) {
    skipAloud(test, `trees with a ${kind}`, `this machine offers no ${kind}`);
    continue;
  }
  const withJob = async () => {
    const command = commandOf();
    const tree = (await start(command, PYTHON))!;
    writeFileSync(join(command.cwd, 'go'), '');
    return { tree, job: await jobOf(command), cwd: command.cwd };
  };

  test(`${kind}: an exit code and a missing program are reported`, async () => {
    assert.equal(await probe.exited, [3, null]);
    await probe.clear();
    assert.match(
      await start(commandOf(['/absent']), PYTHON).then(String, String),
      /ENOENT|No such/,
    );
  });

  test(`${kind}: a detached job is counted, paused, and killed after a crash`, async () => {
    const { tree, job } = await withJob();
    assert.ok([tree.pid, job].every((pid) => tree.members().includes(pid)));
    tree.pause();
    await eventually(() => isStopped(job) && isStopped(tree.pid));
    tree.resume();
    await eventually(() => !isStopped(job) && !isStopped(tree.pid));
    tree.pause();
    process.kill(tree.pid, 'SIGKILL');
    assert.equal(await tree.exited, [null, 'SIGKILL']);
    await tree.clear();
    await ended(job);
  });

  test(`${kind}: a detached job ends when the agent is killed`, async () => {
    const command = commandOf();
    const script = `const module = await import('${PROJECT_ROOT}/dist/live/agent/kernel/process-tree/${kind}.js');
await module.${start.name}(${JSON.stringify(command)}, '${PYTHON}');
(await import('node:fs')).writeFileSync('go', '');`;
    const words = ['--input-type=module', '-e', script];
    const agent = spawn(process.execPath, words, { cwd: command.cwd, stdio: 'ignore' });
    await ended(await jobOf(command).finally(() => agent.kill('SIGKILL')));
  });

  if (kind === 'reaper')
    test('reaper: a job that ends leaves no zombie', async () => {
      const { tree, job } = await withJob();
      process.kill(job, 'SIGKILL');
      await eventually(() => !existsSync(`/proc/${job}`));
      process.kill(tree.pid, 'SIGKILL');
      await tree.clear();
    });
  else
    test("cgroup: the next agent kills a dead kernel's job", async () => {
      const { tree, job, cwd } = await withJob();
      process.kill(tree.pid, 'SIGKILL');
      writeFileSync(join(cwd, 'pid'), JSON.stringify({ v: 1, pid: tree.pid, ...tree.anchor }));
      await killOrphanedKernels(dirname(cwd));
      await ended(job);
      assert.not(existsSync(tree.anchor.cgroup!));
    });
}

test('a kernel with only a process group ends when the agent is killed', async () => {
  const command = commandOf(['/bin/sh', '-c', 'echo $$ >job; exec sleep 200']);
  const script = `const module = await import('${PROJECT_ROOT}/dist/live/agent/kernel/process-tree/reaper.js');
await module.startInProcessGroup(${JSON.stringify(command)}); console.log();`;
  const agent = spawn(process.execPath, ['--input-type=module', '-e', script]);
  await once(agent.stdout, 'data');
  await ended(await jobOf(command).finally(() => agent.kill('SIGKILL')));
});

test.run();
