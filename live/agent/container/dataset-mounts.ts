import { realpath } from 'node:fs/promises';
import { join, sep } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import type { Dataset } from '../../grants/grant.ts';
import type { ContainerRequest } from './container-request.ts';

/** Where a container has a data set. */
export function placeOfDataset({ name }: Dataset): string {
  return join('/datasets', name);
}

/**
 * Rejects `kernel-failed` for a data set that overlaps a `hidden` folder. One that is missing is
 * left to the engine to refuse, which may see other files than its agent.
 */
export async function datasetMountsOf(
  datasets: readonly Dataset[],
  hidden: readonly string[],
): Promise<ContainerRequest['mounts']> {
  if (datasets.length === 0) return [];
  const real = async (path: string) => join(await realpath(path).catch(() => path), sep);
  const secret = await Promise.all(hidden.map(real));
  for (const { name, path } of datasets) {
    const own = await real(path);
    const exposed = secret.find((each) => each.startsWith(own) || own.startsWith(each));
    if (exposed !== undefined)
      throw new NbosError(
        'kernel-failed',
        `the data set ${name} (${path}) overlaps ${exposed}, where this host keeps secrets`,
        'Give it another path under "datasets".',
      );
  }
  return datasets.map((each) => ({
    Type: 'bind',
    Source: each.path,
    Target: placeOfDataset(each),
    ReadOnly: !each.writable,
  }));
}
