import type { Config } from '../core/config/options.ts';
import type { ExecuteCell, GpuHandoverPlan } from '../core/effects.ts';
import type { GpuHandoverReport, ProcessEvictionInfo } from '../core/state/idle-gpu-state.ts';
import type { SimulatedCellRun } from './cell-run.ts';
import type { GpuUsageModel } from './chance/gpu-usage-model.ts';
import type { LatencyModel } from './chance/latency.ts';
import type { SessionDataSizes } from './chance/session-data-sizes.ts';
import { HostDisk } from './host-disk.ts';

const BYTES_PER_MB = 1e6;

/**
 * Computes how long saves and the steps of `planHandover` take. Assumes that every GPU cell changes
 * its whole model.
 */
export class GpuHandoverTimeModel {
  readonly #config: Config;
  readonly #latencies: LatencyModel;
  readonly #traits: SessionDataSizes;
  readonly #habits: GpuUsageModel;
  /** by session: number of the latest cell that ran on GPUs; -1 before the first */
  readonly #cell: Int32Array;
  /** by session: id of the container in which its latest GPU cell ran; -1 before the first */
  readonly #container: Int32Array;
  /**
   * for each session: when the latest write of its kernel's variables began; Infinity while saving
   * is put off
   */
  readonly #writingAt: Float64Array;
  /**
   * for each session: when a postponed save of its kernel's variables starts, unless a cell comes
   * first
   */
  readonly #idleAt: Float64Array;
  /**
   * For each session: the time that saving its kernel's variables may take. The budget is the
   * fraction `saveShare` of the run time of the session's cells since the last save.
   */
  readonly #creditMs: Float64Array;
  /** by session: when its process has finished parking or restarting */
  readonly #settledAt: Float64Array;
  readonly #diskOfHost: HostDisk[] = [];
  /** by session: the disk that takes its saves; undefined before its first save */
  readonly #disk: (HostDisk | undefined)[];

  constructor(
    config: Config,
    sessions: number,
    latencies: LatencyModel,
    traits: SessionDataSizes,
    habits: GpuUsageModel,
  ) {
    this.#config = config;
    this.#habits = habits;
    this.#latencies = latencies;
    this.#traits = traits;
    this.#cell = new Int32Array(sessions).fill(-1);
    this.#container = new Int32Array(sessions).fill(-1);
    this.#writingAt = new Float64Array(sessions).fill(Number.NEGATIVE_INFINITY);
    this.#idleAt = new Float64Array(sessions);
    this.#creditMs = new Float64Array(sessions);
    this.#settledAt = new Float64Array(sessions);
    this.#disk = new Array(sessions).fill(undefined);
  }

