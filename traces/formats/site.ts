/** What GPU metrics say about the cluster on which they were recorded. */
export interface Site {
  /** the GPUs of each server, largest first; empty if the labels do not identify servers */
  readonly servers: readonly number[];
  readonly gpuModels: readonly string[];
  /** false if every series has an owner, so that GPUs which nobody took may be missing */
  readonly hasUnassigned: boolean;
  /** the median of the peak memory that an owner used on a GPU; undefined if not measured */
  readonly modelMb: number | undefined;
  /** the most GPUs that work outside the log kept busy at once */
  readonly otherGpus?: number;
  /** from the first sample to the end of the last one */
  readonly spanMs: number;
  readonly intervalMs: number;
}

/** Returns the value of a label of one series, or ''. */
export type Labels = (name: string) => string;

/** Collects the facts of a `Site` from DCGM's series. */
export class SiteSurvey {
  /** Keyed by GPU, because `Hostname` may name the exporter's pod, which changes on restarts. */
  readonly #serverOfGpu = new Map<string, string>();
  readonly #models = new Set<string>();
  readonly #peakMb = new Map<string, number>();

  addGpu(label: Labels): void {
    const server = label('UUID') || label('gpu') ? label('Hostname') || label('instance') : '';
    const gpu = label('UUID') || `${server}/${label('gpu')}`;
    // All GPUs of a server must choose the same one of its names, in any order of the series.
    if (server >= (this.#serverOfGpu.get(gpu) ?? '')) this.#serverOfGpu.set(gpu, server);
    if (label('modelName') !== '') this.#models.add(label('modelName'));
  }

  addMemory(owner: string, mb: number): void {
    if (owner !== '' && mb > (this.#peakMb.get(owner) ?? 0)) this.#peakMb.set(owner, mb);
  }

  facts(): Pick<Site, 'servers' | 'gpuModels' | 'modelMb'> {
    const gpus = new Map<string, number>();
    for (const name of this.#serverOfGpu.values()) gpus.set(name, (gpus.get(name) ?? 0) + 1);
    const peaks = [...this.#peakMb.values()].sort((a, b) => a - b);
    return {
      servers: gpus.has('') ? [] : [...gpus.values()].sort((a, b) => b - a),
      gpuModels: [...this.#models].sort(),
      modelMb: peaks[peaks.length >> 1],
    };
  }
}
