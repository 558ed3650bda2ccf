/** Samples of the GPU memory in use, by the pod, user or job that held the GPU. */
export class MemorySamples {
  readonly #byOwner = new Map<string, { readonly timeMs: number[]; readonly mb: number[] }>();

  add(owner: string, timeMs: number, mb: number): void {
    const samples = this.#byOwner.get(owner) ?? { timeMs: [], mb: [] };
    this.#byOwner.set(owner, samples);
    samples.timeMs.push(timeMs);
    samples.mb.push(mb);
  }

  /** The times at which `owner` used more than `mb` on a GPU; undefined if it has no sample. */
  timesAbove(owner: string, mb: number): Set<number> | undefined {
    const samples = this.#byOwner.get(owner);
    return samples && new Set(samples.timeMs.filter((_, at) => samples.mb[at]! > mb));
  }

  /** The most memory that `owner` used on one GPU in a period; undefined if none was measured. */
  peakMb(owner: string, period = { startMs: 0, endMs: Number.POSITIVE_INFINITY }) {
    const { timeMs = [], mb = [] } = this.#byOwner.get(owner) ?? {};
    let peak = 0;
    for (let at = 0; at < timeMs.length; at++)
      if (timeMs[at]! >= period.startMs && timeMs[at]! < period.endMs)
        peak = Math.max(peak, mb[at]!);
    return peak === 0 ? undefined : peak;
  }
}
