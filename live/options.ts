import { NbosError } from '../core/errors.ts';
import { ENGINE_LIMIT_OPTIONS } from './agent/container/limits.ts';
import { KERNEL_LIMIT_OPTIONS } from './agent/kernel/limits.ts';
import { AGENT_LIMIT_OPTIONS } from './agent/limits.ts';
import { REPLICA_LIMIT_OPTIONS } from './agent/replica/options.ts';
import { HTTP_LIMIT_OPTIONS } from './gateway/http/limits.ts';
import { GATEWAY_LIMIT_OPTIONS } from './gateway/limits.ts';
import { WORKLOAD_LIMIT_OPTIONS } from './gateway/workloads/limits.ts';
import { INBOX_LIMIT_OPTIONS } from './protocol/jupyter/inbox-limits.ts';

/** The options that only the gateway reads. */
const OF_GATEWAY = { ...GATEWAY_LIMIT_OPTIONS, ...HTTP_LIMIT_OPTIONS, ...WORKLOAD_LIMIT_OPTIONS };

/** All configurable limits of the gateway, hosts and kernels, by their unique option names. */
export const LIVE_OPTIONS = {
  ...OF_GATEWAY,
  ...AGENT_LIMIT_OPTIONS,
  ...ENGINE_LIMIT_OPTIONS,
  ...REPLICA_LIMIT_OPTIONS,
  ...KERNEL_LIMIT_OPTIONS,
  ...INBOX_LIMIT_OPTIONS,
};

/** Values that override the defaults of a live system's limits, by option name. */
export type LimitOverrides = Readonly<Record<string, number>>;

/** Those of a site's limits that its hosts read. */
export function limitsOfHosts(limits: LimitOverrides): LimitOverrides {
  return Object.fromEntries(Object.entries(limits).filter(([name]) => !(name in OF_GATEWAY)));
}

/** Whether a host reads this option whenever it opens a replica, and not only when it starts. */
export function isPerReplicaOption(name: string): boolean {
  return name in REPLICA_LIMIT_OPTIONS;
}

/** Each row requires limit ≥ factor × other limit, and says what would go wrong otherwise. */
const MINIMUMS = [
  ['patienceLeastMs', 2, 'tickMs', 'a host that is cut off would pause its cells too late'],
  ['mostTokenDays', 1, 'tokenDays', 'the usual token would be refused'],
] as const;

/**
 * Checks that related limits are consistent, using
 * defaults for those not given. Returns `given` unchanged.
 * @throws NbosError config-bad-value
 */
export function checkLimitConsistency(given: LimitOverrides): LimitOverrides {
  const limitOf = (name: string): number => given[name] ?? LIVE_OPTIONS[name]!.default;
  for (const [name, times, other, harm] of MINIMUMS) {
    const min = times * limitOf(other);
    if (limitOf(name) < min)
      throw new NbosError(
        'config-bad-value',
        `${name}=${limitOf(name)} does not fit ${other}=${limitOf(other)}: ${harm}`,
        `Set ${name} to at least ${min}, or lower ${other}.`,
      );
  }
  return given;
}

/**
 * If `hibernateAfterMin` is given, resets the site's `keepAwakeDays`, which would override it.
 * @throws NbosError config-bad-value
 */
export function withSingleHibernateTimer(given: LimitOverrides): LimitOverrides {
  if (!('hibernateAfterMin' in given)) return given;
  if (!given['keepAwakeDays']) return { ...given, keepAwakeDays: 0 };
  throw new NbosError(
    'config-bad-value',
    'keepAwakeDays replaces hibernateAfterMin, but both are set',
    'Remove one of them from the flags or the site file.',
  );
}
