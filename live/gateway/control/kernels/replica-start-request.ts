import type { GatewayRequest, MemberAddress } from '../../../protocol/wire/messages.ts';
import type { LiveKernel } from './kernel.ts';
import type { ReplicaRecord } from './lifecycle-state.ts';

type StartRequest = Extract<GatewayRequest, { t: 'start-replica' }>;

/** The addresses of the replicas that have joined the kernel's Raft group. */
export function memberAddresses(kernel: LiveKernel): MemberAddress[] {
  return [...kernel.members.values()]
    .filter(({ joined }) => joined)
    .map(({ member, host }) => ({ member, host }));
}

/** A request to start an existing replica's process, or with `how.members` to create a replica. */
export function replicaStartRequest(
  kernel: LiveKernel,
  { member }: ReplicaRecord,
  how: Partial<StartRequest> = {},
): StartRequest {
  const usual = { members: memberAddresses(kernel), joins: false, niced: false, pooled: '' };
  const wakes = how.members === undefined;
  return { t: 'start-replica', meta: kernel.meta, member, wakes, ...usual, ...how };
}
