import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { removeTree } from '../../../live/agent/kernel/remove-folder-tree.ts';
import { supportsFolderHandles } from '../../../util/files/open-folder.ts';
import { testWithPart } from '../../support/skip.ts';

const folder = mkdtempSync(join(tmpdir(), 'nba-'));
const FILES = 1000;

function precious(): string {
  const path = join(folder, 'precious');
  mkdirSync(path, { recursive: true });
  for (let at = 0; at < FILES; at++) writeFileSync(join(path, `f${at}`), '');
  return path;
}

test('removeTree deletes a deep tree without following symlinks', async () => {
  const outside = precious();
  const tree = join(folder, 'tree');
  let deepest = tree;
  // Deeper than a path may be long, and deeper than files may be open.
  for (let depth = 0; depth < 60; depth++) deepest = join(deepest, 'd'.repeat(30));
  mkdirSync(deepest, { recursive: true });
  symlinkSync(outside, join(deepest, 'link'));
  symlinkSync(outside, join(tree, 'link'));
  writeFileSync(join(tree, 'nbos-1'), '');
  await removeTree(tree);
  assert.not(existsSync(tree));
  assert.is(readdirSync(outside).length, FILES);
  await removeTree(tree);
});

const missing = supportsFolderHandles ? '' : 'folders cannot be held open here';
testWithPart(
  test,
  missing,
  'removeTree does not follow a symlink that replaces a folder during the removal',
  async () => {
    const outside = precious();
    const tree = join(folder, 'exchanged');
    const inner = join(tree, 'inner');
    mkdirSync(inner, { recursive: true });
    for (let at = 0; at < FILES; at++) writeFileSync(join(inner, `f${at}`), '');
    const removal = removeTree(tree);
    while (readdirSync(inner).length === FILES) await new Promise(setImmediate);
    renameSync(inner, join(tree, 'away'));
    symlinkSync(outside, inner);
    await removal;
    assert.is(readdirSync(outside).length, FILES);
    assert.not(existsSync(tree));
  },
);

test.after(() => rmSync(folder, { recursive: true, force: true }));
test.run();
