import {
  type HandoverHostView,
  type HandoverPlan,
  type HandoverStep,
  planHandover,
  shouldQueueFailedAllocation,
} from '../core/allocation/handover.ts';
import { hostViewForHandover } from '../core/allocation/handover-host-view.ts';
import {
  cudaContextMbOf,
  DRIVER_RESERVE_MB,
  occupiedMb,
  occupiesGpu,
} from '../core/gpus/memory-booking.ts';
import { copyProcessWith } from '../core/gpus/process-tracking.ts';
import { pluralize } from '../core/number-text.ts';
import { hasCudaStarted, processInContainer, type TrackedProcess } from '../core/state/gpu.ts';
import { MAX_DEVICES } from '../core/state/host.ts';
import type { ProcessEvictionInfo } from '../core/state/idle-gpu-state.ts';
import type { SchedulerState } from '../core/state/state.ts';
import type { SimulatedCellRun } from './cell-run.ts';
import { sharedGpuSpeed } from './chance/gpu-load.ts';
import type { GpuUsageModel } from './chance/gpu-usage-model.ts';
import { RANDOM_STREAMS, uniform } from './chance/random-draws.ts';
import type { SessionDataSizes } from './chance/session-data-sizes.ts';

/**
 * What really happens on shared GPUs: how much memory each cell takes, whether it fits, and how
 * much cells slow each other. The scheduler sees none of this before a host has observed it.
 */
export class SharedGpuModel {
  readonly #state: SchedulerState;
  readonly #traits: SessionDataSizes;
  readonly #habits: GpuUsageModel;
  /** by session: the number of its GPU cells that have completed */
  readonly #cells: Uint32Array;
  /** by session: the highest memory that its host has seen it use */
  readonly #seenMb: Float64Array;
  /** by host and GPU: the runs whose code is executing */
  readonly #running = new Map<number, Set<SimulatedCellRun>>();
  /** the sessions whose model alone exceeds every GPU of their host */
  readonly #oversized = new Set<number>();

  constructor(
    state: SchedulerState,
    sessions: number,
    traits: SessionDataSizes,
    habits: GpuUsageModel,
  ) {
    this.#habits = habits;
    this.#state = state;
    this.#traits = traits;
    this.#cells = new Uint32Array(sessions);
    this.#seenMb = new Float64Array(sessions);
  }

