import { hostCountBoundsOf } from '../../core/config/config.ts';
import type { Config } from '../../core/config/options.ts';
import type { ResultRow } from '../store/result-row.ts';

/**
 * Warn if a cluster's minimum number of hosts accounts for at least this share of a run's
 * host-hours.
 */
const DECISIVE_SHARE = 0.9;

/** A warning if elastic clusters hardly ever grew beyond their smallest size; otherwise ''. */
export function minimumHostsWarning(rows: readonly ResultRow[]): string {
  const policies = [...new Set(rows.map(({ policy }) => policy.label))].flatMap((label) => {
    const runs = rows.filter(({ policy }) => policy.label === label);
    const decided = runs.filter(isDecidedByFloor);
    if (decided.length === 0) return [];
    const some =
      decided.length < runs.length ? `, in ${decided.length} of ${runs.length} seeds` : '';
    return `${label} (${floorOf(decided[0]!.config)}${some})`;
  });
  if (policies.length === 0) return '';
  return (
    `the minimum number of hosts, not the work, decides the GPU-hours of ${policies.join(', ')}. ` +
    'Lower minHosts, bufferHosts or replicas with --set, or size a fixed cluster with nbos plan --trace.'
  );
}

function floorOf(config: Config): number {
  const { min, max } = hostCountBoundsOf(config);
  const buffer = config.loadBufferHosts < 0 ? config.bufferHosts : config.loadBufferHosts;
  const spare = config.scaling === 'predictive' ? buffer : 0;
  return Math.min(max, Math.max(min, config.replicas, spare));
}

function isDecidedByFloor({ config, summary }: ResultRow): boolean {
  const floorHours = (floorOf(config) * Number(summary['done_ms'])) / 3_600_000;
  return !config.fixed && floorHours >= DECISIVE_SHARE * Number(summary['host_hours']);
}
