import type { CoreLoop } from '../core-loop.ts';
import type { Hosts } from '../hosts/hosts.ts';
import type { LiveKernel, Member } from '../kernels/kernel.ts';

const LOOK_MS = 200;

function joinedOf(kernel: LiveKernel): Member[] {
  return [...kernel.members.values()].filter(({ joined }) => joined);
}

/** Whether core is moving a replica of the kernel to where this member is. */
export function isMove(
  { core }: CoreLoop,
  { session }: LiveKernel,
  { container }: Member,
): boolean {
  const { migrations = [] } = core.state.sessions[session] ?? {};
  return migrations.some((migration) => migration.container === container);
}

/**
 * Members that core has forgotten, beyond as many as the kernel has replicas: a host that is lost,
 * or a gateway that ends, while a replica moves leaves one beside that in its place. First those
 * without a log, whose vote the others may miss.
 */
export function surplusOf(kernel: LiveKernel): Member[] {
  // A kernel that visits hosts has one member, and names the next before it is in the log.
  const members = kernel.visits ? joinedOf(kernel) : [...kernel.members.values()];
  const forgotten = members.filter(({ container }) => container === -1);
  const used = joinedOf(kernel).filter(({ container }) => container !== -1);
  const surplus = Math.max(0, used.length + forgotten.length - kernel.meta.replicas);
  return forgotten.sort((a, b) => Number(a.joined) - Number(b.joined)).slice(0, surplus);
}

/**
 * Members to ask for a change of their group, the leader first: a new one may lead before the
 * gateway hears that it was added. One that is to be removed is asked only if it leads: then nobody
 * else can do it, until its word has become old.
 */
export function askedToChange(kernel: LiveKernel, hosts: Hosts, removed?: number): Member[] {
  const rank = (each: Member): number => {
    if (!hosts.isHeard(each.host)) return 2;
    return isLeader(each) ? 0 : 1;
  };
  return [...kernel.members.values()]
    .filter((each) => !each.givenUp && hosts.isUp(each.host))
    .filter((each) => isLeader(each) || (each.joined && each.member !== removed))
    .sort((a, b) => rank(a) - rank(b) || a.member - b.member);
}

/** Shut down, or given up by core, or begun anew without this one, while an agent was asked. */
export function isUnwanted(kernel: LiveKernel, member: Member): boolean {
  const isLeftOut = kernel.members.get(member.member) !== member;
  return kernel.isOver || member.container === -1 || isLeftOut;
}

/** Of a member that was left out: whether core waits for it still once there is a log to join. */
export async function isAwaited(kernel: LiveKernel, isKnown: () => boolean): Promise<boolean> {
  const isOpen = (): boolean => !kernel.isOver && isKnown();
  while (kernel.restoring && isOpen()) await new Promise((next) => setTimeout(next, LOOK_MS));
  return isOpen();
}

function isLeader({ position }: Member): boolean {
  return position?.role === 'leader';
}
