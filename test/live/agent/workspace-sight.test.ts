import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { isMarkerVisible } from '../../../live/agent/shared-workspace-probe.ts';

const folder = mkdtempSync(join(tmpdir(), 'nbw-'));
const MARK = '.nbos-doctor-0123456789ab';
test.after(() => rmSync(folder, { recursive: true, force: true }));

test('isMarkerVisible finds a marker file that appears after a short delay', async () => {
  const polling = isMarkerVisible(folder, MARK);
  setTimeout(() => writeFileSync(join(folder, MARK), ''), 150);
  assert.equal(await polling, { sees: 'yes' });
});

test('isMarkerVisible answers no for a missing marker, and unknown for a missing folder', async () => {
  assert.equal(await isMarkerVisible(folder, '.nbos-doctor-ffffffffffff'), { sees: 'no' });
  assert.equal(await isMarkerVisible(join(folder, 'none'), MARK), { sees: 'unknown' });
  assert.equal(await isMarkerVisible(undefined, MARK), { sees: 'unknown' });
});

test('isMarkerVisible rejects file names that are not marker names', async () => {
  for (const name of ['notes.txt', `../${MARK}`, `${MARK}/..`, '']) {
    const code = await isMarkerVisible(folder, name).catch((error: { code: string }) => error.code);
    assert.is(code, 'request-invalid');
  }
});

test.run();
