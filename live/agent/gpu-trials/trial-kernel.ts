import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import { withTimeout } from '../../../util/async/with-timeout.ts';
import type { KernelMeta } from '../../protocol/log/entries.ts';
import type { GpuAccessControl, GpuConsumer } from '../gpu/access-control-types.ts';
import { toCudaDeviceNumbers } from '../gpu/cuda-numbering.ts';
import { TRIAL_GPU_MEMORY_MB } from '../gpu/gpu-feature-gate.ts';
import type { ProcessGpuClient, VisibleGpuNumbers } from '../kernel/kernel-gpu-operations.ts';
import type { KernelEvents, KernelRuntime } from '../kernel/runtime.ts';
import { runTrialCell, throwawayKernelMeta } from './throwaway-kernel.ts';

/** The driver is considered hung if it takes longer to fill, park or restore a few megabytes. */
export const MAX_TRIAL_STEP_MS = 60_000;
const MAX_FREEING_MS = 5_000;
const POLL_MS = 50;

export interface TrialKernelDependencies {
  readonly access: GpuAccessControl;
  /** Creates a kernel's runtime, as for a user's kernel. */
  makeRuntime(meta: KernelMeta, events: KernelEvents): KernelRuntime;
  removeFiles(kernel: string): Promise<void>;
}

/** The throwaway kernel of one trial, on one GPU. Its steps reject when the trial is aborted. */
export class TrialKernel {
  readonly shown: VisibleGpuNumbers;
  /**
   * How many failed GPU allocations of the trial's kernel have asked the agent to free memory. The
   * trial refuses every such request.
   */
  requests = 0;
  readonly #parts: TrialKernelDependencies;
  readonly #gpu: number;
  readonly #signal: AbortSignal;
  readonly #aborted: Promise<never>;
  readonly #meta = throwawayKernelMeta();
  readonly #runtime: KernelRuntime;

  constructor(
    parts: TrialKernelDependencies,
    gpu: number,
    signal: AbortSignal,
    hasStandIn: boolean,
  ) {
    this.#parts = parts;
    this.#gpu = gpu;
    this.#signal = signal;
    this.shown = toCudaDeviceNumbers(parts.access, false, [gpu]);
    this.#aborted = once(signal, 'abort').then(() =>
      Promise.reject(trialFailedError('a user needed the GPU')),
    );
    this.#aborted.catch(() => undefined);
    this.#runtime = parts.makeRuntime(this.#meta, {
      message: () => undefined,
      saved: () => undefined,
      died: () => undefined,
      gpuRoom: {
        isProven: () => hasStandIn,
        neighbours: async () => ({ idleMb: 0, busyMb: 0 }),
        neighboursHeldMb: async () => 0,
        make: async () => {
          this.requests++;
          return false;
        },
      },
    });
  }

  get user(): GpuConsumer {
    return { id: this.#meta.kernel, pid: this.#runtime.pid };
  }

  /** Starts the kernel, and leases it the GPU. */
  async start(): Promise<ProcessGpuClient> {
    const { access } = this.#parts;
    this.#signal.throwIfAborted();
    // Do not use `step`: the start has its own timeouts, and may wait for the gateway or an image.
    await Promise.race([this.#runtime.start(), this.#aborted]);
    const cuda = this.#runtime.cards;
    if (cuda === undefined) throw trialFailedError('its kernel has no helper');
    await this.step(access.started(this.user));
    await this.step(access.lease(this.user, [this.#gpu]));
    return cuda;
  }

  step<Result>(work: Promise<Result>, limitMs = MAX_TRIAL_STEP_MS): Promise<Result> {
    const hung = () => new NbosError('kernel-timeout', `no answer in ${limitMs / 1000} s`);
    return withTimeout(Promise.race([work, this.#aborted]), limitMs, hung);
  }

  /** Runs a statement that calls the helper's gpu/trial.py. Returns its error, or '' on success. */
  cell(statement: string, limitMs?: number): Promise<string> {
    return this.step(runTrialCell(this.#runtime, this.shown.devices, statement), limitMs);
  }

  async heldMb(): Promise<number> {
    return (
      (await this.step(this.#parts.access.heldMb?.(this.user) ?? Promise.resolve(0))) ||
      TRIAL_GPU_MEMORY_MB
    );
  }

  async freeMb(): Promise<number | undefined> {
    return (await this.step(this.#parts.access.freeMb?.() ?? Promise.resolve([])))[this.#gpu];
  }

  async isFreed(user = this.user): Promise<boolean> {
    const giveUpAt = performance.now() + MAX_FREEING_MS;
    while (((await this.#parts.access.leftMb?.(this.#gpu, [user])) ?? 0) >= TRIAL_GPU_MEMORY_MB) {
      if (performance.now() >= giveUpAt) return false;
      await sleep(POLL_MS);
    }
    return true;
  }

  async end(): Promise<void> {
    const last = this.user;
    await this.#runtime.stop(true);
    await this.#parts.removeFiles(last.id);
    if (last.pid !== 0) await this.isFreed(last);
  }
}

export function trialFailedError(reason: string): NbosError {
  return new NbosError('gpu-unusable', reason);
}

export function throwIfTrialFailed(error: string): void {
  if (error !== '') throw trialFailedError(error);
}
