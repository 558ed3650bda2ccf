#!/usr/bin/env node
// The entry point of `nbos`. It loads the bundle of program.ts, which starts much faster than the
// separate modules. Without a current bundle, as after a plain `tsc -b`, it loads those modules.
import { statSync } from 'node:fs';

const BUNDLE = '../bundle/program.js';
const BUNDLED_FOLDERS = ['core', 'traces', 'sim', 'live', 'experiments', 'cli'];

/**
 * A file's modification time in ms, or 0 if the file is missing, as the .tsbuildinfo files are in
 * an installed package.
 */
function modifiedAt(path: string): number {
  return statSync(new URL(path, import.meta.url), { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

const compiledAt = BUNDLED_FOLDERS.map((folder) => modifiedAt(`../${folder}/tsconfig.tsbuildinfo`));
// Use the bundle unless it is missing or older than the last compilation. Some container images set
// all file times to 0; there the unbundled modules are loaded, which work too.
if (modifiedAt(BUNDLE) >= Math.max(1, ...compiledAt)) await import(BUNDLE);
else await import('./program.ts');
