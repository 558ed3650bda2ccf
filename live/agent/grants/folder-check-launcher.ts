import { CONTAINER_ENGINE_LIMITS } from '../container/limits.ts';
import { statPaths } from '../container/path-probe.ts';
import type { KernelLauncher } from '../kernel/launcher.ts';
import { userDirectoriesOf } from '../kernel/user-folders.ts';

/**
 * Has a child process look at a user's directory and the working directory before a plain process
 * is launched. A file server that does not answer then fails this launch, instead of blocking the
 * file threads that the agent needs for every kernel.
 */
export function withFolderCheck(
  place: KernelLauncher,
  workspace: string,
  ms = CONTAINER_ENGINE_LIMITS.mountCheckMs,
): KernelLauncher {
  return {
    ...place,
    launch: async (options) => {
      const [own] = userDirectoriesOf(workspace, options, options.rights?.account).reached;
      // Check the user's directory first: if its file server hangs, all of the user's kernels then
      // wait on the same blocked child process.
      for (const folder of new Set([own, options.cwd]))
        if (folder) await statPaths([`${folder}/.`], ms);
      return place.launch(options);
    },
  };
}
