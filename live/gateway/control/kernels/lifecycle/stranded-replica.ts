import { strandedReplicaContainer } from '../../../../../core/kernels/replica-count.ts';
import type { ReplicaRecord } from '../lifecycle-state.ts';
import type { LifecycleContext } from './context.ts';
import { queueReplicaRemoval } from './raft-membership.ts';
import { releaseContainer } from './replica-records.ts';

/**
 * The kernel's stranded replica: a replica that keeps an idle or draining machine rented, only
 * because no other host can take the replica.
 */
export function strandedReplica({
  kernel,
  view: { core },
}: LifecycleContext): ReplicaRecord | undefined {
  const session = core.sessions[kernel.session];
  const awaitsRun = kernel.isNeeded && kernel.running === undefined;
  const container = session && strandedReplicaContainer(core, session, awaitsRun);
  return container === undefined ? undefined : kernel.memberOfContainer(container);
}

/** Whether the kernel's other working replicas are a majority, and so hold all committed state. */
export function hasMajorityWithout(
  { kernel, view }: LifecycleContext,
  replica: ReplicaRecord,
): boolean {
  const others = kernel
    .reachable(view.isHeard)
    .filter((each) => each !== replica && each.container !== -1);
  return others.length * 2 > kernel.meta.replicas;
}

/**
 * Removes a stranded replica from its kernel, so that the rented machine can be released. The
 * replica that ran the latest cell must hibernate first, which saves and verifies its variables.
 */
export function dropStrandedReplica(context: LifecycleContext): void {
  const { kernel } = context;
  const { isFrozen, minority, changes, log } = kernel.life;
  if (isFrozen || minority !== undefined || changes.length > 0 || log.kind !== 'on-hosts') return;
  const replica = strandedReplica(context);
  if (replica === undefined || !hasMajorityWithout(context, replica)) return;
  const hasHibernated = replica.rest.isCold && replica.rest.endingSince === undefined;
  if (replica.member === kernel.executor && !hasHibernated) return;
  if (kernel.waitsFor(replica.member)) return;
  releaseContainer(context, replica);
  queueReplicaRemoval(context, replica);
}
