import type { GatewayRequest, MemberAddress } from '../../wire/messages.ts';
import type { LiveKernel } from './kernel.ts';
import type { Member } from './life.ts';

type StartRequest = Extract<GatewayRequest, { t: 'start-replica' }>;

/** Of those that take part in the kernel's log. */
export function addresses(kernel: LiveKernel): MemberAddress[] {
  return [...kernel.members.values()]
    .filter(({ joined }) => joined)
    .map(({ member, host }) => ({ member, host }));
}

/** Unless `how` says otherwise, it has a member that is on its host go on, with a process. */
export function startRequest(
  kernel: LiveKernel,
  { member }: Member,
  how: Partial<StartRequest> = {},
): StartRequest {
  const usual = { members: addresses(kernel), joins: false, niced: false, pooled: '' };
  return { t: 'start-replica', meta: kernel.meta, member, ...usual, ...how };
}
