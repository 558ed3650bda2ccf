import { backoffMs } from '../../../core/backoff.ts';
import { inBackground } from '../../async/background.ts';
import { isOverWithin } from '../../async/within.ts';
import type { ParkingStatus } from '../../wire/gpu-memory.ts';
import type { AgentLimits } from '../limits.ts';
import type { Logger } from '../raft/options.ts';
import type { GpuMeter } from './ledger/gpu-meter.ts';
import type { HostGpus } from './ledger/host-gpus.ts';

/**
 * What a trial has shown about parking on one model of GPU. `untried`: the trial did not get as far
 * as an answer. `failed` is tried again after a while, and `impossible` is not.
 */
export type Verdict =
  | { readonly is: 'passed'; readonly whyNoRoom?: string }
  | { readonly is: 'untried' | 'failed' | 'impossible'; readonly reason: string };

/** Runs trials of parking, and stores their verdicts. No method rejects. */
export interface ParkingTrials {
  /** The model of each GPU. */
  readonly models: readonly string[];
  /** Why this host has no library with which allocations ask for room, once that is known. */
  readonly missingLibrary: string | undefined;
  /** The verdict that is known without a trial, if any. */
  recall(model: string): Promise<Verdict | undefined>;
  forget(model: string): Promise<void>;
  /** Resolves once the trial's kernel has left the GPU. */
  run(gpu: number, signal: AbortSignal): Promise<Verdict>;
}

interface ProofParts {
  readonly gpus: HostGpus;
  readonly meter: GpuMeter;
  readonly limits: AgentLimits;
  readonly log: Logger;
  /** Absent for GPUs without NVIDIA's driver, where there is nothing to prove. */
  readonly trials: ParkingTrials | undefined;
  /** Reads the driver, and sends the host's status to the gateway. */
  refresh(): Promise<void>;
}

interface Model {
  verdict: Verdict;
  retryAt: number;
  retries: number;
}

/** The GPU memory that a trial fills and compares. */
export const TRIAL_MB = 32;
/** Beside a running cell, a trial begins only if it leaves this much free. */
const MIN_SPARE_MB = 1_024;
/** The pause after a trial without an answer. It doubles each time. */
const RETRY_MS = 10_000;
const MAX_RETRY_MS = 24 * 3_600_000;
const WAITING: Verdict = { is: 'untried', reason: '' };

/**
 * Decides whether this host parks processes. It does so only after a throwaway kernel has survived
 * parking on each model of GPU, so that a faulty driver costs no user's work.
 */
export class ParkingProof {
  readonly #parts: ProofParts;
  readonly #models = new Map<string, Model>();
  readonly #recalled: Promise<unknown>;
  #running: { gpu: number; stop: AbortController; ended: Promise<void> } | undefined;
  /** Kernels whose checkpoint has failed since the last successful restore on this host. */
  readonly #failedKernels = new Set<string>();
  #pausedUntil = 0;
  #isClosed = false;

