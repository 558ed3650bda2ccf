import pMap from 'p-map';
import { NbosError } from '../../../../core/errors.ts';
import type { IdleBatchRequest, IdleBatchStatus } from '../../../protocol/api/admin-types.ts';
import type { User } from '../../users/known-users.ts';
import type { PickDependencies } from '../dependencies.ts';
import { MINUTE_MS, MINUTES_PER_DAY } from '../kernels/lifecycle/hibernation-decision.ts';
import { OUTCOME_SHOWN_MS } from './hibernation-requests.ts';
import type { KernelControl } from './kernel-control.ts';
import type { LifecycleRunner } from './lifecycle-runner.ts';

export interface IdleBatchOptions extends PickDependencies<'table' | 'limits'> {
  kernels: KernelControl;
  lifecycle: LifecycleRunner;
}

/** Hibernates or shuts down the idle kernels that an administrator has selected. */
export class IdleBatch {
  readonly #options: IdleBatchOptions;
  #latest: IdleBatchStatus | undefined;
  /** in ms since the epoch; Infinity while a batch runs */
  #endedAt = 0;

  constructor(options: IdleBatchOptions) {
    this.#options = options;
  }

  get status(): IdleBatchStatus | undefined {
    return Date.now() - this.#endedAt > OUTCOME_SHOWN_MS ? undefined : this.#latest;
  }

  /**
   * Starts a batch, which goes on in the background.
   * @throws NbosError change-refused
   */
  start(request: IdleBatchRequest, by: User): IdleBatchStatus {
    if (this.#endedAt === Infinity)
      throw new NbosError(
        'change-refused',
        'the notebooks that were selected before are still being stopped',
        'Try again when the dashboard shows that they are done.',
      );
    const { table, limits } = this.#options;
    const ids = [...new Set(request.kernels)];
    const batch: IdleBatchStatus = {
      action: request.action,
      total: ids.length,
      done: 0,
      skipped: [],
    };
    this.#latest = batch;
    this.#endedAt = Infinity;
    const work = async (id: string): Promise<void> => {
      const reason = await this.#stop(id, request, by).catch(({ message }: Error) => message);
      if (reason === undefined) batch.done++;
      else batch.skipped.push({ id, path: table.get(id)?.meta.path ?? '', reason });
    };
    // A hundred Python processes that exit at once would starve their agent.
    void pMap(ids, work, { concurrency: limits.sleepsAtOnce }).then(() => {
      this.#endedAt = Date.now();
    });
    return batch;
  }

  /** Resolves once the kernel's process has ended, or with the reason why it was left alone. */
  async #stop(
    id: string,
    { action, idleDays }: IdleBatchRequest,
    by: User,
  ): Promise<string | undefined> {
    const { table, kernels, lifecycle } = this.#options;
    const kernel = table.get(id);
    if (kernel === undefined || kernel.isRetained) return 'it is not open';
    if (kernel.isDeletedOrHandedOver) return 'the gateway is shutting down';
    if (kernel.isJob) return 'it is a job or a terminal';
    const idleMs = kernel.isNeeded ? 0 : kernel.idleMsAt(Date.now());
    if (idleMs <= idleDays * MINUTES_PER_DAY * MINUTE_MS) return 'it was used meanwhile';
    if (action === 'shut-down') await kernels.remove(id, false, '', by);
    else if (!kernel.isHibernatedOrArchived) await kernels.hibernate(kernel, true, by);
    await lifecycle.until(kernel, () => !kernel.isFallingAsleep);
    return undefined;
  }
}
