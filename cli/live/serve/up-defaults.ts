import { toLiveSchedulerConfig as gatewayConfig } from '../../../live/gateway/index.ts';
import {
  buildClusterFile,
  loadLiveConfig,
  SIMULATED_GPU_HOST_SETTINGS,
} from '../../../live/site/resolve-cluster-settings.ts';
import { buildRunConfig, resolvePolicy } from '../../../sim/policy-file.ts';

/** The scheduler's options and the stored limits under `nbos up` without flags, in a new data directory. */
export async function upCommandDefaults(): Promise<Readonly<Record<string, unknown>>> {
  const cluster = await buildClusterFile(SIMULATED_GPU_HOST_SETTINGS, '/nonexistent');
  const { config } = await loadLiveConfig(cluster, async (name, layers) => {
    const { policy } = await resolvePolicy(name);
    return { policy, config: buildRunConfig(policy, ...layers) };
  });
  return { ...gatewayConfig(config, config.hosts), ...cluster.limits };
}
