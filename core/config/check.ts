import { NbosError } from '../errors.ts';
import type { Config } from './options.ts';

/**
 * Throws if configuration options are valid one by one but contradict each other. `config` must
 * already have its defaults filled in.
 */
export function checkConfig(config: Config): void {
  if (config.strictOrder && config.queueOrder === 'fair')
    throw new NbosError(
      'config-bad-value',
      'strictOrder: a suspended cell at the head of a fair queue would hold up all hosts',
      'Leave out strictOrder, or choose another queueOrder.',
    );
  for (const [user, weight] of Object.entries(config.userWeights))
    if (!(weight > 0))
      throw new NbosError(
        'config-bad-value',
        `userWeights.${user}: expected more than 0, found ${weight}`,
      );
  const pairs = [
    ['gatewayMinMs', 'gatewayMaxMs'],
    ['prewarmedMinMs', 'prewarmedMaxMs'],
  ] as const;
  for (const [min, max] of pairs)
    if (config[min] > config[max])
      throw new NbosError(
        'config-bad-value',
        `${min} (${config[min]}) is above ${max} (${config[max]})`,
      );
  const widest = Math.max(config.gpusPerHost, ...config.hostTypes.map((type) => type.gpus));
  if (config.deviceIds && widest > MAX_DEVICES)
    throw new NbosError(
      'config-bad-value',
      `a host of ${widest} GPUs is beyond the ${MAX_DEVICES} whose devices can be allocated one by one`,
      'Set deviceIds=false to count GPUs as one sum per host.',
    );
}

const MAX_DEVICES = 31;
