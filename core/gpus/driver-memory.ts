import type { ClusterUsage, GpuHolder, GpuUsage } from './usage.ts';

/** What a host's driver reports of one GPU, in MB. Journals store this, so only add members. */
export interface DriverGpuReading {
  readonly totalMb: number;
  /** held by programs outside NotebookOS, and by the driver */
  readonly outsideMb: number;
  /** the memory of each kernel, or their sum if the driver lists no processes */
  readonly held: readonly (readonly [session: number, mb: number])[] | number;
}

/**
 * Replaces the scheduler's figures by the driver's, on the GPUs that have a reading. The scheduler
 * assumes that a handover has happened as soon as it orders it, although saving, parking and
 * restoring can take minutes.
 */
export function withDriverMemory(
  usage: ClusterUsage,
  readingOf: (host: number, gpu: number) => DriverGpuReading | undefined,
): ClusterUsage {
  const elsewhere = new Map<number, GpuHolder>();
  for (const holder of [...usage.parked, ...usage.waiting]) elsewhere.set(holder.session, holder);
  const gpus = usage.gpus.map((gpu): GpuUsage => {
    const reading = readingOf(gpu.host, gpu.gpu);
    if (reading === undefined) return gpu;
    const { totalMb, outsideMb, held } = reading;
    const scheduled = gpu.holders.filter(({ state }) => state !== 'outside');
    const holders =
      typeof held === 'number'
        ? withSumOfKernels(scheduled, held)
        : measuredHolders(scheduled, new Map(held), elsewhere);
    if (outsideMb > 0) holders.push({ session: -1, state: 'outside', memoryMb: outsideMb });
    return { ...gpu, totalMb, holders };
  });
  return { ...usage, gpus };
}

/** A GPU whose driver lists no processes has one kernel at a time. */
function withSumOfKernels(scheduled: GpuHolder[], memoryMb: number): GpuHolder[] {
  return scheduled.length === 1 ? [{ ...scheduled[0]!, memoryMb }] : scheduled;
}

/** `elsewhere` has the sessions that the scheduler takes to be parked or in the queue. */
function measuredHolders(
  scheduled: readonly GpuHolder[],
  heldMb: Map<number, number>,
  elsewhere: ReadonlyMap<number, GpuHolder>,
): GpuHolder[] {
  const holders: GpuHolder[] = [];
  for (const holder of scheduled) {
    const memoryMb = heldMb.get(holder.session) ?? 0;
    heldMb.delete(holder.session);
    const hasLeft = memoryMb === 0 && holder.state === 'idle' && holder.leasedShare === undefined;
    if (!hasLeft) holders.push({ ...holder, memoryMb });
  }
  for (const [session, memoryMb] of heldMb) {
    const { state = 'idle', forMs } = elsewhere.get(session) ?? {};
    holders.push({ session, state, memoryMb, ...(forMs !== undefined && { forMs }) });
  }
  return holders;
}
