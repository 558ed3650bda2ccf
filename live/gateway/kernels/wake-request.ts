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

/** Starts a process for a member that is on its host. With `how.members`, it makes the member. */
export function startRequest(
  kernel: LiveKernel,
  { member }: Member,
  how: Partial<StartRequest> = {},
): StartRequest {
  const usual = { members: addresses(kernel), joins: false, niced: false, pooled: '' };
  const wakes = how.members === undefined;
  return { t: 'start-replica', meta: kernel.meta, member, wakes, ...usual, ...how };
}
