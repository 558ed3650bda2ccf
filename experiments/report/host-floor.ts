import { hostBoundsOf } from '../../core/config/config.ts';
import type { ResultRow } from '../store/result.ts';

/**
 * Warn if a cluster's minimum number of hosts accounts for at least this share of a run's
 * host-hours.
 */
const DECISIVE_SHARE = 0.9;

/** A warning if elastic clusters hardly ever grew beyond their smallest size; otherwise ''. */
export function hostFloorWarning(rows: readonly ResultRow[]): string {
  const policies = new Set<string>();
  for (const { config, summary, policy } of rows) {
    const { min, max } = hostBoundsOf(config);
    const buffer = config.loadBufferHosts < 0 ? config.bufferHosts : config.loadBufferHosts;
    const spare = config.scaling === 'predictive' ? buffer : 0;
    const floor = Math.min(max, Math.max(min, config.replicas, spare));
    const floorHours = (floor * Number(summary['done_ms'])) / 3_600_000;
    if (!config.fixed && floorHours >= DECISIVE_SHARE * Number(summary['host_hours']))
      policies.add(`${policy.label} (${floor})`);
  }
  if (policies.size === 0) return '';
  return (
    `the minimum number of hosts, not the work, decides the GPU-hours of ${[...policies].join(', ')}. ` +
    'Lower minHosts, bufferHosts or replicas with --set, or size a fixed cluster with nbos plan --trace.'
  );
}
