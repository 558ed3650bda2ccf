import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { StateUnit } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { IMPORTS_UNIT_ID, importsMb } from '../supervisor/lazy-loading-on-standbys.ts';
import type { PreloadRequest } from './import-preloader.ts';

type Table = ReadonlyMap<string, StateUnit>;

/**
 * The ids of the saved settings on which imports depend. The helper's `preloading.py` applies them.
 */
const SURROUNDINGS = [
  'start-path',
  'path',
  'cwd-identity',
  'cwd',
  'environment',
  'hidden-gpus',
  'gpu-imports',
  'import-folders',
].map((name) => `ambient:${name}`);
/** Smaller imports, such as NumPy alone, are too fast to be worth a preloaded process. */
const MIN_IMPORTS_MB = 50;
/**
 * Added to the size estimate, because native libraries take more memory than their number of
 * modules suggests.
 */
const BESIDE_IMPORTS_MB = 256;

/**
 * The imports to preload for a kernel, or undefined if they are too small to be worth it. A process
 * with too many imports cannot be used, while a process with too few only has to import the rest.
 * So this function chooses the smallest set of imports among the current state and the likely
 * targets of an undo. With `isForFork`, it uses the current state.
 */
export function importsToPreload(
  { units, history }: KernelLogStateMachine,
  blobs: string,
  isForFork: boolean,
): Omit<PreloadRequest, 'meta' | 'make'> | undefined {
  const mbOf = (table: Table): number => importsMb(table.get(IMPORTS_UNIT_ID));
  if (mbOf(units) < MIN_IMPORTS_MB) return undefined;
  const targets = isForFork ? [] : [history.states.at(-1), history.named.at(-1)];
  const [chosen = units] = [
    units,
    ...targets.flatMap((state) => (state ? [history.tableOf(state)] : [])),
  ]
    .filter((table) => mbOf(table) >= MIN_IMPORTS_MB)
    .sort((a, b) => mbOf(a) - mbOf(b));
  const wanted = [...SURROUNDINGS, IMPORTS_UNIT_ID].flatMap((id) => chosen.get(id) ?? []);
  const later = SURROUNDINGS.flatMap((id) => units.get(id) ?? []);
  // Send the content inline: the preloaded process may have been started for another kernel of the
  // fork family, and then cannot read this kernel's blob files.
  const inline = async (unit: StateUnit): Promise<StateUnit> => {
    const { skeleton } = unit;
    const text = skeleton.inline ?? (await readFile(join(blobs, skeleton.hash), 'base64'));
    return { ...unit, skeleton: { ...skeleton, inline: text } };
  };
  return {
    signature: [...wanted, ...later].map(({ skeleton }) => skeleton.hash).join(),
    mb: mbOf(chosen) + BESIDE_IMPORTS_MB,
    request: async () => ({ units: await Promise.all(wanted.map(inline)), later }),
  };
}
