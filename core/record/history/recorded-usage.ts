import { withDriverMemory } from '../../gpus/driver-memory.ts';
import type { ClusterUsage, GpuHolder, GpuUsage } from '../../gpus/usage.ts';
import type { GpuHolding } from './lines.ts';
import type { HistoryCell, HistoryReader } from './reader.ts';

/**
 * Who was on the GPUs at the time `at`, which must not precede the reader's latest line. It equals
 * what the gateway's status showed then: `clusterUsage`, with the figures of the hosts' drivers.
 */
export function recordedGpuUsage(history: HistoryReader, at: number): ClusterUsage {
  const byHost = new Map<number, GpuHolder[][]>();
  const gpus: GpuUsage[] = [];
  for (const [host, { state, sizesMb, excluded }] of history.hosts) {
    if (state !== 'up' && state !== 'draining') continue;
    const own = sizesMb.map((): GpuHolder[] => []);
    byHost.set(host, own);
    for (const [gpu, holders] of own.entries()) {
      const isExcluded = (excluded & (1 << gpu)) !== 0;
      gpus.push({ host, gpu, totalMb: sizesMb[gpu]!, isExcluded, holders });
    }
  }
  const parked: ClusterUsage['parked'][number][] = [];
  // Some policies lend a number of GPUs without choosing which. Such leases are drawn on a host's
  // GPUs from the first one on, and this map has how far each host is filled.
  const filled = new Map<number, number>();
  for (const session of history.openSessions)
    for (const holding of history.notebooks.get(session)!.holds) {
      const { host, gpuMillis } = holding;
      const own = byHost.get(host);
      if (own === undefined) continue;
      const holder = holderOf(session, holding, at);
      if (holding.isParked) parked.push({ ...holder, host, gpu: holding.gpus[0]! });
      else if (gpuMillis === undefined) for (const gpu of holding.gpus) own[gpu]?.push(holder);
      else {
        const first = filled.get(host) ?? 0;
        filled.set(host, first + gpuMillis / 1000);
        const from = Math.floor(first);
        for (const each of own.slice(from, from + Math.ceil(gpuMillis / 1000))) each.push(holder);
      }
    }
  for (const [host, own] of byHost)
    for (const [gpu, memoryMb] of history.hosts.get(host)!.outsideMb.entries())
      if (memoryMb > 0) own[gpu]?.push({ session: -1, state: 'outside', memoryMb });
  const queued = history.queuedCells().cells.filter(({ need }) => need.gpuMillis > 0);
  const usage = { gpus, parked, waiting: queued.map((cell) => waiterOf(cell, at)) };
  const { driverMemory } = history;
  return driverMemory.size === 0
    ? usage
    : withDriverMemory(usage, (host, gpu) => driverMemory.get(host)?.[gpu]);
}

function holderOf(session: number, holding: GpuHolding, at: number): GpuHolder {
  const { state, memoryMb = 0, since, leasedShare, isStuck, isArriving } = holding;
  return {
    session,
    state,
    memoryMb,
    ...(since !== undefined && { forMs: at - since }),
    ...(leasedShare !== undefined && { leasedShare }),
    ...(isStuck && { isStuck }),
    ...(isArriving && { isArriving }),
  };
}

function waiterOf(cell: HistoryCell, at: number): GpuHolder {
  const { session, lackingMb, neededMb, queuedAt, isParked } = cell;
  return {
    session,
    state: 'waiting',
    memoryMb: lackingMb,
    neededMb,
    forMs: at - queuedAt,
    ...(isParked && { isParked }),
  };
}