  /**
   * Time from `now` until the cell's model is on its GPUs, including the time to free those GPUs.
   */
  loadMs({ session, cell, container }: ExecuteCell, plan: GpuHandoverPlan, now: number): number {
    const config = this.#config;
    const isCurrent = this.#container[session] === container;
    let ms = this.clearMs(session, plan, now);
    const { start } = plan;
    const isInPlace = isCurrent && (start === 'kept' || start === 'restored');
    // The cell comes before a save that was put off.
    if (isInPlace && this.#isPutOff(session)) this.#disk[session]?.cancel(session, now);
    if (start === 'kept' && isCurrent) return Math.round(ms);
    if (start === 'restored') ms += config.unparkMs + this.#modelMb(session) / config.unparkGbPerS;
    if (start === 'restored' && isCurrent) return Math.round(ms);
    let ownMs = this.untilSavedMs(session, now);
    if (start === 'rebuilt') ownMs += config.processEndMs + config.rebuildMs;
    const modelMb = this.#traits.modelMb(session, cell);
    const startedMs = start === 'kept' || start === 'restored' ? config.deviceStartMs : 0;
    const readMs = (1000 * this.#modelMb(session)) / config.stateLoadMbPerS;
    const loadMs = readMs + this.#latencies.deviceLoadMs(modelMb) - startedMs;
    return Math.round(Math.max(ms, ownMs) + Math.max(0, loadMs));
  }

  /** Time until the other processes have freed the GPUs. They do so in parallel. */
  clearMs(session: number, { steps, claim }: GpuHandoverPlan, now: number): number {
    let clearMs = claim === undefined ? 0 : Math.max(0, this.#settledAt[session]! - now);
    let copyMs = 0;
    for (const { kind, of } of steps) {
      if (of === session || kind === 'trim') continue;
      if (kind === 'copy')
        copyMs = this.#isPutOff(of) && now < this.#idleAt[of]! ? this.#copyMs(of) : 0;
      else if (kind === 'save') this.#startSave(of, now);
      else {
        const ms = kind === 'park' ? copyMs + this.#parkMs(of) : this.#endMs(of, now);
        this.#settledAt[of] = now + ms + (kind === 'end' ? this.#config.rebuildMs : 0);
        clearMs = Math.max(clearMs, ms);
      }
    }
    return clearMs;
  }

  /** Time until an idle process is saved and verified, so that it may end by choice. */
  untilVerifiedMs(session: number, now: number): number {
    const { rebuildMs, stateLoadMbPerS } = this.#config;
    const verifyMs = rebuildMs + (1000 * this.#modelMb(session)) / stateLoadMbPerS;
    return Math.round(this.untilSavedMs(session, now) + verifyMs);
  }

  /** Records that the session's saved process begins to restart. */
  restarted(session: number, now: number): void {
    this.#settledAt[session] = now + this.#config.processEndMs + this.#config.rebuildMs;
  }

  canPark(session: number): boolean {
    return this.#config.parking && this.#latencies.canPark(session);
  }

  canRestart(session: number): boolean {
    return !this.#latencies.isPinned(session) && !this.#habits.stays(session);
  }

  /** GPU memory that a running cell uses: the size of its model, excluding CUDA contexts. */
  runningMb({ session, cell }: SimulatedCellRun): number {
    return this.#traits.modelMb(session, cell);
  }

  suspendMs(run: SimulatedCellRun): number {
    return Math.round(this.#config.parkMs + this.runningMb(run) / this.#config.parkGbPerS);
  }

  resumeMs(run: SimulatedCellRun, plan: GpuHandoverPlan | undefined, now: number): number {
    const { unparkMs, unparkGbPerS } = this.#config;
    const clearMs = plan === undefined ? 0 : this.clearMs(run.session, plan, now);
    if (run.isQueued && plan?.start !== 'restored') return Math.round(clearMs);
    return Math.round(clearMs + unparkMs + this.runningMb(run) / unparkGbPerS);
  }

  #parkMs(session: number): number {
    return this.#config.parkMs + this.#modelMb(session) / this.#config.parkGbPerS;
  }

  #endMs(session: number, now: number): number {
    return this.untilSavedMs(session, now) + this.#config.processEndMs;
  }

  #isPutOff(session: number): boolean {
    return this.#writingAt[session] === Number.POSITIVE_INFINITY;
  }

  #startSave(session: number, now: number): void {
    if (!this.#isPutOff(session)) return;
    const idleAt = this.#idleAt[session]!;
    this.#writingAt[session] = Math.min(now, idleAt) + this.#copyMs(session);
    this.#creditMs[session] = 0;
    if (now < idleAt)
      this.#disk[session]?.write(session, this.#writingAt[session]!, this.#writeMs(session));
  }

  /** Time until the session's state is saved. Starts the save if it was put off. */
  untilSavedMs(session: number, now: number): number {
    this.#startSave(session, now);
    const doneAt =
      this.#disk[session]?.doneAt(session) ?? this.#writingAt[session]! + this.#writeMs(session);
    return Math.max(0, doneAt - now);
  }

  /**
   * Time to copy the model off the GPU after a cell, in order to save it; 0 if saving is put off.
   */
  unloadMs({ session, cell, workMs }: SimulatedCellRun): number {
    if (this.#config.gpuSharing === 'plain' || this.#copiesAfterReply) return 0;
    const copyMs = this.#latencies.deviceUnloadMs(this.#traits.modelMb(session, cell));
    return this.#savesAfter(session, cell, workMs, copyMs) ? copyMs : 0;
  }

  /** Where GPUs are shared, a cell is answered before its model is copied to host memory. */
  get #copiesAfterReply(): boolean {
    return this.#config.gpuSharing === 'managed';
  }

  #savesAfter(session: number, cell: number, workMs: number, copyMs: number): boolean {
    const { largeStateMb, saveShare } = this.#config;
    if (this.#traits.stateBytes(session, cell) <= largeStateMb * BYTES_PER_MB) return true;
    return this.#creditMs[session]! + saveShare * workMs >= copyMs + this.#writeMs(session, cell);
  }

  /**
   * Records the end of a run on GPUs. Returns how much GPU memory the process keeps, and whether it
   * can be parked or restarted.
   */
  released(run: SimulatedCellRun, now: number): ProcessEvictionInfo {
    const { session } = run;
    this.#cell[session] = run.cell;
    this.#container[session] = run.container;
    if (this.#config.gpuSharing !== 'plain') this.#planSave(run, now);
    return {
      usedMb: this.#modelMb(session),
      canPark: this.canPark(session),
      canRestart: this.canRestart(session),
    };
  }

  #planSave({ session, cell, host, workMs }: SimulatedCellRun, now: number): void {
    const copyMs = this.#copyMs(session);
    const saves = this.#savesAfter(session, cell, workMs, copyMs);
    const { saveShare, saveIdleMs } = this.#config;
    this.#idleAt[session] = now + saveIdleMs;
    this.#creditMs[session] = saves ? 0 : this.#creditMs[session]! + saveShare * workMs;
    const copiedAt = this.#copiesAfterReply ? now + copyMs : now;
    this.#writingAt[session] = saves ? copiedAt : Number.POSITIVE_INFINITY;
    const disk = (this.#diskOfHost[host] ??= new HostDisk());
    disk.advance(now);
    disk.write(session, saves ? copiedAt : now + saveIdleMs + copyMs, this.#writeMs(session));
    this.#disk[session] = disk;
  }

  #modelMb(session: number): number {
    const cell = this.#cell[session]!;
    return cell === -1 ? 0 : this.#traits.modelMb(session, cell);
  }

  #copyMs(session: number): number {
    return Math.round(this.#modelMb(session) / this.#config.deviceToHostGbPerS);
  }

  #writeMs(session: number, cell = this.#cell[session]!): number {
    const bytes = this.#traits.stateBytes(session, cell);
    return this.#latencies.stateWriteMs(bytes, session, cell, 0);
  }
}

/**
 * Converts the scheduler's plan for a cell's GPUs to the report that a real host would send.
 * Undefined if no process is parked, restarted, restored or rebuilt.
 */
export function handoverWorkOf({ start, steps }: GpuHandoverPlan): GpuHandoverReport | undefined {
  if (steps.length === 0) return undefined;
  const parkings = steps.filter(({ kind }) => kind === 'park').length;
  const restarts = steps.filter(({ kind }) => kind === 'end').length - Number(start === 'rebuilt');
  const process = start === 'reloaded' ? 'rebuilt' : start === 'new' ? 'kept' : start;
  if (process === 'kept' && parkings + restarts === 0) return undefined;
  return { process, parkings, restarts };
}
