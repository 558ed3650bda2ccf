// time-limit: 240 s
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { StartWorkloadRequest, Workload } from '../../../live/protocol/api/workload-types.ts';
import { TraceBuilder } from '../../../traces/native/trace-builder.ts';
import { writeNativeTrace } from '../../../traces/native/writer.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { isAlive, NO_POOL, System } from './system.ts';

const MINUTE_MS = 60_000;

/** Users who run cells of `minutes` with a minute between them. */
function writeTrace(path: string, users: number, gpus: number, minutes: number): void {
  const builder = new TraceBuilder();
  const need = { cpuMillis: 1_000, memoryMb: 1_000, gpuMillis: 1_000 * gpus, vramMb: 1_000 };
  const eachMs = (minutes + 1) * MINUTE_MS;
  for (let user = 0; user < users; user++) {
    const session = builder.addSession({ id: `u${user}`, startMs: 0, endMs: 3 * eachMs });
    for (let cell = 0; cell < 2; cell++) {
      const submitMs = MINUTE_MS + cell * eachMs;
      builder.addCell({ session, submitMs, durationMs: minutes * MINUTE_MS, shape: need });
    }
  }
  writeNativeTrace(builder.build({ name: 'made for a test', source: 'a test' }), path, {});
}

const post = (body: object, method = 'POST') => ({ method, body: JSON.stringify(body) });

/** What an admin does to the workloads of a system. */
function workloadsOf(system: System) {
  const at = (name: string): string => `/nbos/workloads/${name}`;
  const get = (name: string) => system.json<Workload>(at(name));
  return {
    get,
    start: (wanted: StartWorkloadRequest) => system.json<Workload>('/nbos/workloads', post(wanted)),
    change: (name: string, wanted: object) =>
      system.json<Workload>(at(name), post(wanted, 'PATCH')),
    until: (name: string, what: string, holds: (workload: Workload) => boolean) =>
      system.untilAvailable(`${name}: ${what}`, async () => {
        const workload = await get(name);
        return holds(workload) && workload;
      }),
  };
}

testWithPart(
  test,
  missingKernel,
  'workloads run beside each other, outlive the gateway, and leave nothing when stopped',
  async () => {
    const traces = mkdtempSync(join(tmpdir(), 'nbos-traces-'));
    writeTrace(join(traces, 'large'), 1, 3, 1);
    writeTrace(join(traces, 'long'), 3, 2, 600);
    const shape = ['--hosts', '1', '--gpus-per-host', '2', '--split'];
    const system = await System.up([...NO_POOL, ...shape, '--traces', traces]);
    const workloads = workloadsOf(system);
    try {
      await workloads.start({ name: 'too-large', trace: 'large', speed: 100 });
      const failed = await workloads.until('too-large', 'fails', ({ state }) => state === 'failed');
      assert.match(failed.reason, /^trace-oversize: .* needs 3 GPUs; the largest host has 2/);

      const fitting = { trace: 'large', oversize: 'clip' } as const;
      await workloads.start({ name: 'short', ...fitting, speed: 200 });
      const done = await workloads.until('short', 'ends', ({ state }) => state === 'done');
      assert.equal(done.cells, { total: 2, ok: 2, error: 0, lost: 0 });
      assert.ok(Math.max(...done.simulated) > 0 && Math.max(...done.live) > 0);
      assert.match(done.comparison!.words, /^The simulator is within 10 % of the live run in \d+ /);
      const download = (file: string) => system.fetch(`/nbos/workloads/short/files/${file}`);
      assert.ok(done.files!.includes('gpus.csv'));
      assert.is((await (await download('cells.csv')).text()).trim().split('\n').length, 3);
      assert.match(await (await download('report.html')).text(), '<svg');
      assert.is((await download('..%2Fplayer.log')).status, 404);

      const { player } = await workloads.start({ name: 'long', trace: 'long', speed: 100 });
      await workloads.until('long', 'a cell runs, others wait and say why', ({ rows = {} }) => {
        const all = Object.values(rows);
        const isWaiting = all.some(({ reason }) => reason.startsWith('waiting for 2 GPU'));
        return isWaiting && all.some(({ letters }) => letters.endsWith('r'));
      });
      await workloads.change('long', { isPaused: true, speed: 50 });
      system.kill((await system.status()).gateway.pid);
      await system.start(['gateway', '--port', new URL(system.url).port]);
      const after = await workloads.until('long', 'reports again', ({ rows = {} }) => 'u2' in rows);
      assert.equal([after.state, after.isPaused, after.speed], ['running', true, 50]);
      assert.is(after.player, player);
      let last = { atMs: -1, since: 0 };
      await workloads.until('long', 'its time stands still over several reports', ({ atMs }) => {
        if (atMs !== last.atMs) last = { atMs, since: Date.now() };
        return Date.now() - last.since > 2_500;
      });

      await workloads.change('long', { isStopped: true });
      await workloads.until('long', 'is stopped', ({ state }) => state === 'stopped');
      assert.equal((await system.status()).kernels, []);
      const partial = join(system.data, 'gateway/workloads/long/run-partial/run.json');
      assert.match(readFileSync(partial, 'utf8'), 'the replay was stopped');
      const pid = Number(player.split('/')[1]);
      await system.until('its player ends', async () => !isAlive(pid));
    } finally {
      assert.equal(await system.stop(), []);
      rmSync(traces, { recursive: true, force: true });
    }
  },
);

testWithPart(test, missingKernel, 'only an admin can take turns as users of a trace', async () => {
  const system = await System.up([...NO_POOL, '--hosts', '1', '--trust-users']);
  try {
    const ann = await system.json<{ token: string }>('/nbos/tokens', post({ name: 'ann' }));
    for (const { token } of [ann, system]) {
      const request = post({ env: { KERNEL_REPLAYED_USER: 'cy' } });
      const headers = { authorization: `token ${token}` };
      assert.is((await fetch(`${system.url}/api/kernels`, { ...request, headers })).status, 201);
    }
    const journal = await (await system.fetch('/nbos/journal')).text();
    assert.equal([...new Set(journal.match(/(?<="user":")[^"]+/g))], ['ann', 'admin/cy']);
  } finally {
    assert.equal(await system.stop(), []);
  }
});

test.run();
