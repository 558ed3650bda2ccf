import { isDeepStrictEqual } from 'node:util';
import { buildStreamNote } from '../../../protocol/jupyter/user-notes.ts';
import type { UserResourceUsage } from '../../../protocol/wire/user-resource-usage.ts';
import type { MessageDelivery } from '../delivery/delivery.ts';
import type { PickDependencies } from '../dependencies.ts';
import { requestHeaderOf } from '../kernels/cell.ts';
import type { QuotaEnforcer } from '../quotas.ts';

export interface UserLoadDependencies extends PickDependencies<'table' | 'links' | 'log'> {
  quotas: QuotaEnforcer;
  delivery: MessageDelivery;
}

/** Corrects the limits that a host applies to its users, and tells those who have lost a process. */
export function handleUserLoadReport(
  parts: UserLoadDependencies,
  host: string,
  loads: readonly UserResourceUsage[],
): void {
  for (const load of loads) {
    const { user } = load;
    const limits = parts.quotas.hostLimitsOf(user);
    if (!isDeepStrictEqual(limits, load.limits))
      parts.links.notify(host, { t: 'user-limits', user, limits });
    if (load.oomKills > 0) notifyKill(parts, host, load);
  }
}

/** Linux does not say which kernel the process belonged to, so all of the user's notebooks are told. */
function notifyKill(
  { table, delivery, log }: UserLoadDependencies,
  host: string,
  load: UserResourceUsage,
): void {
  const { user, oomKills, limits } = load;
  log.warn({ user, host, oomKills }, 'processes of a user were killed for lack of memory');
  const limit =
    limits.memoryMb > 0 ? `You had reached your limit of ${limits.memoryMb} MB, or the` : 'The';
  const text =
    `one of your processes on ${host} was killed for lack of memory. ${limit} server ` +
    'ran out, which costs its largest user a process. Use fewer workers, or close other notebooks.';
  for (const kernel of table) {
    const { meta, running, notices, isJob, isRetained } = kernel;
    if (meta.userId !== user || isJob || isRetained || kernel.servingReplica()?.host !== host)
      continue;
    if (running !== undefined)
      delivery.broadcast(
        kernel,
        buildStreamNote('memory', text, requestHeaderOf(running), kernel.id),
        running.cell,
      );
    else if (!notices.has('memory')) notices.add({ kind: 'memory', text });
  }
}