  /** The runs that are executing on the GPU of this run. The caller keeps the set up to date. */
  runsBeside({ host, sharedGpu }: SimulatedCellRun): Set<SimulatedCellRun> {
    const key = host * MAX_DEVICES + sharedGpu;
    if (!this.#running.has(key)) this.#running.set(key, new Set());
    return this.#running.get(key)!;
  }

  /** The speed of each of the runs on one GPU, relative to a run that is alone. */
  speedOf(runs: ReadonlySet<SimulatedCellRun>): number {
    const { cellGpuLoad, switchingShare } = this.#state.config;
    const busy = [...runs].filter(({ load }) => load > 0);
    if (busy.length <= 1) return 1;
    // Multiply a uniform GPU load: a sum would gather rounding errors.
    const total = cellGpuLoad * busy.length || busy.reduce((sum, { load }) => sum + load, 0);
    return sharedGpuSpeed(total, switchingShare);
  }

  /** The memory that the run's code takes, apart from an oversized batch. */
  needMb(run: SimulatedCellRun): number {
    if (this.#habits.leavesGpuUnused(run)) return 0;
    const { seed, peakShare } = this.#state.config;
    return this.#memoryMb(
      run,
      1 + peakShare * uniform(seed, RANDOM_STREAMS.peak, run.session, run.cell, 0),
    );
  }

  /** The memory of the run's process from the start of the cell's code to its end. */
  peakMb(run: SimulatedCellRun): number {
    return Math.max(run.needMb, this.#heldMb(run));
  }

  #heldMb(run: SimulatedCellRun): number {
    if (!this.#keepsCache(run)) return 0;
    return processInContainer(this.#state.hosts[run.host]!, run.container)?.keptMb ?? 0;
  }

  /** As PyTorch does, a process keeps a cell's peak as its cache. */
  #keepsCache({ sharedGpu }: SimulatedCellRun): boolean {
    return sharedGpu !== -1;
  }

  /** A notebook is taken to fit the host's largest GPU, because the trace shows that it ran. */
  #memoryMb({ session, cell, host }: SimulatedCellRun, factor: number): number {
    const { gpuContextMb } = this.#state.config;
    const grown = Math.min(1, (this.#cells[session]! + 1) / this.#habits.growthCells(session));
    const modelMb = this.#traits.modelMb(session, cell);
    const tensorsMb = this.#habits.hasRecordedPeak(session)
      ? grown * Math.max(0, modelMb - gpuContextMb)
      : factor * grown * modelMb;
    const mb = gpuContextMb + Math.round(tensorsMb);
    const { gpus } = this.#state.hosts[host]!;
    const largestMb = gpus.reduce((max, { memoryMb }) => Math.max(max, memoryMb), 0) || Infinity;
    if (modelMb > largestMb) this.#oversized.add(session);
    return Math.min(mb, largestMb);
  }

  warnings(): string[] {
    if (this.#oversized.size === 0) return [];
    return [
      `the model of ${pluralize(this.#oversized.size, 'session')} is larger than any GPU, and was taken to fill one. Check --gpu-gb, or gpuSizesMb, which is in MB and takes precedence`,
    ];
  }

  /** Whether the run's peak fits beside what its neighbours use, or were promised. */
  fits(run: SimulatedCellRun): boolean {
    const { memoryMb } = this.#state.hosts[run.host]!.gpus[run.sharedGpu]!;
    return memoryMb === 0 || run.needMb <= this.#heldMb(run) || run.needMb <= this.roomMb(run);
  }

  /**
   * The GPU memory that other processes leave to the run. A CUDA context that is booked but not yet
   * created takes none.
   */
  roomMb(run: SimulatedCellRun): number {
    const { gpus, processes } = this.#state.hosts[run.host]!;
    const gpu = gpus[run.sharedGpu]!;
    const running = [...this.runsBeside(run)];
    let mb = gpu.memoryMb;
    for (const other of processes) {
      if (other.container === run.container || !occupiesGpu(other, run.sharedGpu)) continue;
      const theirs = running.find(({ container }) => container === other.container);
      const isOnlyContext = !hasCudaStarted(other) && occupiedMb(other) <= cudaContextMbOf(gpu);
      mb -= Math.max(isOnlyContext ? 0 : occupiedMb(other), theirs?.needMb ?? 0);
    }
    return mb;
  }

  /** What a run that does not fit holds once it has taken all free memory; 0 without a context. */
  grownMb(run: SimulatedCellRun): number {
    const mb = Math.max(this.#heldMb(run), this.roomMb(run));
    return mb < this.#state.config.gpuContextMb ? 0 : mb;
  }

  /** The steps by which idle neighbours make room for `needMb`, or for as much as they can. */
  planRoom(run: SimulatedCellRun, needMb: number): Omit<HandoverPlan<TrackedProcess>, 'blockers'> {
    const own = processInContainer(this.#state.hosts[run.host]!, run.container);
    if (own === undefined) return { steps: [], isShort: true };
    const claim = { needMb, spareMb: 0 };
    const { steps, isShort } = planHandover(this.#hostOf(run), own, [run.sharedGpu], claim);
    return { steps: steps.filter(({ of }) => of !== own), isShort };
  }

  /** The steps by which idle neighbours keep the reserve free beside the run. None is ended. */
  planReserve(run: SimulatedCellRun): readonly HandoverStep<TrackedProcess>[] {
    const own = processInContainer(this.#state.hosts[run.host]!, run.container);
    const spareMb = this.peakMb(run) + DRIVER_RESERVE_MB;
    if (own === undefined || run.needMb === 0 || spareMb <= this.roomMb(run)) return [];
    const host = this.#hostOf(run);
    const processes = host.processes.map((each) =>
      each.isBusy && each !== own ? copyProcessWith(each, { canPark: false }) : each,
    );
    const claim = { needMb: 0, spareMb };
    const { steps } = planHandover({ ...host, processes }, own, [run.sharedGpu], claim);
    return steps.filter(({ of }) => of !== own);
  }

  isWorthQueuing(run: SimulatedCellRun): boolean {
    const own = processInContainer(this.#state.hosts[run.host]!, run.container);
    const { sharedGpu, needMb, isQueued } = run;
    return (
      own !== undefined &&
      shouldQueueFailedAllocation(this.#hostOf(run), own, sharedGpu, needMb, isQueued)
    );
  }

  /** The run's host as its agent sees it, with the present size of the running cells. */
  #hostOf(run: SimulatedCellRun): HandoverHostView<TrackedProcess> {
    const host = this.#state.hosts[run.host]!;
    const running = [...this.runsBeside(run)];
    const processes = host.processes.map((each) => {
      const theirs = running.find(({ container }) => container === each.container);
      return theirs === undefined
        ? each
        : copyProcessWith(each, { keptMb: Math.max(each.keptMb, theirs.needMb) });
    });
    return hostViewForHandover(this.#state, host, processes);
  }

  /** Observes the run's memory, and returns the highest that its session has shown so far. */
  observe(run: SimulatedCellRun): number {
    this.#seenMb[run.session] = Math.max(this.#seenMb[run.session]!, this.peakMb(run));
    return this.#seenMb[run.session]!;
  }

  /** Counts a completed GPU cell, and returns the memory that its process keeps. */
  completed(
    run: SimulatedCellRun,
    { canPark, canRestart }: ProcessEvictionInfo,
  ): ProcessEvictionInfo {
    const peakMb = this.observe(run);
    const usedMb = Math.max(0, this.#memoryMb(run, 1) - this.#state.config.gpuContextMb);
    const hasCache = this.#keepsCache(run) && !this.#habits.emptiesCache(run);
    const cacheMb = hasCache ? this.peakMb(run) - this.#memoryMb(run, 1) : 0;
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
