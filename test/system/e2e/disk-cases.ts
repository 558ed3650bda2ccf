import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { testWithPart } from '../../support/skip.ts';
import { fill, freeMbOf, smallDisk } from './small-machine.ts';
import { NO_POOL, System } from './system.ts';

const HOSTS = ['h1', 'h2', 'h3', 'h4'];

/** Where the system of a case keeps files of its user, and how it is started. */
export interface DiskPlace {
  readonly words: readonly string[];
  /** What is left behind after the end of the system. */
  stop(): unknown[];
}

/** Tests of hosts whose disks have no room; `missing` says why there are none. */
export function diskCases(name: string, missing: string, place: () => Promise<DiskPlace>) {
  const test = suite(name);
  const what = 'the disk of a host is full: cells go on elsewhere, and it comes back with space';
  testWithPart(test, missing, what, async () => {
    const disks = new Map<string, ReturnType<typeof smallDisk>>();
    const { words, stop } = await place();
    let system: System | undefined;
    try {
      const data = mkdtempSync(join(tmpdir(), 'nbos-test-'));
      mkdirSync(join(data, 'hosts'));
      for (const host of HOSTS) {
        const disk = smallDisk(96);
        disks.set(host, disk);
        symlinkSync(disk.folder, join(data, 'hosts', host));
      }
      const hosts = ['--split', '--hosts', String(HOSTS.length)];
      system = await System.up([...hosts, ...words], data);
      await fillAndFree(system, (host) => join(disks.get(host)!.folder, 'filler'));
    } finally {
      const left: unknown[] = (await system?.stop()) ?? [];
      for (const { end } of disks.values()) end();
      assert.equal([...left, ...stop()], [], 'left behind');
    }
  });
  for (const small of ['', 'store'])
    testWithPart(
      test,
      missing,
      `unnamed states give way in a full ${small || 'disk'}`,
      async () => {
        const disk = smallDisk(96);
        const { words, stop } = await place();
        let system: System | undefined;
        try {
          const data = mkdtempSync(join(small ? tmpdir() : disk.folder, 'nbos-test-'));
          const store = ['--store', `file:${join(disk.folder, 'store')}`];
          system = await System.up(['--hosts', '1', ...store, ...NO_POOL, ...words], data);
          await giveWay(system, disk.folder, small === '');
        } finally {
          const left: unknown[] = (await system?.stop()) ?? [];
          disk.end();
          assert.equal([...left, ...stop()], [], 'left behind');
        }
      },
    );
  return test;
}

async function giveWay(system: System, folder: string, hasLogs: boolean): Promise<void> {
  const { id, client } = await system.notebook();
  const freeMb = (): number => freeMbOf(folder);
  const run = async (code: string): Promise<string> => {
    const { text, reply } = await client.run(code);
    assert.is(reply['status'], 'ok', text);
    assert.not.match(text, /not being saved|too little/);
    return text;
  };
  const store = async (value: number): Promise<void> => {
    const stored = (): string[] =>
      readdirSync(join(folder, 'store'), { recursive: true, encoding: 'utf8' }).filter((name) =>
        /blobs\/[0-9a-f]{64}$/.test(name),
      );
    const before = value === 0 ? [] : stored();
    await run(`data = bytes([${value}]) * 15_000_000`);
    await system.until(
      `value ${value} is stored`,
      async () =>
        existsSync(join(folder, 'store')) && stored().some((name) => !before.includes(name)),
    );
  };
  await store(0);
  await run('%keep first');
  for (let value = 1; value < 8; value++) await store(value);
  if (hasLogs) {
    await system.until('there is ballast', async () =>
      existsSync(join(system.data, 'hosts/h1/ballast')),
    );
    await system.until('all is saved', async () => (await system.kernel(id)).store?.saved);
    fill(join(folder, 'filler'));
    await system.until("another program's files make states give way", async () => freeMb() > 8);
    rmSync(join(folder, 'filler'));
  }
  await run('%undo first');
  assert.is(await run('print(data[0]); del data'), '0\n');
  await run('%states clear');
  await system.until('disk and store have let go', async () => freeMb() > 85);
}

async function fillAndFree(system: System, fillerOf: (host: string) => string): Promise<void> {
  const { id, client } = await system.notebook();
  await client.run('import os\nx = 0');
  const allReady = async (): Promise<void> => {
    let seen: unknown;
    const poll = async (): Promise<boolean> => {
      const { replicas } = await system.kernel(id);
      seen = replicas;
      return replicas.length === 3 && replicas.every(({ process }) => process === 'ready');
    };
    await system.until('three replicas run', poll, 40_000).catch(() => {
      throw new Error(`not three replicas: ${JSON.stringify(seen)}`);
    });
  };
  await allReady();

  const { executor, replicas } = await system.kernel(id);
  const standby = replicas.find((replica) => replica.id !== executor)!.host;
  fill(fillerOf(standby));
  for (let at = 1; at <= 5; at++) {
    const cell = client.execute('x += 1\ndata = os.urandom(4_000_000)', { limitMs: 20_000 });
    assert.is((await cell.done)['status'], 'ok', `cell ${at} beside a full disk`);
  }
  rmSync(fillerOf(standby));
  await allReady();

  const now = await system.kernel(id);
  const { host } = now.replicas.find((replica) => replica.id === now.executor)!;
  fill(fillerOf(host));
  // The last page of the log may have room for a cell or two; the cell that finds none may fail.
  let x = 5;
  for (let at = 0; at < 20; at++) {
    const end = await client.execute('x += 1\ndata = b""', { limitMs: 30_000 }).done;
    const said = JSON.stringify(end);
    if (end['status'] === 'ok') x++;
    else {
      assert.match(said, /disk|space|executor|host/i, said);
      break;
    }
  }
  assert.is((await client.run('print(x, len(data))')).text.split(' ')[0], String(x));
  const other = await system.notebook();
  assert.is((await other.client.run('print("a new kernel")')).text, 'a new kernel\n');
  rmSync(fillerOf(host));
  await allReady();
  assert.is((await client.run('print(x)')).text, `${x}\n`);
}
