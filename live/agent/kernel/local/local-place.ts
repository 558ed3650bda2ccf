import { NbosError } from '../../../../core/errors.ts';
import { canPrioritize } from '../cpu-share.ts';
import { type LaunchHost, launchOf } from '../environment/launch.ts';
import type { KernelPlace } from '../place.ts';
import { endLeftovers } from './leftovers.ts';
import { KernelProcess } from './os-process.ts';

/** Kernels as plain processes of this machine. */
export function localPlace(host: LaunchHost): KernelPlace {
  return {
    launch: (options) => launchOf(host, options),
    start: async (options) => {
      const account = options.rights?.account;
      if (account === undefined) return KernelProcess.start(options);
      throw new NbosError('kernel-failed', `only a root agent can run kernels as ${account.name}`);
    },
    canPrioritize,
    pausesPooled: false,
    advice:
      'Run its command by hand to see why it hangs, or choose another interpreter with --python.',
    endLeftovers,
  };
}
