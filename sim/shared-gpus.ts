import { occupiedMb, occupies, planHandover, type Step } from '../core/gpus/handover.ts';
import type { ProcessFacts } from '../core/gpus/kept.ts';
import { gpuHostOf } from '../core/gpus/taking.ts';
import { processIn, type TrackedProcess } from '../core/state/gpu.ts';
import { MAX_DEVICES } from '../core/state/host.ts';
import type { State } from '../core/state/state.ts';
import { counted } from '../core/text.ts';
import { STREAMS, uniform } from './chance/draws.ts';
import type { SessionTraits } from './chance/session-traits.ts';
import type { Run } from './run.ts';

/**
 * What really happens on shared GPUs: how much memory each cell takes, whether it fits, and how
 * much cells slow each other. The scheduler sees none of this before a host has observed it.
 */
export class SharedGpus {
  readonly #state: State;
  readonly #traits: SessionTraits;
  /** by session: the number of its GPU cells that have completed */
  readonly #cells: Uint32Array;
  /** by session: the highest memory that its host has seen it use */
  readonly #seenMb: Float64Array;
  /** by host and GPU: the runs whose code is executing */
  readonly #running = new Map<number, Set<Run>>();
  /** the sessions whose model alone exceeds every GPU of their host */
  readonly #oversized = new Set<number>();

  constructor(state: State, sessions: number, traits: SessionTraits) {
    this.#state = state;
    this.#traits = traits;
    this.#cells = new Uint32Array(sessions);
    this.#seenMb = new Float64Array(sessions);
  }

  /** The runs that are executing on the GPU of this run. The caller keeps the set up to date. */
  runsBeside({ host, sharedGpu }: Run): Set<Run> {
    const key = host * MAX_DEVICES + sharedGpu;
    if (!this.#running.has(key)) this.#running.set(key, new Set());
    return this.#running.get(key)!;
  }

  /** The speed of each of `cells` cells on one GPU, relative to a cell that is alone. */
  speedOf(cells: number): number {
    const { cellGpuLoad, switchingShare } = this.#state.config;
    return cells <= 1 ? 1 : Math.min(1, (1 - switchingShare) / (cells * cellGpuLoad));
  }

  /** The memory of the run's process from the start of the cell's code to its end. */
  peakMb(run: Run): number {
    const { seed, peakShare } = this.#state.config;
    const mb = this.#memoryMb(
      run,
      1 + peakShare * uniform(seed, STREAMS.peak, run.session, run.cell, 0),
    );
    if (!this.#keepsCache(run)) return mb;
    return Math.max(mb, processIn(this.#state.hosts[run.host]!, run.container)?.keptMb ?? 0);
  }

  /** As PyTorch does, a process keeps a cell's peak as its cache. Plain sharing is spared that. */
  #keepsCache({ sharedGpu }: Run): boolean {
    return this.#state.lendsMemory && sharedGpu !== -1;
  }

  /** A notebook is taken to fit the host's largest GPU, because the trace shows that it ran. */
  #memoryMb({ session, cell, host }: Run, factor: number): number {
    const { growthCells, gpuContextMb } = this.#state.config;
    const grown = Math.min(1, (this.#cells[session]! + 1) / growthCells);
    const modelMb = this.#traits.modelMb(session, cell);
    const mb = gpuContextMb + Math.round(factor * grown * modelMb);
    const { gpus } = this.#state.hosts[host]!;
    const largestMb = gpus.reduce((most, { memoryMb }) => Math.max(most, memoryMb), 0) || Infinity;
    if (modelMb > largestMb) this.#oversized.add(session);
    return Math.min(mb, largestMb);
  }

  warnings(): string[] {
    if (this.#oversized.size === 0) return [];
    return [
      `the model of ${counted(this.#oversized.size, 'session')} is larger than any GPU, and was taken to fill one. Check --gpu-gb, or gpuSizesMb, which is in MB and takes precedence`,
    ];
  }

  /** Whether the run's peak fits beside what its neighbours use, or were promised. */
  fits(run: Run): boolean {
    const { gpus, processes } = this.#state.hosts[run.host]!;
    const { memoryMb } = gpus[run.sharedGpu]!;
    const running = [...this.runsBeside(run)];
    let mb = this.peakMb(run);
    for (const other of processes) {
      if (other.container === run.container || !occupies(other, run.sharedGpu)) continue;
      const theirs = running.find(({ container }) => container === other.container);
      mb += Math.max(occupiedMb(other), theirs === undefined ? 0 : this.peakMb(theirs));
    }
    return mb <= memoryMb || memoryMb === 0;
  }

  /** The steps by which idle neighbours make room for the run's peak; undefined if they cannot. */
  planRoom(run: Run): readonly Step<TrackedProcess>[] | undefined {
    const host = gpuHostOf(this.#state, this.#state.hosts[run.host]!);
    const running = [...this.runsBeside(run)];
    const processes = host.processes.map((each) => {
      const theirs = running.find(({ container }) => container === each.container);
      return theirs === undefined
        ? each
        : { ...each, keptMb: Math.max(each.keptMb, this.peakMb(theirs)) };
    });
    const own = processIn(host, run.container);
    if (own === undefined) return undefined;
    const claim = { needMb: this.peakMb(run), spareMb: 0 };
    const { steps, isShort } = planHandover({ ...host, processes }, own, [run.sharedGpu], claim);
    return isShort ? undefined : steps.filter(({ of }) => of !== own);
  }

  /** Observes the run's memory, and returns the highest that its session has shown so far. */
  observe(run: Run): number {
    this.#seenMb[run.session] = Math.max(this.#seenMb[run.session]!, this.peakMb(run));
    return this.#seenMb[run.session]!;
  }

  /** Counts a completed GPU cell, and returns the memory that its process keeps. */
  completed(run: Run, { canPark, canRestart }: ProcessFacts): ProcessFacts {
    const peakMb = this.observe(run);
    const usedMb = Math.max(0, this.#memoryMb(run, 1) - this.#state.config.gpuContextMb);
    const cacheMb = this.#keepsCache(run) ? this.peakMb(run) - this.#memoryMb(run, 1) : 0;
    this.#cells[run.session]!++;
    return {
      usedMb: usedMb + cacheMb,
      ...(cacheMb > 0 && { cacheMb }),
      peakMb,
      canPark,
      canRestart,
    };
  }
}
