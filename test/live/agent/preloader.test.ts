import { setImmediate as nextTurn } from 'node:timers/promises';
import pino from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { KernelRuntime } from '../../../live/agent/kernel/runtime.ts';
import { ImportPreloader } from '../../../live/agent/undo/import-preloader.ts';
import type { KernelMeta } from '../../../live/protocol/log/entries.ts';

const MB = 500;
const HOUR_MS = 3_600_000;

function host() {
  const world = { now: 0, freeMb: 10_000, imports: true, started: 0, living: new Set<string>() };
  const memory = { fits: (_user: string, mb: number) => mb <= world.freeMb };
  const preloader = new ImportPreloader({
    memory,
    log: pino({ enabled: false }),
    now: () => world.now,
  });
  const metaOf = (kernel: string, stateKey = kernel) =>
    ({ kernel, stateKey, userId: 'ann' }) as KernelMeta;
  const want = (kernel: string, stateKey = kernel): void => {
    const runtime = {
      state: 'ready',
      start: async () => void (world.living.add(stateKey) && world.started++),
      preload: async () => world.imports,
      stop: async () => void world.living.delete(stateKey),
    };
    preloader.want({
      meta: metaOf(kernel, stateKey),
      signature: 'torch',
      mb: MB,
      request: async () => ({ units: [], later: [] }),
      make: () => runtime as unknown as KernelRuntime,
    });
  };
  /** The families that have a process after this time. */
  const after = async (ms: number): Promise<string[]> => {
    world.now += ms;
    for (let round = 0; round < 3; round++) {
      preloader.poll();
      await nextTurn();
    }
    return [...world.living].sort();
  };
  return { world, preloader, metaOf, want, after };
}

test('a process is preloaded only while memory is spare, and ends when memory runs short', async () => {
  const { world, preloader, want, after } = host();
  world.freeMb = 2 * MB - 1;
  want('a');
  assert.equal(await after(1), []);
  world.freeMb = 2 * MB;
  assert.equal(await after(60_000), ['a']);
  world.freeMb = MB - 1;
  assert.equal(await after(1), []);
  await preloader.close();
});

test('forks share a process, a user has two at most, and idle ones end', async () => {
  const { world, preloader, metaOf, want, after } = host();
  want('a');
  want('fork', 'a');
  await after(1);
  preloader.forget('fork');
  assert.equal([await after(1), world.started], [['a'], 1]);
  assert.is(preloader.take(metaOf('stranger')), undefined);
  want('b');
  await after(1);
  want('c');
  assert.equal(await after(1), ['b', 'c']);
  assert.equal(await after(HOUR_MS), []);
  await preloader.close();
});

test('the preloader does not keep retrying imports that fail', async () => {
  const { world, preloader, want, after } = host();
  world.imports = false;
  want('a');
  await after(1);
  assert.equal([await after(600_000), world.started], [[], 1]);
  await preloader.close();
});

test.run();
