import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { consumeChangeReportFile } from '../../../live/agent/kernel/state/change-reports.ts';
import {
  type BlobSpoolFolders,
  moveSpooledBlobs,
} from '../../../live/agent/kernel/state/spooled-blobs.ts';
import type { Blob, StateUnit } from '../../../live/protocol/log/entries.ts';
import { MISSING_PYTHON, TestKernel } from '../../live/agent/kernel/kernel-kit.ts';
import { testWithPart } from '../../support/skip.ts';

const folder = mkdtempSync(join(tmpdir(), 'nba-'));
const secret = join(folder, 'secret');
writeFileSync(secret, 's3cret');
/** A disk of its own on most systems: what comes from there is copied. */
const MEMORY = '/dev/shm';
const NO_MEMORY =
  existsSync(MEMORY) && statSync(MEMORY).dev !== statSync(folder).dev ? '' : 'no second disk';
const HASH = 'ab'.repeat(32);

let count = 0;

/** A spool whose record names a buffer that user code has put there by `place`. */
function spoolWith(place: (buffer: string) => void, home = folder): BlobSpoolFolders {
  const own = join(home, `r${++count}`);
  const [spool, blobs] = [join(own, 'spool'), join(folder, `r${count}`, 'blobs')];
  for (const each of [spool, blobs]) mkdirSync(each, { recursive: true });
  const skeleton: Blob = { hash: HASH, bytes: 6, mac: 'ab' };
  const unit: StateUnit = {
    id: 'u',
    version: 1,
    kind: 'names',
    names: ['x'],
    skeleton,
    buffers: [],
  };
  const delta = { units: [unit], dropped: [], unreplicated: [], pinned: [], stateBytes: 0 };
  writeFileSync(join(spool, 'r.json'), JSON.stringify({ v: 1, delta }));
  place(join(spool, HASH));
  return { spool, shown: blobs, blobs };
}

async function refusal(folders: BlobSpoolFolders): Promise<string> {
  return consumeChangeReportFile(folders, 'r').then(
    () => 'taken',
    (error: Error) => error.message,
  );
}

const TRAPS: Readonly<Record<string, (buffer: string) => void>> = {
  'a link': (buffer) => symlinkSync(secret, buffer),
  'a folder': (buffer) => mkdirSync(join(buffer, 'inner'), { recursive: true }),
  'a pipe': (buffer) => execFileSync('mkfifo', [buffer]),
};

for (const [what, place] of Object.entries(TRAPS)) {
  const tries = async (home?: string): Promise<void> => {
    const folders = spoolWith(place, home);
    assert.match(await refusal(folders), /no file/, what);
    assert.equal(readdirSync(folders.blobs), [], 'the host has something of it');
    assert.is(readFileSync(secret, 'utf8'), 's3cret');
  };
  test(`${what} in the place of a buffer`, () => tries());
  testWithPart(
    test,
    NO_MEMORY,
    `consumeChangeReportFile refuses ${what} as a buffer file on another disk`,
    async () => {
      const home = mkdtempSync(join(MEMORY, 'nba-'));
      try {
        await tries(home);
      } finally {
        rmSync(home, { recursive: true, force: true });
      }
    },
  );
}

test('forged fields of a record do not reach the log', async () => {
  const folders = spoolWith((buffer) => writeFileSync(buffer, 'buffer'));
  const file = join(folders.spool, 'r.json');
  const honest = readFileSync(file, 'utf8');
  writeFileSync(file, honest.replaceAll('{', '{"forged":[[1]],'));
  assert.equal((await consumeChangeReportFile(folders, 'r'))?.delta, JSON.parse(honest).delta);
});

test('consumeChangeReportFile refuses a report file above the size limit', async () => {
  const folders = spoolWith(() => undefined);
  truncateSync(join(folders.spool, 'r.json'), 2 ** 40);
  assert.match(await refusal(folders), /1099511627776 bytes, at most/);
});

/** Takes away what the agent is told of, when it is told. */
const DESTROYS = `
import gc, os
helper = [each for each in gc.get_objects() if type(each).__name__ == 'HelperState'][0]
spool = os.path.join(helper.directory, 'spool')
original = os.rename
def rename(source, target):
    original(source, target)
    if os.path.dirname(target) == spool: os.unlink(target)
os.rename = rename
kept = b'k' * 200_000`;

testWithPart(
  test,
  MISSING_PYTHON,
  'variables of a change report that a cell destroyed are reported after the next cell',
  async () => {
    const kernel = new TestKernel();
    try {
      await kernel.runtime.start();
      const names = async (code: string): Promise<string[] | undefined> =>
        (await kernel.run(code)).delta?.units.flatMap((unit) => unit.names);
      assert.is(await names(DESTROYS), undefined);
      const next = await names('os.rename = original');
      assert.ok(next?.includes('kept'), `${next}`);
    } finally {
      await kernel.stop();
    }
  },
);

test('a record of very many small values is not parsed', async () => {
  const folders = spoolWith(() => undefined);
  writeFileSync(join(folders.spool, 'r.json'), `{"v":1,"x":[${'{},'.repeat(600_000)}0]}`);
  assert.match(await refusal(folders), /too many values/);
});

test('the event loop runs while a record names many blobs that the host has already', async () => {
  const folders = spoolWith(() => undefined);
  const blobs = Array.from({ length: 100 }, (_, at) => ({ hash: `${at}`, bytes: 0, mac: '' }));
  for (const { hash } of blobs) writeFileSync(join(folders.blobs, hash), '');
  let hasTurned = false;
  setImmediate(() => (hasTurned = true));
  await moveSpooledBlobs(folders, blobs);
  assert.ok(hasTurned);
});

test.after(() => rmSync(folder, { recursive: true, force: true }));
test.run();
