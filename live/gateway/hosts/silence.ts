import { type Patience, patienceMs } from '../../log/patience.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { Member } from '../kernels/life.ts';
import type { Uses } from '../shared.ts';
import type { LiveHost } from './hosts.ts';

export interface SilenceOptions extends Uses<'loop' | 'table'> {
  patience: Patience;
  /** The kernel goes on without this replica. */
  giveUp: (kernel: LiveKernel, member: Member) => void;
}

/**
 * How long each kernel waits for a host that has fallen silent: one whose cell has run there for
 * hours waits for minutes, and does not make the others on that host wait as long.
 */
export class Silence {
  readonly #options: SilenceOptions;

  constructor(options: SilenceOptions) {
    this.#options = options;
  }

  /** Gives up what has waited long enough. False when nothing is left: the whole host is lost. */
  awaits({ id }: LiveHost, silentMs: number): boolean {
    const { table, patience, giveUp } = this.#options;
    const over: [LiveKernel, Member][] = [];
    let waits = silentMs < patience.leastMs;
    for (const kernel of table)
      for (const member of kernel.members.values()) {
        if (member.host !== id || member.givenUp) continue;
        if (silentMs < this.#patienceWith(kernel, member, silentMs)) waits = true;
        else over.push([kernel, member]);
      }
    if (!waits) return false;
    for (const [kernel, member] of over) giveUp(kernel, member);
    return true;
  }

  #patienceWith({ running }: LiveKernel, { member }: Member, silentMs: number): number {
    const { loop, patience } = this.#options;
    const runsHere = running?.state === 'running' && running.executor === member;
    const ranMs = runsHere ? loop.now() - silentMs - running.startedAt : 0;
    return patienceMs(patience, ranMs);
  }
}
