import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { inFolder } from '../cli/nbos.ts';
import { assertOnlyGrows } from './snapshot.ts';
import { SURFACES, THIS_BUILD } from './surface.ts';

for (const [name, entriesOf] of Object.entries(SURFACES))
  test(`the public surface matches the snapshot "${name}"`, () =>
    inFolder(async (scratch) => assertOnlyGrows(name, await entriesOf(THIS_BUILD, scratch))));

test('assertOnlyGrows fails on removed or unrecorded entries, and recording only adds', () =>
  inFolder((folder) => {
    const check = (entries: string[], record: boolean) => () =>
      assertOnlyGrows('names', entries, { folder, record });
    check(['b', 'a'], true)();
    check(['a', 'b'], false)();
    assert.throws(check(['a'], false), /are gone:\n {2}b\n/);
    assert.throws(check(['a', 'b', 'c'], false), /new entries:\n {2}c\n.*NBOS_RECORD=1/);
    assert.throws(check(['c'], true), /are gone:\n {2}a\n {2}b\n/);
    assert.is(readFileSync(join(folder, 'names.txt'), 'utf8'), 'a\nb\nc\n');
  }));

test.run();
