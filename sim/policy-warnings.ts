import { resolveConfig } from '../core/config/config.ts';
import type { Config, PartialConfig } from '../core/config/options.ts';
import { POLICIES } from '../core/policies/index.ts';
import type { Policy } from '../core/policies/policy.ts';
import type { Trace } from '../traces/native/trace.ts';
import { allowsSharing, hasUnmeasuredBatchJobs } from './chance/gpu-usage-model.ts';

const NO_TURNS =
  'strictOrder switches turns off: no cell is suspended for another, and an allocation fails instead of waiting for memory that running cells hold.';

/** Warns of each part of a policy that has no effect under the options `given`. */
export function policyWarnings(policy: Policy, given: PartialConfig, trace?: Trace): string[] {
  const config = resolveConfig(policy.defaults, given);
  const sharesGpus = allowsSharing(policy, config);
  const isManaged = sharesGpus && config.gpuSharing === 'managed';
  const hasJobs = trace !== undefined && hasUnmeasuredBatchJobs(trace, config);
  const withoutSharing = isManaged
    ? hasJobs && ', because batch jobs get whole GPUs unless the trace gives their GPU memory'
    : '. Extend POLICIES.shared, and keep its gpuSharing, gpuMemory and deviceIds';
  const reasons = {
    order:
      ![policy.defaults.queueOrder, config.queueOrder].includes('policy') &&
      ". Add queueOrder: 'policy' to its defaults",
    gpu: withoutSharing,
    giveWay: withoutSharing,
    executor:
      sharesGpus && !hasJobs
        ? ' for a cell that shares a GPU. Choose its host and GPU with gpu()'
        : config.replicas === 1 && ', because a kernel has only one replica',
    target: config.hosts === 1 && ', because there is only one host',
    hosts: config.scaling !== 'predictive' && ". It needs scaling: 'predictive'",
  };
  const isOwn = (name: keyof Policy): boolean =>
    policy[name] !== undefined &&
    Object.values(POLICIES).every((each) => each[name] !== policy[name]);
  const unused = Object.entries(reasons)
    .filter(([name, reason]) => reason && isOwn(name as keyof Policy))
    .map(([name, reason]) => `${name}() of policy ${policy.name} is never called${reason}.`);
  return policy.takesTurns && config.strictOrder ? [...unused, NO_TURNS] : unused;
}

/** Warns that plain sharing is favoured on a log of jobs whose GPU memory is only assumed. */
export function unfairComparisonWarnings(config: Config, trace: Trace): string[] {
  const isFavoured =
    config.gpuSharing === 'plain' &&
    hasUnmeasuredBatchJobs(trace, { ...config, gpuSharing: 'managed' });
  if (!isFavoured) return [];
  return [
    'the log has no GPU memory, so plain sharing packs jobs of an assumed size onto GPUs, while other policies give them whole GPUs. To compare like with like, add --columns gpu_memory=COLUMN.',
  ];
}
