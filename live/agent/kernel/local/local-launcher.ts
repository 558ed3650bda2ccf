import { NbosError } from '../../../../core/errors.ts';
import { canRestoreCpuPriority } from '../cpu-priority.ts';
import { buildKernelLaunch, type HostLaunchSettings } from '../environment/build-kernel-launch.ts';
import type { KernelLauncher } from '../launcher.ts';
import { killOrphanedKernels } from './orphaned-kernels.ts';
import { LocalKernelProcess } from './os-process.ts';

/** Kernels as plain processes of this machine. */
export function createLocalLauncher(host: HostLaunchSettings): KernelLauncher {
  return {
    launch: (options) => buildKernelLaunch(host, options),
    start: async (options) => {
      const account = options.rights?.account;
      if (account === undefined) return LocalKernelProcess.start(options);
      throw new NbosError('kernel-failed', `only a root agent can run kernels as ${account.name}`);
    },
    canPrioritize: canRestoreCpuPriority,
    pausesPooled: false,
    advice:
      'Run its command by hand to see why it hangs, or choose another interpreter with --python.',
    endLeftovers: killOrphanedKernels,
  };
}
