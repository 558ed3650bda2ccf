import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { whyNoBpftool } from '../../../../live/agent/gpu/bpftool.ts';
import { findGpus } from '../../../../live/agent/gpu/discovery.ts';
import { HostGpuAccess } from '../../../../live/agent/gpu/host-gpu-access.ts';
import { testWithPart } from '../../../support/skip.ts';

const missing = process.getuid?.() === 0 ? whyNoBpftool() : 'cgroups of the tests need root';
const devices = ['/dev/zero', '/dev/full'];

/** The devices that a new process in this cgroup can open. */
function opened(cgroup: string): string[] {
  const script = 'echo $$ > "$0"/cgroup.procs && true < "$1"';
  return ['/dev/null', ...devices].filter(
    (device) => spawnSync('sh', ['-c', script, cgroup, device]).status === 0,
  );
}

async function tryLeases(cgroups: string): Promise<void> {
  const cgroup = join(cgroups, `docker-${randomBytes(32).toString('hex')}.scope`);
  mkdirSync(cgroup);
  const child = spawn('cat');
  try {
    const kernel = { id: 'k', pid: child.pid! };
    writeFileSync(join(cgroup, 'cgroup.procs'), String(kernel.pid));
    const inventory = await findGpus({ devices, count: undefined });
    const files = { proc: '/proc', cgroups };
    const access = new HostGpuAccess(inventory, pino({ level: 'silent' }), { files });
    await access.started(kernel);
    assert.equal([access.enforced, access.reason], ['cgroup-v2', undefined]);
    assert.equal(opened(cgroup), ['/dev/null']);
    assert.equal(opened(cgroups), ['/dev/null', ...devices], 'the host keeps its devices');

    await access.lease(kernel, [1]);
    await access.lease(kernel, [1]);
    assert.equal(opened(cgroup), ['/dev/null', '/dev/full']);
    await Promise.all([access.end(kernel, [1]), access.lease(kernel, [0, 1])]);
    assert.equal(opened(cgroup), ['/dev/null', ...devices], 'the later call wins');
    await access.end(kernel, [0]);
    await access.end(kernel, [0, 1]);
    assert.equal(opened(cgroup), ['/dev/null']);
  } finally {
    child.kill();
    await once(child, 'exit');
    rmdirSync(cgroup);
  }
}

testWithPart(test, missing, 'on cgroup v2 only a leased device can be opened', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbv2-'));
  const [cgroups, pins] = [join(folder, 'cgroup'), join(folder, 'bpf')];
  // Mounting cgroup2 a second time would reset the options of the machine's own mount.
  const mounted = /^\S+ (\S+) cgroup2 /m.exec(readFileSync('/proc/mounts', 'utf8'))?.[1];
  for (const each of [cgroups, pins]) mkdirSync(each);
  try {
    execFileSync('mount', [
      ...(mounted ? ['--bind', mounted] : ['-t', 'cgroup2', 'none']),
      cgroups,
    ]);
    execFileSync('mount', ['-t', 'bpf', 'none', pins]);
    await tryLeases(cgroups);
  } finally {
    spawnSync('umount', [cgroups, pins]);
    for (const each of [cgroups, pins, folder]) rmdirSync(each);
  }
});

test.run();
