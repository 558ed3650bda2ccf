import type { JournalKernelFactsLine } from '../../core/record/journal.ts';
import type { ActivityEvent } from './view-types.ts';

export type KernelChange = Pick<ActivityEvent, 'kind' | 'detail'>;

/** The events for the activity log that lie between two lines of the journal about one kernel. */
export function kernelChangesBetween(
  before: JournalKernelFactsLine | undefined,
  after: JournalKernelFactsLine,
): KernelChange[] {
  // A kernel's first line in a journal file only says how things stand.
  if (before === undefined) return [];
  const [was, is] = [before.facts, after.facts];
  const changes: KernelChange[] = [];
  const add = (kind: ActivityEvent['kind'], detail = ''): number => changes.push({ kind, detail });
  const wasShutDown = was.life === 'closing' || was.life === 'closed';
  if (is.life !== was.life && !is.isJob) {
    if (is.life === 'closing' && !wasShutDown) add('closing');
    else if (is.life === 'closed') add('closed');
    else if (wasShutDown && is.life !== 'closing') add('opened');
    else if (is.life === 'asleep' && (was.life === 'awake' || was.life === 'falling-asleep'))
      add('hibernated');
  }
  const isSameCell = was.cell?.number === is.cell?.number;
  const wasPreparing = isSameCell && was.cell?.stage === 'preparing';
  if (is.cell?.stage === 'preparing' && !wasPreparing) add('held');
  if (is.cell?.stage === 'running' && wasPreparing) add('begun');
  if (is.isParked && !was.isParked && is.cell === undefined) add('park');
  const left = before.hosts.filter((host) => !after.hosts.includes(host));
  if (left.length > 0 && !wasShutDown && !is.isJob)
    add('moved', `${left.join(', ')}, and ${placeText(after.hosts)}`);
  else if (before.hosts.length === 0 && after.hosts.length > 0 && was.life === 'asleep')
    add('restored', after.hosts.join(', '));
  return changes;
}

function placeText(hosts: readonly string[]): string {
  return hosts.length === 0 ? 'is now in the store only' : `is now on ${hosts.join(', ')}`;
}
