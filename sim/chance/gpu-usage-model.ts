import type { Config } from '../../core/config/options.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { jobNames, type Trace } from '../../traces/native/trace.ts';
import { drawGpuLoad } from './gpu-load.ts';
import { RANDOM_STREAMS, type RandomStream, uniform } from './random-draws.ts';
import type { SessionDataSizes } from './session-data-sizes.ts';

/** Only cells up to this long may have an oversized batch, and only longer ones run scripts. */
const BRIEF_MS = 10_000;
/** The share of users who empty their cache at once after an oversized batch. A guess. */
const TIDY_SHARE = 0.5;

interface Cell {
  readonly session: number;
  readonly cell: number;
}

/** Whether cells may run side by side on one GPU under this policy and these options. */
export function allowsSharing({ commit }: Policy, config: Config): boolean {
  const keepsGpus = commit === 'execution' && config.gpuMemory === 'kept' && config.deviceIds;
  return keepsGpus && config.gpuSharing !== 'none';
}

/** Whether the trace has batch jobs without measurements, which get whole GPUs under `shared`. */
export function hasUnmeasuredBatchJobs(trace: Trace, config: Config): boolean {
  if (config.gpuSharing !== 'managed' || jobNames(trace) === undefined) return false;
  return trace.sessions.gpuMemoryMb === undefined;
}

/** How notebooks use a shared GPU: as the trace has measured, or else drawn. */
export class GpuUsageModel {
  readonly #trace: Trace;
  readonly #config: Config;
  readonly #traits: SessionDataSizes;
  /** true if the trace's cells are batch jobs, each of which loads its whole model */
  #hasJobs: boolean | undefined;

  constructor(trace: Trace, config: Config, traits: SessionDataSizes) {
    this.#trace = trace;
    this.#config = config;
    this.#traits = traits;
  }

  /** The share of a GPU's time that the cell uses when it is alone. */
  load(cell: Cell): number {
    if (this.leavesGpuUnused(cell)) return 0;
    if (this.#config.cellGpuLoad > 0) return this.#config.cellGpuLoad;
    return this.recordedLoad(cell) ?? drawGpuLoad(this.#draw(RANDOM_STREAMS.load, cell.session));
  }

  /** The cell's GPU load from 0 to 1 as the trace gives it; undefined if it is blank. */
  recordedLoad(cell: Cell): number | undefined {
    const percent = this.#trace.cells.utilizationPct[this.#indexOf(cell)]!;
    return percent <= 100 ? percent / 100 : undefined;
  }

  /** Whether the trace gives the session's peak GPU memory. */
  hasRecordedPeak(session: number): boolean {
    return this.#traits.hasTracedSize(session);
  }

  /** The number of GPU cells over which the notebook's memory grows to its full size. */
  growthCells(session: number): number {
    this.#hasJobs ??= jobNames(this.#trace) !== undefined;
    // A trace does not say which cell reached the peak, so any cell may have.
    const isWholeAtOnce =
      this.#hasJobs || this.runsScripts(session) || this.hasRecordedPeak(session);
    return isWholeAtOnce ? 1 : this.#config.growthCells;
  }

  /** Whether a move would lose something, so that the notebook's cells wait for its own GPU. */
  stays(session: number): boolean {
    const isModelled = this.#config.gpuSharing === 'managed';
    return isModelled && this.#draw(RANDOM_STREAMS.stays, session) < this.#config.stayingShare;
  }

  /** Whether the notebook works as with `!python train.py`, and keeps nothing on the GPU. */
  runsScripts(session: number): boolean {
    const { shapes, sessions } = this.#trace;
    return (
      !this.hasRecordedPeak(session) &&
      shapes[sessions.shape[session]!]!.gpuMillis <= 1000 &&
      this.#draw(RANDOM_STREAMS.scripts, session) < this.#config.scriptShare
    );
  }

  leavesGpuUnused(cell: Cell): boolean {
    return this.#isBrief(cell) && this.runsScripts(cell.session);
  }

  /** Whether the cell tries a batch that no GPU could hold, and so takes all that it can get. */
  isOversized(cell: Cell): boolean {
    return (
      this.#draw(RANDOM_STREAMS.oversized, cell.session, cell.cell) < this.#config.oversizedShare &&
      this.#isBrief(cell) &&
      !this.hasRecordedPeak(cell.session) &&
      !this.runsScripts(cell.session)
    );
  }

  emptiesCache(cell: Cell): boolean {
    return this.isOversized(cell) && this.#draw(RANDOM_STREAMS.tidy, cell.session) < TIDY_SHARE;
  }

  #isBrief(cell: Cell): boolean {
    return this.#trace.cells.durationMs[this.#indexOf(cell)]! <= BRIEF_MS;
  }

  #indexOf({ session, cell }: Cell): number {
    return this.#trace.sessions.firstCell[session]! + cell;
  }

  #draw(stream: RandomStream, session: number, cell = 0): number {
    return uniform(this.#config.seed, stream, session, cell, 0);
  }
}
