import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { helperFolder } from '../../../helper/helper-folder.ts';

const MAX_BUILD_MS = 60_000;
const COMMAND_NOT_FOUND = 127;

export type LibcudaStandIn = { bytes: Uint8Array } | { failure: string };

let built: Promise<LibcudaStandIn> | undefined;

/**
 * Returns the libcuda.so.1 stand-in: the image's prebuilt copy, or else a copy that is compiled
 * once with `cc`. Never rejects.
 */
export function loadLibcudaStandIn(): Promise<LibcudaStandIn> {
  built ??= build().catch(({ code, stderr, message }) => ({
    failure:
      code === COMMAND_NOT_FOUND
        ? 'this host has no C compiler (cc)'
        : `its library was not compiled: ${String(stderr || message).split('\n')[0]}`,
  }));
  return built;
}

async function build(): Promise<LibcudaStandIn> {
  const ready = join(helperFolder(), 'stand-in/built.so');
  if (existsSync(ready)) return { bytes: await readFile(ready) };
  const folder = await mkdtemp(join(tmpdir(), 'nbos-room-'));
  try {
    const library = join(folder, 'room.so');
    const words = [join(helperFolder(), 'stand-in/build'), library];
    await promisify(execFile)('/bin/sh', words, { cwd: folder, timeout: MAX_BUILD_MS });
    return { bytes: await readFile(library) };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
