import { basename, dirname, join } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import type { ForkAnswer, ForkRequest } from '../../../protocol/wire/fork.ts';
import type { ForkedState, ForkPointOptions } from '../../../protocol/wire/messages.ts';
import type { User } from '../../users/known-users.ts';
import type { LogProposalQueue } from '../cells/log-proposal-queue.ts';
import type { PickDependencies } from '../dependencies.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';
import type { KernelControl } from './kernel-control.ts';
import type { LifecycleRunner } from './lifecycle-runner.ts';

export interface ForkDependencies extends PickDependencies<'links' | 'limits' | 'isUp'> {
  kernels: KernelControl;
  lifecycle: LifecycleRunner;
  proposals: LogProposalQueue;
}

/**
 * Forks a kernel: starts an empty kernel, has the original's agent copy the variables' data to the
 * new kernel's hosts, and then commits the variables as one Raft log entry. The notebook gets the
 * kernel only after that, so a failure never leaves it with a part of the variables. The caller
 * copies the notebook's file.
 */
export async function forkKernel(
  parts: ForkDependencies,
  source: LiveKernel,
  user: User,
  { name, ...which }: ForkRequest,
): Promise<ForkAnswer> {
  const { kernels } = parts;
  const refusal = whyNot(source, user);
  if (refusal !== '') throw new NbosError('request-refused', refusal);
  const path = join(dirname(source.meta.path), name);
  const fork = await kernels.startCopy(source, path);
  try {
    const state = await copyVariables(parts, source, fork, which);
    await commit(parts, fork, state);
    fork.notices.replace({
      kind: 'forked',
      notebook: basename(source.meta.path),
      when: state.when,
    });
    await kernels.giveToNotebook(fork, user, source.meta.sessionType);
    const { when, lastCell, notes } = state;
    return { kernel: fork.id, path, when, lastCell, notes };
  } catch (error) {
    await kernels.remove(fork.id, true);
    throw error;
  }
}

/** Has the source's agent copy the data of its variables to the hosts of the kernel `to`. */
export async function copyVariables(
  parts: ForkDependencies,
  source: LiveKernel,
  to: LiveKernel,
  which: ForkPointOptions,
): Promise<ForkedState> {
  const { lifecycle, links, limits, isUp } = parts;
  // If the source kernel must first be restored from the store, count this copy in `waitingForks`,
  // which keeps the kernel on its hosts until the copy is done.
  const holds = Number(source.life.log.kind !== 'on-hosts');
  source.mutable.activity.waitingForks += holds;
  source.activity.seenOpen(Date.now());
  try {
    if (holds > 0) lifecycle.step(source, { kind: 'needed' });
    const { host, member } = await holderOf(parts, source);
    const hasLogs = (): boolean => to.reachable(isUp).every(({ founders }) => !founders);
    await lifecycle.until(to, hasLogs, limits.startMs);
    const hosts = [...to.members.values()].filter((each) => each.joined).map(({ host }) => host);
    const request = { t: 'fork-replica' as const, kernel: source.id, member, to: to.id, hosts };
    return await links.request(host, { ...request, ...which }, limits.restoreMs);
  } finally {
    source.mutable.activity.waitingForks -= holds;
  }
}

function whyNot({ meta, isPerCell }: LiveKernel, user: User): string {
  if (meta.userId !== user.id) return "only a kernel's owner can fork it";
  if (meta.language !== 'python') return 'only the variables of Python kernels can be forked';
  if (isPerCell) return 'this policy ends the process after each cell, and does not support forks';
  if (meta.path === '') return "the client has not reported this kernel's notebook";
  return '';
}

/**
 * Finds the replica with the kernel's latest variables: the executor, or else the Raft leader.
 * After a restore or a failure, waits until a leader is elected.
 */
async function holderOf(parts: ForkDependencies, source: LiveKernel): Promise<ReplicaRecord> {
  const { lifecycle, limits, isUp } = parts;
  const find = (): ReplicaRecord | undefined => {
    const replicas = source.restoring || source.restarting ? [] : source.reachable(isUp);
    return (
      replicas.find(({ member }) => member === source.executor) ??
      replicas.find(({ position }) => position?.role === 'leader')
    );
  };
  await lifecycle.until(
    source,
    () => find() !== undefined,
    source.restoring ? limits.restoreMs : limits.startMs,
  );
  const holder = find();
  if (holder !== undefined) return holder;
  throw new NbosError(
    'request-refused',
    "no host can provide this kernel's variables at the moment",
    'Try again when `nbos status` shows the kernel as idle.',
  );
}

async function commit(
  parts: ForkDependencies,
  fork: LiveKernel,
  state: ForkedState,
): Promise<void> {
  const { delta, count } = state;
  // The entry with the copied variables has epoch 0. The fork's Raft log would ignore it after a
  // cell or a restart, because both raise the epoch.
  if (fork.cellQueue.epoch > 0)
    throw new NbosError('request-refused', 'the fork was used too early');
  const timeout = setTimeout(() => parts.kernels.remove(fork.id, true), parts.limits.restoreMs);
  await parts.proposals
    .commit(fork, { v: 1, type: 'state', epoch: 0, n: 0, delta, count })
    .finally(() => clearTimeout(timeout));
  // What hosts have said of the store so far was about the empty kernel.
  for (const { position } of fork.members.values()) delete position?.store;
  const { stateBytes, unreplicated } = delta;
  parts.lifecycle.step(fork, { kind: 'forked', count, report: { stateBytes, unreplicated } });
}
