import { type Host, installedGpuMillis } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';
import type { CsvField } from './cells-csv-row.ts';

const GPU_MS_PER_HOUR = 1000 * 3_600_000;

/** A host's row of hosts.csv. A host that is still up counts until `endMs`. */
export function hostRow(state: SchedulerState, host: Host, endMs: number): CsvField[] {
  const gone = host.endAt !== -1;
  const endAt = gone ? host.endAt : endMs;
  const upMs = host.upAt === -1 ? 0 : endAt - host.upAt;
  const provisioned = (installedGpuMillis(host) * upMs) / GPU_MS_PER_HOUR;
  const under = gone ? 0 : host.boundGpuMillis * (endMs - host.boundSince);
  const bound = (host.boundGpuMs + under) / GPU_MS_PER_HOUR;
  return [
    host.id,
    state.hostTypes[host.type]!.name,
    installedGpuMillis(host) / 1000,
    host.requestedAt,
    host.upAt === -1 ? null : host.upAt,
    gone ? host.endAt : null,
    host.end,
    provisioned,
    bound,
    provisioned === 0 ? null : bound / provisioned,
    host.executions,
    host.replicasMax,
  ];
}
