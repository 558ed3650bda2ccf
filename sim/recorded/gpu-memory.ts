import type { Config, HostType, PartialConfig } from '../../core/config/options.ts';
import type { HistoryReader } from '../../core/record/history/reader.ts';

/** What hosts measured during a run in which cells could share GPUs. */
export interface MeasuredGpuMemory {
  /** by session number: the most memory that its process held on one GPU, with its CUDA context */
  readonly sessionMb: ReadonlyMap<number, number>;
  /** simulator options for the size of a CUDA context, and the RAM for parked processes */
  readonly config: PartialConfig;
}

/** The GPU memory that a journal part has recorded; undefined if the run had no shared GPU. */
export function measuredGpuMemoryOf(
  history: HistoryReader,
  { gpuSharing, parkedMb }: Config,
): MeasuredGpuMemory | undefined {
  const hosts = [...history.hosts.values()].filter(({ hasSharedGpus }) => hasSharedGpus);
  if (gpuSharing !== 'managed' || hosts.length === 0) return undefined;
  const sessionMb = new Map<number, number>();
  for (const [session, { peakMb }] of history.notebooks)
    if (peakMb !== -1) sessionMb.set(session, peakMb);
  const contextsMb = hosts.flatMap(({ contextMb }) => contextMb || []);
  const parkableMb = hosts.flatMap(({ parkableMb: mb }) => (mb === -1 ? [] : mb));
  const config: PartialConfig = {
    modelSizesFrom: 'trace',
    ...(contextsMb.length > 0 && { gpuContextMb: Math.min(...contextsMb) }),
    ...(sessionMb.size === 0 && { gpuContextMb: 0 }),
    ...(parkedMb < 0 && parkableMb.length > 0 && { parkedMb: Math.min(...parkableMb) }),
  };
  return { sessionMb, config };
}

/** Whether cells shared GPUs in a journal part, but its record has nothing of their memory. */
export function lacksGpuMemory({ source }: HistoryReader, { gpuSharing }: Config): boolean {
  return gpuSharing === 'managed' && source?.note !== undefined;
}

/**
 * Tells the user which period has no GPU memory; undefined if there is none. `periods` are those of
 * the journal parts without it, in ms since the epoch.
 */
export function missingGpuMemoryText(
  periods: readonly (readonly [fromMs: number, untilMs: number])[],
): string | undefined {
  if (periods.length === 0) return undefined;
  const minutes = new Intl.DateTimeFormat('sv', {
    timeZone: 'UTC',
    dateStyle: 'short',
    timeStyle: 'short',
  });
  const from = minutes.format(Math.min(...periods.flat()));
  const until = minutes.format(Math.max(...periods.flat()));
  return `an earlier release recorded no GPU memory between ${from} and ${until} UTC, so the simulation lacks the sizes of the notebooks that ran only then`;
}

/** Options for a cluster of hosts like the largest of these; none if there is no host. */
export function largestHostOptions(
  hosts: readonly Pick<HostType, 'gpus' | 'gpuSizesMb'>[],
): PartialConfig {
  const [largest] = hosts.toSorted((a, b) => b.gpus - a.gpus);
  if (largest === undefined) return {};
  const { gpus, gpuSizesMb = [] } = largest;
  return {
    gpusPerHost: gpus,
    ...(gpuSizesMb.length > 0 && { gpuSizeMb: Math.min(...gpuSizesMb) }),
  };
}
