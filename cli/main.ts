#!/usr/bin/env node
// The entry point of `nbos`. It loads the bundle of program.ts, which starts much faster than the
// separate modules. Without a current bundle, as after a plain `tsc -b`, it loads those modules.
import { statSync } from 'node:fs';

const BUNDLE = '../bundle/program.js';
const BUNDLED_FOLDERS = ['core', 'traces', 'sim', 'live', 'experiments', 'cli'];

/** 0 for a missing file. An installed package has none of the compiler's state files. */
function modifiedAt(path: string): number {
  return statSync(new URL(path, import.meta.url), { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

const compiledAt = BUNDLED_FOLDERS.map((folder) => modifiedAt(`../${folder}/tsconfig.tsbuildinfo`));
// Some images set the time of all files to 0. They get the separate modules, which work too.
if (modifiedAt(BUNDLE) >= Math.max(1, ...compiledAt)) await import(BUNDLE);
else await import('./program.ts');
