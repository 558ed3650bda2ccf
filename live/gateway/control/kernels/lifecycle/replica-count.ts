import { backoffMs } from '../../../../../core/backoff.ts';
import { maxPossibleReplicas } from '../../../../../core/kernels/replica-count.ts';
import type { Session } from '../../../../../core/state/session.ts';
import type { SchedulerState } from '../../../../../core/state/state.ts';
import { JOB_SESSION_ID } from '../../../../protocol/api/job-types.ts';
import { type KernelMeta, UNFINISHED_FORK_SESSION_TYPE } from '../../../../protocol/log/entries.ts';
import type { LiveKernel } from '../kernel.ts';
import type { ReplicaRecord } from '../lifecycle-state.ts';
import { type LifecycleContext, notifyScheduler } from './context.ts';
import { updateMetadata } from './metadata.ts';
import { discardReplica } from './replica-records.ts';

/**
 * Gives a kernel as many replicas as the hosts allow, up to the site's target. `meta.replicas`
 * changes first, and the scheduler follows. Here a kernel goes back to one replica only while no
 * second one can have voted, so no copy that counts is dropped; see also retired-hosts.ts.
 */

/**
 * Backoff after a failed attempt to add replicas, because each attempt delays the kernel's cells.
 */
const GROW_AGAIN_MS = 2_000;
const MAX_GROW_AGAIN_MS = 300_000;

/** The number of replicas that the kernel should have. Only Python state can be replicated. */
export function targetReplicaCount({ config }: SchedulerState, meta: KernelMeta): number {
  const isReplicable =
    meta.language === 'python' && !meta.visits && meta.sessionType !== JOB_SESSION_ID;
  return isReplicable ? config.replicas : 1;
}

/**
 * Adjusts the kernel's number of replicas to the available hosts. Reads the scheduler's state, so
 * it must not run while the scheduler's effects are performed.
 */
export function adjustReplicaCount(context: LifecycleContext): void {
  const { kernel, view } = context;
  const { life } = kernel;
  const session = view.core.sessions[kernel.session];
  if (session === undefined || session.migrations.length > 0 || kernel.isPerCell) return;
  if (life.isFrozen || life.minority !== undefined || kernel.isRestoreInProgress) return;
  const replicas = mustShrink(context, session) ? 1 : grownSize(context, session);
  if (replicas !== kernel.meta.replicas) updateMetadata(context, { replicas });
  if (replicas === session.replicaCount) return;
  // Log the new number of replicas before adding any, or the next gateway would treat a kernel with
  // several voters as having a single log.
  if (replicas > session.replicaCount && life.annotation !== 'logged') return;
  if (replicas < session.replicaCount) {
    if (mayHaveSeveralVoters(kernel)) {
      // An earlier gateway's entry that shrinks the kernel has committed late, so undo it.
      updateMetadata(context, { replicas: session.replicaCount });
      return;
    }
    if (session.replicas.some(({ state }) => state !== 'missing'))
      life.growAgainAt =
        context.now + backoffMs(GROW_AGAIN_MS, life.failedGrowths++, MAX_GROW_AGAIN_MS);
    for (const each of [...kernel.members.values()])
      if (!each.joined) discardReplica(context, each);
  }
  const keeps = votersOf(kernel)[0]?.container ?? -1;
  notifyScheduler(context, { kind: 'kernel-resized', session: session.id, replicas, keeps });
}

function votersOf({ members }: LiveKernel): ReplicaRecord[] {
  return [...members.values()].filter(({ joined }) => joined);
}

export function mayHaveSeveralVoters({ members }: LiveKernel): boolean {
  return [...members.values()].filter(({ joined, mayVote }) => joined || mayVote).length > 1;
}

/** Whether the kernel waits for replicas that it cannot get, and could run with one. */
function mustShrink({ kernel, view }: LifecycleContext, session: Session): boolean {
  const { replicas } = kernel.meta;
  if (replicas === 1 || mayHaveSeveralVoters(kernel)) return false;
  const [voter] = votersOf(kernel);
  if (voter === undefined)
    return (
      session.waitingSince !== -1 &&
      maxPossibleReplicas(view.core, session, replicas, view.spareHosts()) < replicas
    );
  const isLacking = session.replicas.some(
    ({ state, host }) =>
      state === 'missing' || view.core.hosts[host]!.isSuspect || view.core.hosts[host]!.isApart,
  );
  return isLacking || voter.container === -1;
}

/**
 * The number of replicas that the kernel can grow to now. A kernel grows only while awake and
 * between cells, because the host of a single replica assumes that its running cell never fails
 * over.
 */
function grownSize({ kernel, view, now }: LifecycleContext, session: Session): number {
  const { meta, life, members } = kernel;
  const target = targetReplicaCount(view.core, meta);
  if (meta.replicas >= target || now < life.growAgainAt) return meta.replicas;
  const isWhole =
    members.size === meta.replicas &&
    life.changes.length === 0 &&
    kernel.reachable(view.isHeard).filter(({ container }) => container !== -1).length ===
      members.size;
  const staysAwake =
    kernel.servingReplica() !== undefined &&
    !kernel.isRetained &&
    life.sleep === 'when-idle' &&
    !life.relief;
  if (
    !isWhole ||
    !staysAwake ||
    kernel.isNeeded ||
    meta.sessionType === UNFINISHED_FORK_SESSION_TYPE
  )
    return meta.replicas;
  return Math.max(meta.replicas, maxPossibleReplicas(view.core, session, target));
}

/**
 * Whether the second voter of a replicated kernel must wait until a third can follow at once. A
 * group of two stops when either host fails.
 */
export function awaitsThirdVoter(kernel: LiveKernel): boolean {
  if (kernel.meta.replicas === 1 || mayHaveSeveralVoters(kernel)) return false;
  return kernel.life.changes.filter(({ add }) => add && add.container !== -1).length < 2;
}
