import { randomInt } from 'node:crypto';
import { NbosError } from '../../../core/errors.ts';
import type { NewReplicaOptions, ReplicaOpener } from '../agent-options.ts';
import type { OutputBufferLimits } from '../kernel/limits.ts';
import { KernelOutputBuffer } from '../kernel/output-buffer.ts';
import { createGroup, loadGroup } from '../raft/identity.ts';
import { type RaftGroupLimits, resolveRaftGroupLimits } from '../raft/options.ts';
import { REPLICA_LIMITS, type ReplicaLimits, type ReplicaOptions } from './options.ts';
import { KernelReplica } from './replica.ts';

/**
 * Number of distinct random values: within `randomInt`'s limit, and ample for election timeouts.
 */
const RANDOM_STEPS = 2 ** 47;

/**
 * Returns the function with which an agent creates or reopens its replicas, using the real clock
 * and random numbers.
 */
export function createReplicaOpener(
  limits: Partial<ReplicaLimits & OutputBufferLimits & RaftGroupLimits> = {},
): ReplicaOpener {
  return async ({ outputs, ...parts }, fresh) => {
    const options: ReplicaOptions = {
      ...parts,
      limits: { ...REPLICA_LIMITS, group: resolveRaftGroupLimits(limits), ...limits },
      outputs: new KernelOutputBuffer(outputs, 0, limits),
      random: () => randomInt(RANDOM_STEPS) / RANDOM_STEPS,
      now: () => performance.now(),
    };
    return fresh === undefined ? reopenReplica(options) : startNewReplica(options, fresh);
  };
}

/** Creates a new replica on this host. Resolves once its Raft member is durable and running. */
export async function startNewReplica(
  options: ReplicaOptions,
  { joins, ...identity }: NewReplicaOptions,
): Promise<KernelReplica> {
  const found = await createGroup(options, identity, joins);
  const replica = new KernelReplica(options, found);
  replica.start(found, true);
  return replica;
}

/** Reopens a replica from its log on this host. Rejects `kernel-unknown`, `log-corrupt`. */
export async function reopenReplica(options: ReplicaOptions): Promise<KernelReplica> {
  const found = await loadGroup(options);
  if (found === undefined)
    throw new NbosError(
      'kernel-unknown',
      `this host has no log of kernel ${options.kernel}`,
      'It may have moved; `nbos kernels` shows where its replicas are.',
    );
  const replica = new KernelReplica(options, found);
  replica.start(found, false);
  return replica;
}
