import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import type { KernelMeta } from '../../log/entries.ts';
import { isMeta } from '../../log/entry-shapes.ts';
import type { KernelReport } from '../../wire/messages.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import { hasWantedState } from '../kernels/lifecycle/away.ts';
import { type StateFile, stateFile } from '../state-file.ts';

const HOME = z.object({
  meta: z.custom<KernelMeta>(isMeta),
  host: z.string(),
  member: z.int(),
  /** an index that the kernel's log has reached */
  applied: z.int(),
  hasStore: z.boolean(),
});
const HOMES = z.object({ v: z.literal(1), kernels: z.array(HOME) });

type Home = z.infer<typeof HOME>;
export type HomesFile = StateFile<z.infer<typeof HOMES>>;

/**
 * Remembers the host of each kernel that has variables and only one replica. A gateway that starts
 * while that host is away would otherwise not know the kernel, and give its notebook an empty one.
 */
export class Homes {
  readonly #file: HomesFile | undefined;
  readonly #log: Logger;
  #homes: Home[];
  #isWritten = true;

  constructor(file: HomesFile | undefined, log: Logger) {
    this.#file = file;
    this.#log = log;
    this.#homes = file?.read()?.kernels ?? [];
  }

  /** For each listed kernel, its host and a report that stands in for that host's. */
  standIns(): [string, KernelReport][] {
    return this.#homes.map((home) => [home.host, standInFor(home)]);
  }

  /** Writes the list if a kernel has come, gone, moved or been renamed. */
  track(kernels: Iterable<LiveKernel>): void {
    const homes = [...kernels].flatMap(homeOf);
    const isListed = ({ meta, member, hasStore }: Home, at: number): boolean => {
      const listed = this.#homes[at]!;
      return listed.meta === meta && listed.member === member && listed.hasStore === hasStore;
    };
    if (homes.length === this.#homes.length && homes.every(isListed)) return;
    try {
      this.#file?.write({ v: 1, kernels: homes });
      this.#homes = homes;
      this.#isWritten = true;
    } catch (err) {
      if (this.#isWritten) this.#log.warn({ err }, 'the hosts of kernels were not written down');
      this.#isWritten = false;
    }
  }
}

function homeOf(kernel: LiveKernel): Home[] {
  if (!kernel.hasOneLog || !hasWantedState(kernel)) return [];
  const replica = [...kernel.members.values()].findLast(({ joined }) => joined);
  if (replica === undefined) return [];
  const { host, member, position } = replica;
  const hasStore = position?.store !== undefined;
  return [{ meta: kernel.meta, host, member, applied: kernel.line.appliedIndex, hasStore }];
}

/** Describes a kernel that has run a cell, and of which nothing else is known. */
function standInFor({ meta, host, member, applied, hasStore }: Home): KernelReport {
  return {
    kernel: meta.kernel,
    meta,
    member,
    members: [{ member, host }],
    role: 'leader',
    leader: member,
    executor: member,
    applied,
    process: 'resting',
    pid: 0,
    count: 1,
    epoch: 0,
    nextCell: 0,
    nextAttempt: 1,
    open: [],
    decided: [],
    outputs: { first: 0, next: 0, seen: -1 },
    unreplicated: [],
    pinned: [],
    stateBytes: 0,
    ...(hasStore && { store: { saved: false, since: Date.now(), bytes: 0 } }),
  };
}

/** Gives access to kernel-hosts.json. */
export function homesFile(folder: string, log: Logger): HomesFile {
  return stateFile(join(folder, 'kernel-hosts.json'), HOMES, (fields) =>
    log.warn(fields, 'kernels on absent hosts are not known'),
  );
}
