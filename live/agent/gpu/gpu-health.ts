import type { Logger } from 'pino';
import type { UnfitGpu } from '../../protocol/wire/unfit-gpu.ts';
import type { GpuAccessControl, GpuHealthProblem } from './access-control-types.ts';
import type { GpuAccessGuard } from './gpu-access-guard.ts';

export interface GpuHealthCheckLimits {
  readonly gpuCheckMs: number;
  readonly gpuChecks: number;
  readonly gpuForeignMb: number;
}

/** A host with healthy GPUs and no kernel is checked this many times less often. */
const IDLE_FACTOR = 6;

/** Results of the recent health checks of one GPU. */
interface Judgement {
  /**
   * The problem that the latest health check found with the GPU, or undefined if there was none.
   */
  latest: GpuHealthProblem | undefined;
  /** Number of consecutive health checks with the same result as the latest one. */
  polls: number;
  /** The GPU's problem as reported to the gateway, or undefined while the GPU counts as healthy. */
  told: GpuHealthProblem | undefined;
}

/**
 * Checks the health of this host's GPUs periodically, even while they are unused. A dead GPU is
 * excluded at once. Any other change, including recovery, needs several consecutive checks: a
 * foreign program may be about to end, and a driver that fails to answer once may only be busy.
 */
export class GpuHealthMonitor {
  readonly #guard: GpuAccessGuard;
  readonly #access: GpuAccessControl | undefined;
  readonly #limits: GpuHealthCheckLimits;
  readonly #log: Logger;
  readonly #gpus: Judgement[];
  #polledAt = Number.NEGATIVE_INFINITY;
  #isPolling = false;

  constructor(
    guard: GpuAccessGuard,
    access: GpuAccessControl | undefined,
    limits: GpuHealthCheckLimits,
    log: Logger,
  ) {
    this.#guard = guard;
    this.#access = access;
    this.#limits = limits;
    this.#log = log;
    this.#gpus = Array.from({ length: guard.gpus.count }, () => ({
      latest: undefined,
      polls: 0,
      told: undefined,
    }));
  }

  /** Returns the unfit GPUs for a heartbeat, and starts a check when one is due. */
  next(): { unfitGpus?: readonly UnfitGpu[] } {
    const { gpuCheckMs } = this.#limits;
    const isWell = this.#gpus.every(({ latest, told }) => (latest ?? told) === undefined);
    const pauseMs = gpuCheckMs * (isWell && this.#guard.users().length === 0 ? IDLE_FACTOR : 1);
    if (gpuCheckMs > 0 && !this.#isPolling && performance.now() - this.#polledAt >= pauseMs) {
      this.#isPolling = true;
      void this.poll().finally(() => {
        this.#isPolling = false;
        this.#polledAt = performance.now();
      });
    }
    const unfit = this.#gpus.flatMap(({ told }, gpu) =>
      told === undefined ? [] : [{ gpu, ...told, cells: this.#guard.gpus.cellsOn(gpu) }],
    );
    return unfit.length === 0 ? {} : { unfitGpus: unfit };
  }

  async poll(): Promise<void> {
    const { gpus } = this.#guard;
    try {
      const found = await this.#access?.check?.(this.#guard.users(), this.#limits.gpuForeignMb);
      found?.forEach((finding, gpu) => {
        // Ignore a seemingly foreign process on a leased GPU, because the cell may have started it.
        const isOurs = typeof finding === 'object' && finding.cause === 'foreign';
        if (finding === 'unknown' || (isOurs && gpus.cellsOn(gpu).length > 0)) return;
        this.#judge(gpu, finding === 'nothing' ? undefined : finding);
      });
    } catch (error) {
      const reason = `its health check failed: ${(error as Error).message}`;
      // After a driver update, nvidia-smi fails while processes that have started CUDA work on.
      for (const gpu of this.#gpus.keys())
        if (gpus.residentsOn(gpu).length + gpus.awaitedBy(gpu).length === 0)
          this.#judge(gpu, { cause: 'doubtful', reason });
    }
    const unfit = (isDead: boolean): number[] =>
      [...this.#gpus.keys()].filter((gpu) => {
        const { told } = this.#gpus[gpu]!;
        return told !== undefined && (told.cause === 'dead') === isDead;
      });
    gpus.avoid(unfit(true), unfit(false));
  }

  #judge(gpu: number, finding: GpuHealthProblem | undefined): void {
    const judgement = this.#gpus[gpu]!;
    const { latest, polls, told } = judgement;
    judgement.polls = latest?.cause === finding?.cause ? polls + 1 : 1;
    judgement.latest = finding;
    if (finding?.cause === told?.cause) {
      // The problem is already reported. Refresh its text, which may name another process by now.
      judgement.told = finding;
      return;
    }
    if (finding?.cause !== 'dead' && judgement.polls < this.#limits.gpuChecks) return;
    judgement.told = finding;
    if (finding === undefined) this.#log.info({ gpu }, 'a GPU is well again');
    else this.#log.warn({ gpu, ...finding }, 'a GPU is not to be used');
  }
}
