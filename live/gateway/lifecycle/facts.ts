import type { Kernel, Replica } from './life.ts';
import { isListed } from './status.ts';

/**
 * Notes where a kernel's log is, as the parts that run replicas find out. These facts have no
 * effects of their own: the next step acts on them.
 */
export function noteLog(
  { life }: Pick<Kernel, 'life'>,
  fact: 'lost' | 'found' | 'founded' | 'restore-began' | 'restore-failed',
): void {
  const { log } = life;
  const isArchived = isListed({ life });
  switch (fact) {
    case 'lost':
      if (log.is === 'on-hosts' || log.is === 'archiving') life.log = { is: 'lost' };
      break;
    case 'found':
      // Only a restore brings an archived kernel back.
      if (!isArchived && log.is !== 'archiving') life.log = { is: 'on-hosts' };
      break;
    case 'founded':
      life.beginsEmpty = false;
      break;
    case 'restore-began':
      life.log = { is: 'restoring', before: isArchived ? 'archived' : 'lost' };
      break;
    case 'restore-failed':
      if (log.is === 'restoring') life.log = { is: log.before };
  }
}

/** Notes what a host says of a replica's process, which the gateway may not have asked for. */
export function noteProcess({ rest }: Replica, process: 'ready' | 'resting'): void {
  rest.isCold = process === 'resting';
}
