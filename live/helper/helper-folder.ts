import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { NbosError } from '../../core/errors.ts';

export const HELPER_LOADER_FILE = 'load.py';

/** Finds live/helper from the sources or from the build, which has no copy of it. */
export function helperFolder(): string {
  const here = dirname(fileURLToPath(import.meta.url));
  const candidates = [here, join(here, '../../../live/helper')];
  const folder = candidates.find((each) => existsSync(join(each, HELPER_LOADER_FILE)));
  if (folder === undefined)
    throw new NbosError(
      'file-not-found',
      `live/helper: the Python helper is not where it was installed (${candidates.join(', ')})`,
      'Install the package again.',
    );
  return folder;
}
