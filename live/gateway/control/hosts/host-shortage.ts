import { pluralize } from '../../../../core/number-text.ts';
import type { SchedulerState } from '../../../../core/state/state.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { mayHaveSeveralVoters } from '../kernels/lifecycle/replica-count.ts';
import type { HostRegistry } from './host-registry.ts';

/**
 * Says how many hosts a kernel needs before it can run cells, as "needs 3 hosts …". Returns '' if
 * the kernel has enough hosts, or if the cluster requests more by itself.
 */
export function hostShortageText(
  state: SchedulerState,
  hosts: HostRegistry,
  kernel: LiveKernel,
): string {
  const session = state.sessions[kernel.session];
  if (!state.config.fixed || session === undefined || session.waitingSince === -1) return '';
  const { replicas } = session;
  const placed = replicas.filter((replica) => replica.state !== 'missing').length;
  // The replicas of a group are placed all at once. After that, a majority is enough.
  const ofGroup =
    placed === 0 && session.executed === 0 ? replicas.length : Math.floor(replicas.length / 2) + 1;
  const needed = mayHaveSeveralVoters(kernel) ? ofGroup : 1;
  // The scheduler avoids a host for a while after a replica failed to start or join there, and then
  // retries by itself. Count such hosts as available, because the operator need not add any.
  const retried = session.avoided.filter(
    ({ host, until }) => state.now < until && state.up.includes(host),
  );
  if (placed + retried.length >= needed) return '';
  const up = state.up.length;
  // Do not count `state.hosts`: the scheduler adds an entry whenever it replaces a lost host.
  const known = pluralize(hosts.all().length, 'host');
  return `needs ${pluralize(needed, 'host')} with room for it; ${up} of ${known} ${up === 1 ? 'is' : 'are'} up`;
}

/**
 * Tells the user that the kernel has too few hosts; '' if it has enough. Also '' if
 * the kernel has lost its Raft majority, because new hosts do not help then.
 */
export function shortageNotice(
  state: SchedulerState,
  hosts: HostRegistry,
  kernel: LiveKernel,
): string {
  const shortage = hostShortageText(state, hosts, kernel);
  if (shortage === '' || kernel.lacksMajority((host) => hosts.isUp(host))) return '';
  return `the kernel ${shortage}.`;
}

/** Whether the kernel runs a cell on the host, or has no majority of replicas without it. */
export function kernelDependsOnHost(hosts: HostRegistry, kernel: LiveKernel, id: string): boolean {
  const voters = [...kernel.members.values()].filter(({ joined }) => joined);
  const here = voters.find(({ host }) => host === id);
  if (here === undefined) return false;
  if (kernel.running?.executor === here.member && hosts.isHeard(id)) return true;
  // The store has the variables of a kernel whose process lasts only for one cell.
  if (kernel.isPerCell) return false;
  return kernel.reachable((host) => host !== id && hosts.isHeard(host)).length * 2 <= voters.length;
}
