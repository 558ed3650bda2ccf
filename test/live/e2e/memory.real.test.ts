// time-limit: 600 s
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { memoryCgroups } from '../../../live/agent/gpu/memory-limit.ts';
import { pidsIn } from '../../../live/agent/kernel/tree/descendants.ts';
import { orElse } from '../../../live/agent/kernel/tree/tree.ts';
import { testWithPart } from '../../skip.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

const LIMIT_MS = 240_000;
const [own] = memoryCgroups();
/** A child of the test's own cgroup, as the cgroup of the service. */
const SERVICE = join(own?.folder ?? '', `nbos-test-${process.pid}`);
const LIMIT = join(SERVICE, own?.version === 1 ? 'memory.limit_in_bytes' : 'memory.max');

function canLimit(): boolean {
  mkdirSync(SERVICE);
  const hasLimit = existsSync(LIMIT);
  rmdirSync(SERVICE);
  return hasLimit;
}

const missingCgroup =
  own !== undefined && orElse(canLimit, false) ? '' : 'the right to make a memory cgroup (root)';

/** The bytes that the service uses, without cached files. */
function usedBytes(): number {
  const read = (file: string): string => readFileSync(join(SERVICE, file), 'utf8');
  const isOld = own!.version === 1;
  const caches = isOld ? /^total_(?:in)?active_file (\d+)/gm : /^(?:in)?active_file (\d+)/gm;
  let bytes = Number(read(isOld ? 'memory.usage_in_bytes' : 'memory.current'));
  for (const [, cached] of read('memory.stat').matchAll(caches)) bytes -= Number(cached);
  return bytes;
}

/** The status of a pinned kernel does not show that its verification still takes memory. */
function hasVerifyingProcess(): boolean {
  const scoreOf = (pid: number) =>
    orElse(() => readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8'), '');
  return pidsIn(join(SERVICE, 'cgroup.procs')).some((pid) => Number(scoreOf(pid)) === 1000);
}

testWithPart(
  test,
  missingKernel || missingCgroup,
  "near its service's memory limit, a new site hibernates the longest idle kernel that can",
  async () => {
    const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-test-')));
    mkdirSync(SERVICE);
    try {
      const inService = ['sh', '-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', SERVICE];
      const flags = ['--port', '0', '--hosts', '1', '--set', 'verifyIdleMs=1000'];
      await system.start(['up', ...flags, ...NO_POOL, ...LONG_HOST_TIMEOUT], inService);
      const open = async (code: string) => {
        const notebook = await system.notebook();
        const { text } = await notebook.client.run(`data = b'x' * 150_000_000\n${code}`);
        assert.is(text, '');
        return notebook;
      };
      const pinned = await open('numbers = (n for n in data)');
      const [older, newer] = [await open(''), await open('')];
      const states = async () => (await system.status()).kernels.map(({ state }) => state).join();
      const isSettled = async () =>
        (await system.status()).kernels.every(
          ({ idleMs, saving }) => idleMs! > 60_000 && saving!.state !== 'verifying',
        ) && !hasVerifyingProcess();
      await system.until('all could hibernate', isSettled, LIMIT_MS);
      assert.is(await states(), 'idle,idle,idle');

      writeFileSync(LIMIT, String(Math.round(usedBytes() / 0.92)));
      const hasEnded = async () => (await system.kernel(older.id)).replicas[0]!.pid === 0;
      await system.until('a process has ended', hasEnded, LIMIT_MS);
      const hasRoom = async () => !(await system.status()).hosts[0]!.note.includes('memory');
      await system.until('the shortage is over', hasRoom);
      assert.is(await states(), 'idle,asleep,idle');
      assert.match((await system.nbos(['kernels'])).stdout, 'asleep (memory)');

      writeFileSync(LIMIT, String(2 ** 33));
      for (const { client } of [older, newer])
        assert.is((await client.run('print(len(data))')).text, '150000000\n');
      const { text } = await pinned.client.run('print(next(numbers))');
      assert.is(text, '120\n');
    } finally {
      await system.stop();
      await system.untilAvailable('the cgroup is empty', async () => {
        rmdirSync(SERVICE);
        return true;
      });
    }
  },
);

test.run();
