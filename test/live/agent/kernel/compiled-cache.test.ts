import { chmodSync, mkdirSync, readdirSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  helperCacheFolder,
  loadHelperProgram,
} from '../../../../live/agent/kernel/helper-injection.ts';
import { scratchFolder } from '../../../traces/scratch.ts';

const SCRATCH = scratchFolder();

test('old files of other versions are removed from the cache', async () => {
  const base = join(SCRATCH, 'own');
  const cache = await helperCacheFolder(base);
  const current = `${(await loadHelperProgram()).digest}-1.bin`;
  for (const name of [current, 'old.bin', 'recent.bin']) writeFileSync(join(cache, name), '');
  for (const name of [current, 'old.bin']) utimesSync(join(cache, name), 1, 1);
  assert.is(await helperCacheFolder(base), cache);
  assert.equal(readdirSync(cache).sort(), [current, 'recent.bin']);
});

test('a folder that others could replace or write to is not used', async () => {
  const [open, link, inner] = ['open', 'link', 'inner'].map((name) => join(SCRATCH, name));
  mkdirSync(open!);
  chmodSync(open!, 0o777);
  chmodSync(await helperCacheFolder(inner), 0o770);
  symlinkSync(SCRATCH, link!);
  for (const base of [open, link, inner]) assert.is(await helperCacheFolder(base), '', base);
});

test.run();
