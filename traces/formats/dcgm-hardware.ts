import type { RecordedSite } from '../native/recorded-site.ts';

export type { RecordedSite };

/** Looks up a label of one Prometheus time series by name; returns '' if the label is absent. */
export type LabelLookup = (name: string) => string;

/**
 * Labels that name a series' server, in order of preference. Newer DCGM exporters write `hostname`,
 * which Prometheus renames to `exported_hostname` if it adds a label of that name itself.
 */
export const HOSTNAME_LABEL_NAMES = ['Hostname', 'exported_hostname', 'hostname'];

export function hostnameFromLabels(label: LabelLookup): string {
  return HOSTNAME_LABEL_NAMES.map(label).find(Boolean) ?? '';
}

/** Collects a cluster's server sizes, GPU models and GPU memory use from DCGM time series. */
export class DcgmHardwareCollector {
  /**
   * Server name by GPU id. Keying by GPU counts each GPU once, even if its `Hostname` label names
   * the exporter's pod and so changes when that pod restarts.
   */
  readonly #serverOfGpu = new Map<string, string>();
  readonly #models = new Set<string>();
  readonly #peakMb = new Map<string, number>();

  addGpu(label: LabelLookup): void {
    const server =
      label('UUID') || label('gpu') ? hostnameFromLabels(label) || label('instance') : '';
    const gpu = label('UUID') || `${server}/${label('gpu')}`;
    // A server may appear under several names. Keep the name that sorts last, so that all its GPUs
    // get the same name whatever the order of the time series.
    if (server >= (this.#serverOfGpu.get(gpu) ?? '')) this.#serverOfGpu.set(gpu, server);
    if (label('modelName') !== '') this.#models.add(label('modelName'));
  }

  addMemory(owner: string, mb: number): void {
    if (owner !== '' && mb > (this.#peakMb.get(owner) ?? 0)) this.#peakMb.set(owner, mb);
  }

  /** The most memory that `owner` used on one GPU, in whole MB; undefined if none was measured. */
  peakMbOf(owner: string): number | undefined {
    const mb = this.#peakMb.get(owner);
    return mb === undefined ? undefined : Math.ceil(mb);
  }

  facts(): Pick<RecordedSite, 'servers' | 'gpuModels' | 'modelMb'> {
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
