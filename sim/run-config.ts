import { checkConfig } from '../core/config/check.ts';
import { hostCountBoundsOf, resolveConfig } from '../core/config/config.ts';
import {
  type Config,
  OPTIONS,
  type OptionName,
  type PartialConfig,
} from '../core/config/options.ts';
import { NbosError } from '../core/errors.ts';
import { PLACEMENTS } from '../core/placements/index.ts';
import type { Policy } from '../core/policies/policy.ts';
import { didYouMeanHint } from '../util/text/suggest.ts';
import { partitionSizesOf } from './partition-sizes.ts';
import { preferGivenModelSizes } from './scenarios.ts';

/**
 * Builds and validates a run's configuration. The policy's defaults override the global defaults,
 * and the `given` layers override both. If the cluster or a partition has fewer hosts than the
 * policy's replicas, the default is one replica, as in a live system.
 */
export function buildRunConfig(policy: Policy, ...given: readonly PartialConfig[]): Config {
  const layers = given.map(preferGivenModelSizes);
  const usual = resolveConfig(policy.defaults, ...layers);
  const fewest = Math.min(usual.hosts, ...partitionSizesOf(usual).values());
  const isCramped = policy.container === 'session' && usual.replicas > fewest;
  const config = isCramped ? resolveConfig(policy.defaults, { replicas: 1 }, ...layers) : usual;
  checkConfig(config);
  if (!Object.hasOwn(PLACEMENTS, config.placement))
    throw new NbosError(
      'policy-unknown',
      `no placement is named "${config.placement}"`,
      didYouMeanHint(config.placement, Object.keys(PLACEMENTS)),
    );
  if (config.queueOrder === 'policy' && policy.order === undefined)
    throw new NbosError(
      'config-bad-value',
      `queueOrder=policy: the policy ${policy.name} has no function \`order\``,
      'Choose fifo or sjf, or a policy that has one.',
    );
  // A policy that declares no options accepts any `policyOptions`, so that one configuration can
  // compare it with a policy that does declare them.
  const own = Object.keys(policy.options ?? config.policyOptions);
  const unknown = Object.keys(config.policyOptions).find((name) => !own.includes(name));
  if (unknown !== undefined)
    throw new NbosError(
      'config-unknown-key',
      `policyOptions: the policy ${policy.name} has no option "${unknown}"`,
      didYouMeanHint(unknown, own),
    );
  if (config.replicas > 1 && !policy.replicated)
    throw new NbosError(
      'config-bad-value',
      `replicas=${config.replicas}: the policy ${policy.name} does not replicate kernels`,
      'Leave replicas at 1, or choose a policy whose `replicated` is true.',
    );
  return config;
}

/**
 * As `buildRunConfig`, for a simulation that a user asks for. It refuses a fixed cluster that would
 * silently have fewer hosts than `options` name. The default of `hosts` is never refused.
 * @throws NbosError config-bad-value
 */
export function buildRequestedRunConfig(policy: Policy, options: PartialConfig): Config {
  const config = buildRunConfig(policy, options);
  const { max } = hostCountBoundsOf(config);
  if (config.fixed && options.hosts !== undefined && options.hosts > max)
    throw new NbosError(
      'config-bad-value',
      `a fixed cluster cannot have ${options.hosts} hosts, because the maxHosts of its hostTypes add up to ${max}`,
      `Ask for at most ${max}, or raise maxHosts in the configuration file and simulate again.`,
    );
  return config;
}

/** Merges layers of options into one, from which `buildRunConfig` makes the same configuration. */
export function mergeOptions(...layers: readonly PartialConfig[]): PartialConfig {
  const entries = layers.flatMap((layer) => Object.entries(preferGivenModelSizes(layer)));
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

/**
 * Infers the options that were chosen for a run from its configuration: those that differ from its
 * policy's defaults. They describe the cluster, and so also apply under another policy.
 */
export function nonDefaultOptions(config: Config, policy: Policy | undefined): PartialConfig {
  const usual = resolveConfig(policy?.defaults ?? {});
  const names = (Object.keys(OPTIONS) as OptionName[]).filter(
    (name) => JSON.stringify(usual[name]) !== JSON.stringify(config[name]),
  );
  const chosen = Object.fromEntries(names.map((name) => [name, config[name]]));
  // Alone, `modelSizesMb` would override the sizes in the trace.
  return 'modelSizesMb' in chosen ? { ...chosen, modelSizesFrom: config.modelSizesFrom } : chosen;
}

/**
 * Applies `changes` to the options of a recorded run, for another simulation under `policy`. Leaves
 * out the recorded options that this policy or the changes rule out.
 */
export function applyOptionChanges(
  policy: Policy,
  recorded: PartialConfig,
  changes: PartialConfig,
): PartialConfig {
  const { replicas = 1, hosts = Number.POSITIVE_INFINITY } = { ...recorded, ...changes };
  const isOwn = (name: string): boolean => Object.hasOwn(policy.options ?? {}, name);
  const ruledOut: Partial<Record<string, boolean>> = {
    replicas: replicas > 1 && (!policy.replicated || replicas > hosts),
    queueOrder: recorded.queueOrder === 'policy' && policy.order === undefined,
    policyOptions: policy.options && !Object.keys(recorded.policyOptions ?? {}).every(isOwn),
  };
  const kept = Object.entries(recorded).filter(([name]) => !ruledOut[name]);
  return overrideOptions(Object.fromEntries(kept), changes);
}

/** Merges `changes` into recorded options. A new size of hosts replaces the recorded host types. */
export function overrideOptions(recorded: PartialConfig, changes: PartialConfig): PartialConfig {
  const { hostTypes, ...rest } = recorded;
  return mergeOptions(changes.gpusPerHost === undefined ? recorded : rest, changes);
}
