import type { VacateGpu } from '../../../../core/effects.ts';
import type { GpuMemory } from '../../../../core/state/gpu.ts';
import { runInBackground } from '../../../../util/async/background.ts';
import { type HostGpuMemoryReport, MAX_VACATE_MS } from '../../../protocol/wire/gpu-memory.ts';
import type { UnfitGpu } from '../../../protocol/wire/unfit-gpu.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { SchedulerLoop } from '../scheduler-loop.ts';
import type { HostRegistry, LiveHost } from './host-registry.ts';

/** Smaller changes are not told to the scheduler, because each event is written to the journal. */
const OUTSIDE_STEP_MB = 64;
const PARKABLE_STEP_SHARE = 0.1;
/** For simulated GPUs, and if an agent reports no memory. Such a GPU runs one cell at a time. */
const UNMEASURED: GpuMemory = { memoryMb: 0, outsideMb: 0, isExclusive: true };

/** Tells the scheduler the memory of a host's GPUs, if it shares them and that has changed. */
export function reportGpuMemory(loop: SchedulerLoop, host: LiveHost): void {
  const known = loop.core.state.hosts[host.number];
  if (known === undefined || !loop.core.state.sharesGpus) return;
  const gpus = known.gpus.map((_, gpu) => memoryOf(host.gpuReport, gpu));
  const isSame = known.gpus.every(({ memoryMb, outsideMb, isExclusive, contextMb }, at) => {
    const now = gpus[at]!;
    // The scheduler must never count on memory that the host would refuse.
    const isNear = now.outsideMb <= outsideMb && outsideMb - now.outsideMb <= OUTSIDE_STEP_MB;
    const hasNewContext = now.contextMb !== undefined && now.contextMb !== contextMb;
    return !hasNewContext && now.memoryMb === memoryMb && now.isExclusive === isExclusive && isNear;
  });
  const { parkableMb } = host.gpuReport ?? {};
  const before = known.parkableMb ?? -1;
  const stepMb = Math.max(OUTSIDE_STEP_MB, PARKABLE_STEP_SHARE * before);
  if (isSame && Math.abs((parkableMb ?? -1) - before) <= (before < 0 ? 0 : stepMb)) return;
  loop.post({ kind: 'gpus-measured', host: host.number, gpus, parkableMb });
}

function memoryOf(report: HostGpuMemoryReport | undefined, gpu: number): GpuMemory {
  const use = report?.gpus[gpu];
  if (use === undefined) return UNMEASURED;
  const outsideMb = Math.ceil(use.outsideMb / OUTSIDE_STEP_MB) * OUTSIDE_STEP_MB;
  const { contextMb } = report!;
  return {
    memoryMb: use.totalMb,
    outsideMb,
    isExclusive: use.whyWhole !== undefined,
    ...(contextMb && { contextMb }),
  };
}

/** On a shared GPU, an outside program only reduces the free memory. */
export function faultExcludesGpu(
  loop: SchedulerLoop,
  host: LiveHost,
  { gpu, cause }: UnfitGpu,
): boolean {
  const isShared = loop.core.state.sharesGpus && !memoryOf(host.gpuReport, gpu).isExclusive;
  return cause !== 'foreign' || !isShared;
}

/** Asks an idle process to leave the GPU of a long cell. Its host may decline. */
export function askIdleProcessToVacateGpu(
  {
    loop,
    table,
    links,
    log,
    hosts,
  }: PickDependencies<'loop' | 'table' | 'links' | 'log'> & { hosts: HostRegistry },
  { session, container }: VacateGpu,
): void {
  const kernel = table.bySession(session);
  const replica = kernel?.memberOfContainer(container);
  if (!kernel || !replica || hosts.get(replica.host)?.gpuReport === undefined) return;
  const request = { t: 'vacate-gpu', kernel: kernel.id, member: replica.member } as const;
  const asked = links.request(replica.host, request, MAX_VACATE_MS).then((hasLeft) => {
    if (hasLeft) loop.post({ kind: 'gpu-vacated', container });
  });
  runInBackground(log, 'a notebook stays on a busy GPU', asked, { kernel: kernel.id });
}
