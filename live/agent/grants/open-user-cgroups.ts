import type { Logger } from 'pino';
import { hostRamLimitMb } from '../gpu/read-host-ram-limit.ts';
import { openCgroupControllers } from '../kernel/users/cgroup-controllers.ts';
import { UserCgroups } from '../kernel/users/user-cgroups.ts';

/**
 * Gives each user a cgroup, if the service's unit sets NBOS_CGROUPS=delegated. Without that, the
 * agent's cgroup may hold other programs, such as a login session, which it must not rearrange.
 */
export function openUserCgroups(env: NodeJS.ProcessEnv, log: Logger): UserCgroups | undefined {
  if (env['NBOS_CGROUPS'] !== 'delegated') return undefined;
  try {
    return new UserCgroups(openCgroupControllers(), hostRamLimitMb, (user, err) =>
      log.warn({ user, err }, "a user's limit of memory or CPUs was not set"),
    );
  } catch (error) {
    log.error(`users get no equal shares or limits of CPU and memory: ${(error as Error).message}`);
    return undefined;
  }
}
