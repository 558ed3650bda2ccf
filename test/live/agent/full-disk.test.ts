import { cpSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { RaftEntry } from '../../../core/raft/index.ts';
import { maxSaveBytesOfDisk } from '../../../live/agent/blobs/spare-disk.ts';
import {
  DiskFullOverflowFile,
  type LevelDbOperation,
} from '../../../live/agent/raft/disk-full-overflow-file.ts';
import { LevelDbLogStore } from '../../../live/agent/raft/log-store.ts';
import { DiskBallast, retryWithDiskBallast } from '../../../util/files/disk-ballast.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingPython } from '../../system/e2e/parts.ts';
import { fill, MB, missingCgroup, smallDisk } from '../../system/e2e/small-machine.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { runPython } from '../helper/python.ts';

const log = pino({ level: 'silent' });

test('the reserve is released in steps to a write that finds the disk full', async () => {
  const folder = scratchFolder();
  const reserve = new DiskBallast(folder, 4 * MB);
  writeFileSync(reserve.file, Buffer.alloc(4 * MB));
  const write = (bytes: number) =>
    retryWithDiskBallast(join(folder, 'file'), async () => {
      if (4 * MB - reserve.bytes >= bytes) return 'written';
      throw Object.assign(new Error('no space left'), { code: 'ENOSPC' });
    }).catch((error: Error) => error.message);
  assert.equal([await write(MB / 2), reserve.bytes], ['written', 3.25 * MB]);
  assert.equal([await write(5 * MB), reserve.bytes], ['no space left', 0]);
  reserve.close();
});

/** The disk's size and free space, and what one save may take, in MB. */
const SAVES = [
  [3_000, 2_500, 1_500],
  [3_000, 908, 45],
  [3_000, 8, 0],
  [900_000, 50_000, 39_760],
] as const;

test("the agent leaves the users' share of the disk free", () => {
  for (const [blocks, bavail, mb] of SAVES)
    assert.is(Math.round(maxSaveBytesOfDisk({ blocks, bavail, bsize: MB }) / MB), mb);
});

testWithPart(test, missingPython, "the helper leaves the users' share too", async () => {
  const program = `import json, os, sys, types
sys.path.insert(0, sys.argv[1])
import IPython.core.interactiveshell as shells
shells.InteractiveShell.instance().kernel = None
from nbos_helper.room import Disk
for size, free, mb in json.loads(sys.argv[2]):
    os.statvfs = lambda path: types.SimpleNamespace(f_blocks=size, f_bavail=free, f_frsize=1 << 20)
    print(*(Disk().free_needed_for(each << 20) <= free << 20 for each in (mb, mb + 1)))`;
  const argv = ['-Bc', program, join(PROJECT_ROOT, 'live/helper'), JSON.stringify(SAVES)];
  const printed = await runPython(process.env['NBOS_PYTHON'] ?? 'python3', argv);
  assert.is(printed, 'True False\n'.repeat(SAVES.length));
});

/** Free memory and free disk in MB, and where a GPU copy of 10 MB above `gpuCopyMb` then goes. */
const COPIES = [
  [100, 100, 'file'],
  [100, 25, 'memory'],
  [15, 25, 'file'],
  [15, 15, 'neither memory nor disk has room for a copy'],
] as const;

testWithPart(test, missingPython, 'a GPU copy leaves room for its save if it can', async () => {
  const program = `import json, os, sys, types
sys.path.insert(0, sys.argv[1])
import IPython.core.interactiveshell as shells
shells.InteractiveShell.instance().kernel = None
from nbos_helper.gpu import copies
copies.HELPER.copy_bytes, copies.HELPER.directory, copies.Disk.is_insisting = 0, sys.argv[3], True
os.mkdir(os.path.join(sys.argv[3], 'spool'))
torch = types.SimpleNamespace(
    uint8=None, empty=lambda *_, **__: 'memory', frombuffer=lambda *_, **__: 'file')
for memory, free, _ in json.loads(sys.argv[2]):
    copies.host_room = lambda: memory << 20
    os.statvfs = lambda path: types.SimpleNamespace(f_blocks=900, f_bavail=free, f_frsize=1 << 20)
    try: print(copies.Copies().buffer(torch, 10 << 20))
    except OSError as error: print(error)`;
  const sources = join(PROJECT_ROOT, 'live/helper');
  const argv = ['-Bc', program, sources, JSON.stringify(COPIES), scratchFolder()];
  const printed = await runPython(process.env['NBOS_PYTHON'] ?? 'python3', argv);
  assert.is(printed, COPIES.map(([, , place]) => `${place}\n`).join(''));
});

test('the overflow file returns whole batches, and none from before it was cleared', async () => {
  const folder = scratchFolder();
  const file = join(folder, 'overflow');
  const put = (key: string, bytes = 9): LevelDbOperation => ({
    type: 'put',
    key,
    value: Buffer.alloc(bytes, 255),
  });
  const found = async () => (await DiskFullOverflowFile.open(folder)).operations;
  const overflow = await DiskFullOverflowFile.open(folder);
  assert.not.ok(await overflow.append([put('a')]), 'it has no space yet');
  writeFileSync(file, Buffer.alloc(1_000));
  await overflow.append([put('a')]);
  await overflow.append([{ type: 'del', key: 'b' }, put('c')]);
  assert.not.ok(await overflow.append([put('d', 1_000)]));
  assert.equal(await found(), [put('a'), { type: 'del', key: 'b' }, put('c')]);
  await overflow.clear();
  assert.equal(await found(), []);
  await overflow.append([put('a')]);
  assert.equal(await found(), [put('a')]);
  await overflow.append([put('torn')]);
  writeFileSync(file, readFileSync(file, 'latin1').replace('torn', 'to\0\0'), 'latin1');
  assert.equal([await found(), statSync(file).size], [[put('a')], 1_000]);
});

testWithPart(test, missingCgroup, 'logs are written on a disk that is kept full', async () => {
  const disk = smallDisk(40);
  const folder = join(disk.folder, 'log');
  const entries = Array.from(
    { length: 50 },
    (_, at): RaftEntry => ({ v: 1, term: 1, index: at + 1, kind: 'data', data: 'x'.repeat(3_000) }),
  );
  const store = await LevelDbLogStore.open(folder, log);
  try {
    await store.reserveRoom();
    const hardState = { term: 1, vote: 1, commit: 0 };
    await store.create('k', { identity: '{}', hardState, snapshot: undefined, entries: [] });
    for (const entry of entries) {
      fill(join(disk.folder, 'download'));
      await store.write('k', { entries: [entry], mustSync: true });
    }
    const afterCrash = scratchFolder();
    cpSync(folder, afterCrash, { recursive: true });
    const again = await LevelDbLogStore.open(afterCrash, log);
    assert.equal((await again.load('k'))?.entries, entries);
    await again.close();
    writeFileSync(join(disk.folder, 'download'), '');
    assert.equal((await store.load('k'))?.entries, entries);
    assert.equal((await DiskFullOverflowFile.open(folder)).operations, []);
  } finally {
    await store.close();
    disk.end();
  }
});

test.run();
