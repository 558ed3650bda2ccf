import { liveConfig as gatewayConfig } from '../../../live/gateway/index.ts';
import { configFor, resolvePolicy } from '../../../sim/policy-file.ts';
import { describedCluster, LAPTOP, liveConfig } from './system-options.ts';

/** The scheduler's options and the stored limits under `nbos up` without flags, in a new data directory. */
export async function defaultsOfUp(): Promise<Readonly<Record<string, unknown>>> {
  const cluster = await describedCluster(LAPTOP, '/nonexistent');
  const { config } = await liveConfig(cluster, async (name, layers) => {
    const { policy } = await resolvePolicy(name);
    return { policy, config: configFor(policy, ...layers) };
  });
  return { ...gatewayConfig(config, config.hosts), ...cluster.limits };
}
