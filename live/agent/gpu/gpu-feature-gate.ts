import { backoffMs } from '../../../core/backoff.ts';
import { runInBackground } from '../../../util/async/background.ts';
import { finishesWithin } from '../../../util/async/with-timeout.ts';
import { CUDA_SHIM_PENDING_TEXT, type ParkingStatus } from '../../protocol/wire/gpu-memory.ts';
import type { AgentLimits } from '../limits.ts';
import type { Logger } from '../raft/options.ts';
import type { GpuConsumer } from './access-control-types.ts';
import type { GpuMemoryMeter } from './ledger/gpu-meter.ts';
import type { HostGpuLedger } from './ledger/host-gpu-ledger.ts';

/** The features that a host tests before using them: parking, and the stand-in for libcuda.so.1. */
export type TrialFeature = 'stand-in' | 'parking';

/**
 * The result of a trial on one GPU model. `untried` means that the trial reached no conclusion. A
 * `failed` trial is repeated after a while, and an `impossible` trial is not.
 */
export type TrialVerdict =
  | { readonly kind: 'passed'; readonly whyNoExportable?: string }
  | { readonly kind: 'untried' | 'failed' | 'impossible'; readonly reason: string };

/**
 * Tests whether parking and waiting for memory work with a host's driver, and stores the results.
 * No method rejects.
 */
export interface GpuFeatureTester {
  /** The model of each GPU. */
  readonly models: readonly string[];
  /** The process of the trial that is under way, if any. */
  users(): GpuConsumer[];
  /** The verdict that is known without a trial, if any. */
  recall(subject: TrialFeature, model: string): Promise<TrialVerdict | undefined>;
  /** Forgets the verdict on parking. */
  forget(model: string): Promise<void>;
  /** Resolves once the trial's kernel has left the GPU. */
  run(
    subject: TrialFeature,
    gpu: number,
    signal: AbortSignal,
    isStandInProven: boolean,
  ): Promise<TrialVerdict>;
}

interface ProofParts {
  readonly gpus: HostGpuLedger;
  readonly meter: GpuMemoryMeter;
  readonly limits: AgentLimits;
  readonly log: Logger;
  /** Absent for GPUs without NVIDIA's driver, where there is nothing to prove. */
  readonly trials: GpuFeatureTester | undefined;
  /** Reads the driver, and sends the host's status to the gateway. */
  refresh(): Promise<void>;
}

interface Model {
  verdict: TrialVerdict;
  retryAt: number;
  retries: number;
}

/** The GPU memory that a trial fills and compares. */
export const TRIAL_GPU_MEMORY_MB = 32;
/** The pause after a trial without an answer. It doubles each time. */
const RETRY_MS = 10_000;
const MAX_RETRY_MS = 24 * 3_600_000;
/**
 * How long a cell waits for a first trial of parking. A trial never runs beside a cell,
 * so one that is cut short may leave parking off until the cell ends.
 */
const MAX_FIRST_TRIAL_MS = 60_000;
const WAITING: TrialVerdict = { kind: 'untried', reason: '' };

interface Running {
  readonly subject: TrialFeature;
  readonly gpu: number;
  readonly stop: AbortController;
  readonly ended: Promise<void>;
}

/**
 * Decides whether this host parks processes, and whether its kernels load the libcuda.so.1
 * stand-in. Each feature is enabled only after a trial on every GPU model of the host, so that a
 * faulty driver cannot destroy a user's work.
 */
