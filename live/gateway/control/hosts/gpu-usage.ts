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
  const usage = addNamesToUsage(
    clusterUsage(loop.core.state, loop.now()),
    {
      host: (number) => hosts.byNumber(number)?.id ?? `host ${number}`,
      session: (session) => {
        const kernel = table.bySession(session);
        return kernel && (isForAdmin ? holderNamesOf(kernel) : { session });
      },
    },
    bySession,
  );
  const gpus = usage.gpus.map((gpu) => withReport(gpu, hosts.get(gpu.host)?.gpuReport, isForAdmin));
  return { ...usage, gpus };
}

export function holderNamesOf({ id, meta }: LiveKernel): GpuHolderNames {
  return { kernel: id, user: meta.userId, name: meta.path };
}

/**
 * Adds what only the host knows. The scheduler has no names of outside programs, rounds their
 * memory, and under some policies tracks no memory at all.
 */
function withReport(
  gpu: GpuWithNamedHolders,
  report: HostGpuMemoryReport | undefined,
  isForAdmin: boolean,
): GpuWithNamedHolders {
  const use = report?.gpus[gpu.gpu];
  if (report === undefined || report.isStale || use === undefined) return gpu;
  const kernels = gpu.holders.filter(({ state }) => state !== 'outside');
  if (kernels.length === 1 && kernels[0]!.memoryMb === 0)
    kernels[0] = { ...kernels[0]!, memoryMb: use.runningMb + use.idleMb };
  const listed = (isForAdmin && report.outsiders?.[gpu.gpu]) || [];
  const outside = listed.map(
    ({ mb, ...names }): NamedGpuHolder => ({ ...names, state: 'outside', memoryMb: mb }),
  );
  const restMb = use.outsideMb - sumMb(outside);
  if (restMb > 0) outside.push({ state: 'outside', memoryMb: restMb });
  return { ...gpu, totalMb: use.totalMb, holders: [...kernels, ...outside] };
}
