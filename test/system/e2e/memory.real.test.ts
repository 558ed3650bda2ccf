// time-limit: 600 s
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from './parts.ts';
import { missingCgroup, onSmallMachine } from './small-machine.ts';

const LIMIT_MS = 240_000;

testWithPart(
  test,
  missingKernel || missingCgroup,
  "near its service's memory limit, a new site hibernates the longest idle kernel that can",
  () =>
    onSmallMachine({}, async ({ system, memory }) => {
      const open = async (code: string) => {
        const notebook = await system.notebook();
        const { text } = await notebook.client.run(`data = b'x' * 150_000_000\n${code}`);
        assert.is(text, '');
        return notebook;
      };
      const pinned = await open('numbers = (n for n in data)');
      const [older, newer] = [await open(''), await open('')];
      await older.client.run('import nbos; nbos.verify()');
      await system.until(
        'it is verified',
        async () => (await system.kernel(older.id)).saving!.state === 'saved',
      );
      await newer.client.run('pass');
      const states = async () => (await system.status()).kernels.map(({ state }) => state).join();
      const isSettled = async () =>
        (await system.status()).kernels.every(({ idleMs }) => idleMs! > 60_000);
      await system.until('all could hibernate', isSettled, LIMIT_MS);
      assert.is(await states(), 'idle,idle,idle');

      memory.limit(memory.usedMb() / 0.92);
      const hasEnded = async () => (await system.kernel(older.id)).replicas[0]!.pid === 0;
      await system.until('a process has ended', hasEnded, LIMIT_MS);
      const hasRoom = async () => !(await system.status()).hosts[0]!.note.includes('memory');
      await system.until('the shortage is over', hasRoom);
      assert.is(await states(), 'idle,asleep,idle');
      assert.match((await system.nbos(['kernels'])).stdout, 'hibernated (memory)');

      memory.limit(8_192);
      for (const { client } of [older, newer])
        assert.is((await client.run('print(len(data))')).text, '150000000\n');
      const { text } = await pinned.client.run('print(next(numbers))');
      assert.is(text, '120\n');
    }),
);

test.run();