export class GpuFeatureGate {
  readonly #parts: ProofParts;
  /**
   * The state of the trials by subject, and then by GPU model. Subjects are tried in this order.
   */
  readonly #models: Record<TrialFeature, Map<string, Model>> = {
    'stand-in': new Map(),
    parking: new Map(),
  };
  readonly #recalled: Promise<unknown>;
  #running: Running | undefined;
  /** Kernels whose checkpoint has failed since the last successful restore on this host. */
  readonly #failedKernels = new Set<string>();
  /** Kernels that have a lease, and wait in `clear` before they use it. */
  readonly #waiting = new Set<string>();
  #pausedUntil = 0;
  #isClosed = false;

  constructor(parts: ProofParts) {
    this.#parts = parts;
    const { limits } = parts;
    this.#recalled = Promise.all([
      limits.askForRoom > 0 && this.#recall('stand-in'),
      limits.parking === 1 && this.#recall('parking'),
    ]);
  }

  #recall(subject: TrialFeature): Promise<unknown> {
    const { trials } = this.#parts;
    return Promise.all(
      Array.from(new Set(trials?.models), async (name) => {
        const model: Model = { verdict: WAITING, retryAt: Infinity, retries: 0 };
        this.#models[subject].set(name, model);
        const known = await trials!.recall(subject, name);
        if (known === undefined) model.retryAt = 0;
        else this.#settle(subject, name, known);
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
    const verdict = this.#firstOpen('parking');
    if (verdict === undefined) {
      const { whyNoExportable } = this;
      return { state: 'on', ...(whyNoExportable && { whyNoExportable }) };
    }
    if (this.#running && verdict.kind === 'untried') return { state: 'trying' };
    return verdict === WAITING ? { state: 'waiting' } : { state: 'off', reason: verdict.reason };
  }

  /** Why this host does not park processes with exportable GPU memory; undefined if it does. */
  get whyNoExportable(): string | undefined {
    for (const { verdict } of this.#models.parking.values())
      if (verdict.kind === 'passed' && verdict.whyNoExportable) return verdict.whyNoExportable;
    return undefined;
  }

  /** Why this host's kernels cannot ask for room, if they cannot. */
  get whyNoRoom(): string | undefined {
    const { limits, trials } = this.#parts;
    // No trial has run, so kernels must not load the stand-in even if the option has changed since.
    if (trials && limits.askForRoom === 0) return 'the agent has started with askForRoom=0';
    const verdict = this.#firstOpen('stand-in');
    return verdict === WAITING ? CUDA_SHIM_PENDING_TEXT : verdict?.reason;
  }

  /** The verdict of the first GPU model that has not passed the trial, if any. */
  #firstOpen(subject: TrialFeature): Exclude<TrialVerdict, { kind: 'passed' }> | undefined {
    for (const { verdict } of this.#models[subject].values())
      if (verdict.kind !== 'passed') return verdict;
    return undefined;
  }

  get #hasTrials(): boolean {
    return this.#models.parking.size + this.#models['stand-in'].size > 0;
  }

  /** Begins a trial that is due, on the emptiest GPU on which no cell runs. */
  poll(): void {
    const { gpus, meter } = this.#parts;
    if (!this.#hasTrials || this.#running) return;
    const [gpu] = Array.from({ length: gpus.count }, (_, id) => id)
      .filter((id) => this.#mayBeginOn(id))
      .sort((a, b) => meter.freeMb(b) - meter.freeMb(a));
    if (gpu !== undefined) this.#begin(gpu);
  }

  /**
   * Call before the kernel uses its lease. Resolves when no trial is on these GPUs. A trial that is
   * due runs first, because on a busy host it would never find a free GPU.
   */
  async clear(kernel: string, ids: readonly number[]): Promise<void> {
    if (!this.#hasTrials || ids.length === 0) return;
    this.#waiting.add(kernel);
    try {
      await this.#awaitTrials(ids);
    } finally {
      this.#waiting.delete(kernel);
    }
  }

  async #awaitTrials(ids: readonly number[]): Promise<void> {
    const { meter, limits, refresh } = this.#parts;
    await finishesWithin(this.#recalled, MAX_FIRST_TRIAL_MS);
    if (!meter.isCurrent && ids.some((id) => this.#dueOn(id)))
      await finishesWithin(refresh(), limits.gpuFreeMs);
    for (let ended: Running | undefined; ;) {
      const gpu = ids.find((id) => this.#mayBeginOn(id));
      if (gpu !== undefined && !this.#running) this.#begin(gpu);
      this.poll();
      const running = this.#running;
      if (running === undefined || running === ended) return;
      // A process that starts CUDA without the stand-in cannot load it later. So wait for its first
      // verdict, on whichever GPU and however long: each step of a trial has a timeout.
      if (this.#firstOpen('stand-in') === WAITING) await running.ended;
      else if (!ids.includes(running.gpu)) return;
      else {
        const isFirst = this.#firstOpen(running.subject) === WAITING;
        const limitMs = isFirst ? MAX_FIRST_TRIAL_MS : limits.gpuFreeMs;
        if (!(await finishesWithin(running.ended, limitMs))) await this.giveWay(ids);
      }
      ended = running;
    }
  }

  /** Ends a trial on one of these GPUs, because a user needs its memory. False if there is none. */
  async giveWay(ids: readonly number[]): Promise<boolean> {
    const running = this.#running;
    if (running === undefined || !ids.includes(running.gpu)) return false;
    running.stop.abort();
    await finishesWithin(running.ended, this.#parts.limits.gpuFreeMs);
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
    for (const [name, model] of this.#models.parking) {
      if (what !== 'restored' || model.verdict.kind !== 'passed') continue;
      this.#models.parking.set(name, { verdict: WAITING, retryAt: 0, retries: 0 });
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

  /** The trial that is due on this GPU, if any. */
  #dueOn(gpu: number): TrialFeature | undefined {
    const { gpus, trials } = this.#parts;
    if (this.#isClosed || gpus.isDead(gpu) || gpus.isUnwelcome(gpu)) return undefined;
    const modelOf = (subject: TrialFeature) => this.#models[subject].get(trials!.models[gpu]!);
    const isDue = (subject: TrialFeature) =>
      performance.now() >= (modelOf(subject)?.retryAt ?? Infinity);
    if (isDue('stand-in')) return 'stand-in';
    // The parking trial must use the same libraries as users' kernels, so it waits for the first
    // verdict on the stand-in.
    return modelOf('stand-in')?.verdict !== WAITING && isDue('parking') ? 'parking' : undefined;
  }

  /** Not all of a cell's allocations can ask for room, so no trial begins beside a cell. */
  #mayBeginOn(gpu: number): boolean {
    const { gpus, meter, limits } = this.#parts;
    const hasRoom =
      meter.isCurrent && meter.freeMb(gpu) >= limits.gpuContextMb + TRIAL_GPU_MEMORY_MB;
    const isUnused = gpus.leasing(gpu).every((kernel) => this.#waiting.has(kernel));
    return hasRoom && isUnused && this.#dueOn(gpu) !== undefined;
  }

  #begin(gpu: number): void {
    const { trials, log, refresh } = this.#parts;
    const stop = new AbortController();
    const subject = this.#dueOn(gpu)!;
    const isProven = this.whyNoRoom === undefined;
    const ended = trials!.run(subject, gpu, stop.signal, isProven).then((verdict) => {
      this.#running = undefined;
      if (this.#isClosed) return;
      this.#settle(subject, trials!.models[gpu]!, verdict);
      return refresh();
    });
    this.#running = { subject, gpu, stop, ended };
    runInBackground(log, 'the end of a trial was not reported', ended);
  }

  #settle(subject: TrialFeature, name: string, verdict: TrialVerdict): void {
    const { limits, log } = this.#parts;
    const models = this.#models[subject];
    const { verdict: before, retries: earlier } = models.get(name)!;
    const retries = before.kind === verdict.kind ? earlier : 0;
    const firstMs = {
      untried: RETRY_MS,
      failed: limits.parkingOffMs,
      passed: undefined,
      impossible: undefined,
    }[verdict.kind];
    const waitMs = firstMs === undefined ? Infinity : backoffMs(firstMs, retries, MAX_RETRY_MS);
    models.set(name, { verdict, retries: retries + 1, retryAt: performance.now() + waitMs });
    if (verdict.kind === 'passed') return;
    const feature = subject === 'parking' ? 'parking' : 'asking for room';
    log.warn({ model: name, reason: verdict.reason }, `${feature} is off`);
  }
}
