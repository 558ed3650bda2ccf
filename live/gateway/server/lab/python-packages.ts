import { glob } from 'node:fs/promises';
import { join } from 'node:path';

/**
 * The paths that match `pattern` among the Python packages of environments. `places` are their
 * `share/jupyter` directories.
 */
export async function findInPackages(places: Iterable<string>, pattern: string): Promise<string[]> {
  const found: string[] = [];
  for (const place of new Set(places)) {
    const cwd = join(place, '../..');
    for await (const path of glob(`lib/python3*/{site,dist}-packages/${pattern}`, { cwd }))
      found.push(join(cwd, path));
  }
  return found;
}
