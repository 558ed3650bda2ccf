#!/usr/bin/env node
// The entry point of `nbos`. It loads the bundle of program.ts, which starts much faster than the
// separate modules. Without a current bundle, as after a plain `tsc -b`, it loads those modules.
// Ubuntu's Node 12 must be able to parse this file: use no `?.`, `??` or top-level `await`.
import { statSync } from 'node:fs';
import { isNodeTooOld, MIN_NODE_VERSION } from '../core/node-version.ts';

const BUNDLE = '../bundle/program.js';
const BUNDLED_FOLDERS = ['core', 'util', 'traces', 'sim', 'live', 'experiments', 'cli'];

/**
 * A file's modification time in ms, or 0 if the file is missing, as the .tsbuildinfo files are in
 * an installed package.
 */
function modifiedAt(path: string): number {
  const found = statSync(new URL(path, import.meta.url), { throwIfNoEntry: false });
  return found === undefined ? 0 : found.mtimeMs;
}

if (isNodeTooOld(process.versions.node)) {
  process.stderr.write(
    `nbos: ${process.execPath} is Node ${process.versions.node}; NotebookOS needs ${MIN_NODE_VERSION} or later.\n` +
      'Install the latest Node 26 for all users, from https://nodejs.org/en/download or ' +
      'https://github.com/nodesource/distributions, and then install NotebookOS again.\n',
  );
  process.exit(1);
}

const compiledAt = BUNDLED_FOLDERS.map((folder) => modifiedAt(`../${folder}/tsconfig.tsbuildinfo`));
// Use the bundle unless it is missing or older than the last compilation. Some container images set
// all file times to 0; there the unbundled modules are loaded, which work too.
const isBundled = modifiedAt(BUNDLE) >= Math.max(1, ...compiledAt);
// A command that never finishes must not exit with 0. Node uses 13 for an unsettled `await`.
const unfinished = (): never => process.exit(13);
process.on('beforeExit', unfinished);
const command = isBundled ? import(BUNDLE) : import('./program.ts');
void command.finally(() => process.off('beforeExit', unfinished));
