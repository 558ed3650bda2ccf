/** What GPU metrics say about the cluster on which they were recorded. */
export interface RecordedSite {
  /** the GPU count of each server, largest first; empty if the metrics do not identify servers */
  readonly servers: readonly number[];
  readonly gpuModels: readonly string[];
  /**
   * Whether the metrics include a GPU that no pod, user or job held. If not, unused GPUs may be
   * missing from the metrics.
   */
  readonly hasUnassigned: boolean;
  /**
   * Median over pods, users or jobs of their peak memory use on a GPU; undefined if not measured.
   */
  readonly modelMb: number | undefined;
  /** peak number of GPUs busy with work that belongs to no job or server of the imported log */
  readonly otherGpus?: number;
  /** time that the metrics cover: from the first sample to one interval after the last sample */
  readonly spanMs: number;
  /** time between samples; 0 if every cell was recorded */
  readonly intervalMs: number;
}

export function isRecordedSite(site: Partial<RecordedSite> | null): boolean {
  if (!Array.isArray(site?.servers) || !Array.isArray(site.gpuModels)) return false;
  const { servers, gpuModels, spanMs, intervalMs, modelMb = 0, otherGpus = 0 } = site;
  const numbers = [...servers, spanMs, intervalMs, modelMb, otherGpus];
  return (
    numbers.every((each) => typeof each === 'number' && each >= 0) &&
    gpuModels.every((each) => typeof each === 'string')
  );
}
