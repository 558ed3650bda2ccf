import { type DriverGpuReading, withDriverMemory } from '../../../../core/gpus/driver-memory.ts';
import { clusterUsage, sumMb } from '../../../../core/gpus/usage.ts';
import type { NotebookState } from '../../../../core/status/notebook-state.ts';
import {
  addNamesToUsage,
  type GpuHolderNames,
  type GpuWithNamedHolders,
  type NamedClusterGpuUsage,
  type NamedGpuHolder,
} from '../../../protocol/api/gpu-usage.ts';
import type { HostGpuMemoryReport } from '../../../protocol/wire/gpu-memory.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { HostRegistry } from './host-registry.ts';

/** Who is on the GPUs now. Only administrators get the names of work and programs. */
export function currentGpuUsage(
  { loop, table, hosts }: PickDependencies<'loop' | 'table'> & { hosts: HostRegistry },
  isForAdmin: boolean,
  states: ReadonlyMap<LiveKernel, NotebookState> = new Map(),
): NamedClusterGpuUsage {
  const bySession = new Map(Array.from(states, ([{ session }, state]) => [session, state]));
  const readings = new Map(
    [...hosts.all()].map(({ number, gpuReport }) => [number, driverReadingsOf(gpuReport, table)]),
  );
  const scheduled = clusterUsage(loop.core.state, loop.now());
  const usage = addNamesToUsage(
    withDriverMemory(scheduled, (host, gpu) => readings.get(host)?.[gpu]),
    {
      host: (number) => hosts.byNumber(number)?.id ?? `host ${number}`,
      session: (session) => {
        const kernel = table.bySession(session);
        return kernel && (isForAdmin ? holderNamesOf(kernel) : { session });
      },
    },
    bySession,
  );
  if (!isForAdmin) return usage;
  const gpus = usage.gpus.map((gpu) => withOutsidersNamed(gpu, hosts.get(gpu.host)?.gpuReport));
  return { ...usage, gpus };
}

export function holderNamesOf({ id, meta }: LiveKernel): GpuHolderNames {
  return { kernel: id, user: meta.userId, name: meta.path };
}

/** What a host's driver reports of each GPU; empty if the host has no current report. */
export function driverReadingsOf(
  report: HostGpuMemoryReport | undefined,
  table: PickDependencies<'table'>['table'],
): DriverGpuReading[] {
  if (report === undefined || report.isStale) return [];
  return report.gpus.map(({ totalMb, outsideMb, runningMb, idleMb }, gpu) => {
    const kernels = report.kernels?.[gpu];
    if (!kernels) return { totalMb, outsideMb, held: runningMb + idleMb };
    const held: [session: number, mb: number][] = [];
    // The process of a deleted kernel can take a moment to end.
    let unknownMb = 0;
    for (const [id, mb] of kernels) {
      const session = table.get(id)?.session;
      if (session === undefined) unknownMb += mb;
      else if (mb > 0) held.push([session, mb]);
    }
    return { totalMb, outsideMb: outsideMb + unknownMb, held };
  });
}

/** Lists the programs outside NotebookOS that the host has named. The journal has only their sum. */
function withOutsidersNamed(
  gpu: GpuWithNamedHolders,
  report: HostGpuMemoryReport | undefined,
): GpuWithNamedHolders {
  const listed = report?.isStale === false ? report.outsiders?.[gpu.gpu] : undefined;
  if (listed === undefined) return gpu;
  const kernels = gpu.holders.filter(({ state }) => state !== 'outside');
  const outside = listed.map(
    ({ mb, ...names }): NamedGpuHolder => ({ ...names, state: 'outside', memoryMb: mb }),
  );
  const restMb = sumMb(gpu.holders) - sumMb(kernels) - sumMb(outside);
  if (restMb > 0) outside.push({ state: 'outside', memoryMb: restMb });
  return { ...gpu, holders: [...kernels, ...outside] };
}
