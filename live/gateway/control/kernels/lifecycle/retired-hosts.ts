import { maxPossibleReplicas } from '../../../../../core/kernels/replica-count.ts';
import { type LifecycleContext, notifyScheduler } from './context.ts';
import { updateMetadata } from './metadata.ts';
import { queueReplicaRemoval } from './raft-membership.ts';

/**
 * Shrinks a kernel whose site has lost a host for good, and has no other to take its place. First
 * the retired host loses its vote. If every remaining vote is then needed, the kernel goes on with
 * one replica, as on a site that never had more hosts. The agents copy all files to that replica
 * before they remove the last other one.
 */
export function shrinkToRemainingHosts(context: LifecycleContext): void {
  const { kernel, view } = context;
  const { life, meta, members, running } = kernel;
  const session = view.core.sessions[kernel.session];
  if (!view.core.config.fixed || meta.replicas === 1 || session?.kernel !== 'placed') return;
  if (life.isFrozen || life.minority !== undefined || life.log.kind !== 'on-hosts') return;
  if (life.changes.length > 0 || session.migrations.length > 0) return;
  const working = kernel.reachable(view.isHeard).filter(({ container }) => container !== -1);
  if (working.length * 2 <= members.size || working.length === meta.replicas) return;
  const retired = [...members.values()].find(({ host }) => view.isRetired(host));
  const needsAll = working.length === members.size && members.size * 2 <= meta.replicas + 1;
  if (retired === undefined && (!needsAll || members.size === 1)) return;
  if (maxPossibleReplicas(view.core, session, meta.replicas) === meta.replicas) return;
  if (retired !== undefined) {
    queueReplicaRemoval(context, retired);
    return;
  }
  const kept = members.get(kernel.executor) ?? working[0]!;
  if (kernel.cells.size > 0 && running?.executor !== kept.member) return;
  if (working.some((each) => each !== kept && kernel.waitsFor(each.member))) return;
  updateMetadata(context, { replicas: 1 });
  const keeps = kept.container;
  notifyScheduler(context, { kind: 'kernel-resized', session: session.id, replicas: 1, keeps });
}
