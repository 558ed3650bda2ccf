import type { HostType, PartialConfig } from '../../core/config/options.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { isShareable } from '../../core/state/gpu.ts';
import type { SchedulerState } from '../../core/state/state.ts';

/** What hosts measured during a run in which cells could share GPUs. */
export interface MeasuredGpuMemory {
  /** by session number: the most memory that its process held on one GPU, with its CUDA context */
  readonly sessionMb: ReadonlyMap<number, number>;
  /** simulator options for the size of a CUDA context, and the RAM for parked processes */
  readonly config: PartialConfig;
}

/** Collects the GPU memory that hosts measured, while a journal is replayed. */
export class GpuMemoryCollector {
  readonly #state: SchedulerState;
  readonly #sessionMb = new Map<number, number>();

  constructor(state: SchedulerState) {
    this.#state = state;
  }

  /** Call it after the scheduler has handled each event. */
  after(event: SchedulerEvent): void {
    if (event.kind !== 'cards-kept' || event.kept === undefined) return;
    const session = this.#state.containers.get(event.container)?.session ?? -1;
    const { keptMb, cards } = event.kept;
    const mb = Math.ceil(keptMb / Math.max(1, cards.length));
    this.#sessionMb.set(session, Math.max(this.#sessionMb.get(session) ?? 0, mb));
  }

  /** The measurements so far; undefined if the run had no shared GPU. */
  measured(): MeasuredGpuMemory | undefined {
    const { gpuSharing, parkedMb } = this.#state.config;
    const hosts = this.#state.hosts.filter(({ gpus }) => gpus.some(isShareable));
    if (gpuSharing !== 'managed' || hosts.length === 0) return undefined;
    const contextsMb = hosts.flatMap(({ gpus }) =>
      gpus.flatMap(({ contextMb }) => contextMb || []),
    );
    const parkableMb = hosts.flatMap((host) => host.parkableMb ?? []);
    const config: PartialConfig = {
      modelSizesFrom: 'trace',
      ...(contextsMb.length > 0 && { gpuContextMb: Math.min(...contextsMb) }),
      ...(this.#sessionMb.size === 0 && { gpuContextMb: 0 }),
      ...(parkedMb < 0 && parkableMb.length > 0 && { parkedMb: Math.min(...parkableMb) }),
    };
    return { sessionMb: this.#sessionMb, config };
  }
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
