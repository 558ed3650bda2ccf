import type { GatewayRequest, MemberAddress } from '../../wire/messages.ts';
import type { LiveKernel, Member } from './kernel.ts';

/** Of those that take part in the kernel's log. */
export function addresses(kernel: LiveKernel): MemberAddress[] {
  return [...kernel.members.values()]
    .filter(({ joined }) => joined)
    .map(({ member, host }) => ({ member, host }));
}

/** Has a member that is on its host go on, with a process. */
export function wakeRequest(
  kernel: LiveKernel,
  { member }: Member,
  pooled: string,
): GatewayRequest {
  const how = { joins: false, niced: false, pooled };
  return { t: 'start-replica', meta: kernel.meta, member, members: addresses(kernel), ...how };
}
