import { basename, dirname, join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import type { Dataset } from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { ContainerSpec } from './container-create-options.ts';
import { folderContains, type ResolvedPath, resolveSymlinks } from './resolved-path.ts';
import type { WorkspaceMountSettings } from './workspace-mount.ts';

const ROOT = '/datasets';

/** Mount point of a data set in a container. */
export function datasetMountPoint({ name }: Dataset): string {
  return join(ROOT, name);
}

/**
 * Builds the bind mounts for a kernel's data sets. Rejects `kernel-failed` if users could redirect
 * a data set's path with a symlink, if it overlaps a `hidden` folder, or if its file system does
 * not answer within `ms`. A missing data set is left to the container engine to refuse, since the
 * engine may see other files than the agent.
 */
export async function datasetMountsOf(
  datasets: readonly Dataset[],
  { workspace, hidden = [] }: Pick<WorkspaceMountSettings, 'workspace' | 'hidden'>,
  ms: number,
): Promise<ContainerSpec['mounts']> {
  if (datasets.length === 0) return [];
  // Fall back to the unresolved path if its file system does not answer. The store is one of the
  // hidden folders, and its outage must not keep kernels from starting.
  const real = async (path: string): Promise<string> =>
    (await resolveSymlinks(path, ms).catch(() => ({ path }))).path;
  const [sources, secret, shared] = await Promise.all([
    Promise.all(datasets.map(({ path }) => resolveSymlinks(path, ms))),
    Promise.all(hidden.map(real)),
    Promise.all(workspace === '' ? [] : [real(workspace)]),
  ]);
  const written = sources.filter((_, at) => datasets[at]!.writable).map(({ path }) => path);
  return datasets.map((dataset, at) => {
    const fault = faultOf(sources[at]!, [...shared, ...written], secret);
    if (fault !== undefined)
      throw new NbosError(
        'kernel-failed',
        `the data set ${dataset.name} (${dataset.path}) ${fault}`,
        'Give it another path under "datasets", below directories that only root can change.',
      );
    const Source = sources[at]!.path;
    return {
      Type: 'bind',
      Source,
      Target: datasetMountPoint(dataset),
      ReadOnly: !dataset.writable,
    };
  });
}

/** Rewords the engine's error about a missing data set. Returns other errors unchanged. */
export function rewordDatasetError(error: unknown, mounts: ContainerSpec['mounts']): unknown {
  const path = /source path does not exist: (.+)$/.exec(String(error))?.[1];
  const mount = mounts.find(({ Source, Target }) => Source === path && dirname(Target) === ROOT);
  if (mount === undefined) return error;
  return new NbosError(
    'engine-failed',
    `the data set ${basename(mount.Target)} (${path}) does not exist on this host`,
    'Mount it, or correct its path under "datasets" in the site file.',
  );
}

/** Why a path must not be mounted, if so. `written`: the directories in which kernels write. */
function faultOf(
  { path, replaceable }: ResolvedPath,
  written: readonly string[],
  secret: readonly string[],
): string | undefined {
  const exposed = secret.find((each) => folderContains(each, path) || folderContains(path, each));
  if (exposed !== undefined) return `overlaps ${exposed}, where this host keeps secrets`;
  // Also refuse a replaceable path component that is no link yet but lies where kernels write: a
  // user could swap it for a symlink before the engine resolves the path again.
  const open = replaceable.find(
    (entry) =>
      entry.isLink || written.some((folder) => folderContains(folder, dirname(entry.path))),
  );
  return open && `is reached through ${open.path}, which users can replace by a link of their own`;
}