  constructor(parts: ProofParts) {
    this.#parts = parts;
    const { trials, limits } = parts;
    const names = new Set(limits.parking === 1 ? trials?.models : []);
    this.#recalled = Promise.all(
      Array.from(names, async (name) => {
        const model: Model = { verdict: WAITING, retryAt: Infinity, retries: 0 };
        this.#models.set(name, model);
        const known = await trials!.recall(name);
        if (known === undefined) model.retryAt = 0;
        else this.#settle(name, known);
      }),
    );
  }

  get isOn(): boolean {
    return this.status.state === 'on';
  }

  get status(): ParkingStatus {
    if (this.#parts.limits.parking !== 1)
      return { state: 'off', reason: 'the option parking is false, or the GPUs use host memory' };
    if (performance.now() < this.#pausedUntil)
      return { state: 'off', reason: 'the checkpoints of several kernels in a row have failed' };
    for (const { verdict } of this.#models.values()) {
      if (verdict.is === 'passed') continue;
      if (this.#running && verdict.is === 'untried') return { state: 'trying' };
      return verdict === WAITING ? { state: 'waiting' } : { state: 'off', reason: verdict.reason };
    }
    return { state: 'on' };
  }

  /** Why this host's kernels cannot ask for room, if they cannot. */
  get whyNoRoom(): string | undefined {
    if (this.#parts.trials?.missingLibrary) return this.#parts.trials.missingLibrary;
    for (const { verdict } of this.#models.values())
      if (verdict.is === 'passed' && verdict.whyNoRoom) return verdict.whyNoRoom;
    return undefined;
  }

  /** Begins a trial that is due, on the emptiest GPU that no cell has to itself. */
  poll(): void {
    const { gpus, meter } = this.#parts;
    if (!this.#models.size || this.#running) return;
    const [gpu] = gpus
      .holders()
      .flatMap((holder, id) => (holder === undefined && this.#isDue(id) ? [id] : []))
      .filter((id) => this.#hasRoom(id, gpus.leasing(id).length > 0 ? MIN_SPARE_MB : 0))
      .sort((a, b) => meter.freeMb(b) - meter.freeMb(a));
    if (gpu !== undefined) this.#begin(gpu);
  }

  /**
   * Resolves when no trial is on these GPUs, after at most `gpuFreeMs`. If the caller has them
   * `alone`, a trial that is due runs first: with a queue of jobs, it would never find a free GPU.
   */
  async clear(ids: readonly number[], alone: boolean): Promise<void> {
    if (!this.#models.size) return;
    const { gpuFreeMs } = this.#parts.limits;
    await isOverWithin(this.#recalled, gpuFreeMs);
    const gpu = ids.find((id) => alone && this.#isDue(id) && this.#hasRoom(id, 0));
    if (gpu !== undefined && !this.#running) this.#begin(gpu);
    const running = this.#running;
    if (running && ids.includes(running.gpu) && !(await isOverWithin(running.ended, gpuFreeMs)))
      await this.giveWay(ids);
  }

  /** Ends a trial on one of these GPUs, because a user needs its memory. False if there is none. */
  async giveWay(ids: readonly number[]): Promise<boolean> {
    const running = this.#running;
    if (running === undefined || !ids.includes(running.gpu)) return false;
    running.stop.abort();
    await isOverWithin(running.ended, this.#parts.limits.gpuFreeMs);
    return true;
  }

  restored(): void {
    this.#failedKernels.clear();
  }

  /**
   * A failed restore has cost a user's process, so the trial must pass again. Failures in several
   * kernels stop parking for a while even then: their cause may be one that the trial lacks.
   */
  failed(kernel: string, what: 'parked' | 'restored'): void {
    const { limits, log, trials } = this.#parts;
    for (const [name, model] of this.#models) {
      if (what !== 'restored' || model.verdict.is !== 'passed') continue;
      this.#models.set(name, { verdict: WAITING, retryAt: 0, retries: 0 });
      void trials!.forget(name);
    }
    if (this.#failedKernels.add(kernel).size < limits.parkingFailures) return;
    log.error(
      { kernels: [...this.#failedKernels], parkingOffMs: limits.parkingOffMs },
      'parking is switched off on this host after repeated failures; run `nbos doctor --gpu`',
    );
    this.#failedKernels.clear();
    this.#pausedUntil = performance.now() + limits.parkingOffMs;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#running) await this.giveWay([this.#running.gpu]);
  }

  #isDue(gpu: number): boolean {
    const { gpus, trials } = this.#parts;
    const { retryAt = Infinity } = this.#models.get(trials!.models[gpu]!) ?? {};
    const isWell = !gpus.isDead(gpu) && !gpus.isUnwelcome(gpu);
    return !this.#isClosed && isWell && performance.now() >= retryAt;
  }

  #hasRoom(gpu: number, spareMb: number): boolean {
    const { meter, limits } = this.#parts;
    return meter.isCurrent && meter.freeMb(gpu) >= limits.gpuContextMb + TRIAL_MB + spareMb;
  }

  #begin(gpu: number): void {
    const { trials, log, refresh } = this.#parts;
    const stop = new AbortController();
    const ended = trials!.run(gpu, stop.signal).then((verdict) => {
      this.#running = undefined;
      if (this.#isClosed) return;
      this.#settle(trials!.models[gpu]!, verdict);
      return refresh();
    });
    this.#running = { gpu, stop, ended };
    inBackground(log, 'the end of a trial of parking was not reported', ended);
  }

  #settle(name: string, verdict: Verdict): void {
    const { limits, log } = this.#parts;
    const { verdict: before, retries: earlier } = this.#models.get(name)!;
    const retries = before.is === verdict.is ? earlier : 0;
    const firstMs = {
      untried: RETRY_MS,
      failed: limits.parkingOffMs,
      passed: undefined,
      impossible: undefined,
    }[verdict.is];
    const waitMs = firstMs === undefined ? Infinity : backoffMs(firstMs, retries, MAX_RETRY_MS);
    this.#models.set(name, { verdict, retries: retries + 1, retryAt: performance.now() + waitMs });
    if (verdict.is !== 'passed')
      log.warn({ model: name, reason: verdict.reason }, 'parking is off');
  }
}
