import { ENGINE_LIMITS } from '../container/limits.ts';
import { entriesAt } from '../container/path-probe.ts';
import type { KernelPlace } from '../kernel/place.ts';
import { placeOf } from '../kernel/user-place.ts';

/**
 * Has a child process look at a user's directory and the working directory before a plain process
 * is launched. A file server that does not answer then fails this launch, instead of blocking the
 * file threads that the agent needs for every kernel.
 */
export function checkedPlace(
  place: KernelPlace,
  workspace: string,
  ms = ENGINE_LIMITS.mountCheckMs,
): KernelPlace {
  return {
    ...place,
    launch: async (options) => {
      const [own] = placeOf(workspace, options, options.rights?.account).reached;
      // Check the user's directory first: if its file server hangs, all of the user's kernels then
      // wait on the same blocked child process.
      for (const folder of new Set([own, options.cwd]))
        if (folder) await entriesAt([`${folder}/.`], ms);
      return place.launch(options);
    },
  };
}
