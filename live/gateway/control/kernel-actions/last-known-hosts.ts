import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import type { KernelMeta } from '../../../protocol/log/entries.ts';
import { isKernelMeta } from '../../../protocol/log/entry-validation.ts';
import type { KernelReport, StoredKernelSummary } from '../../../protocol/wire/messages.ts';
import { type StateFile, stateFile } from '../../state-file.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { KernelTable } from '../kernels/kernel-table.ts';
import { hasStateToKeep } from '../kernels/lifecycle/host-outage.ts';
import type { ReplicaRecord } from '../kernels/lifecycle-state.ts';

const HOME = z.object({
  meta: z.custom<KernelMeta>(isKernelMeta),
  host: z.string(),
  member: z.int(),
  /** an index that the kernel's log has reached */
  applied: z.int(),
  hasStore: z.boolean(),
});
/** A kernel with several replicas, or with a process for each cell. */
const SPREAD = HOME.pick({ meta: true, applied: true }).extend({ hosts: z.array(z.string()) });
const HOMES = z.object({
  v: z.literal(1),
  kernels: z.array(HOME),
  spread: z.array(SPREAD).optional(),
});

type Home = z.infer<typeof HOME>;
type Spread = z.infer<typeof SPREAD>;
export type KernelHostsFile = StateFile<z.infer<typeof HOMES>>;

/**
 * Remembers the hosts of each kernel with variables. A gateway that starts while those hosts are
 * away, or have lost their logs, would otherwise give the kernel's notebook an empty one.
 */
export class LastKnownKernelHosts {
  readonly #file: KernelHostsFile | undefined;
  readonly #log: Logger;
  #homes: Home[];
  #spread: Spread[];
  #isWritten = true;

  constructor(file: KernelHostsFile | undefined, log: Logger) {
    this.#file = file;
    this.#log = log;
    const stored = file?.read();
    this.#homes = stored?.kernels ?? [];
    this.#spread = stored?.spread ?? [];
  }

  /** For each listed kernel with one log, its host and a report that stands in for that host's. */
  standIns(): [string, KernelReport][] {
    return this.#homes.map((home) => [home.host, standInFor(home)]);
  }

  /** For each other listed kernel, its hosts and what is known of it without them. */
  spreadKernels(): [readonly string[], StoredKernelSummary][] {
    return this.#spread.map(({ hosts, ...known }) => [
      hosts,
      { ...standInFor({ ...known, host: '', member: 0, hasStore: false }), members: [] },
    ]);
  }

  /** Writes the list if a kernel has come, gone, moved or been renamed. */
  track(table: KernelTable): void {
    const homes = updated(this.#homes, table, homeOf);
    const spread = updated(this.#spread, table, spreadOf);
    const isUnchanged =
      areSame(homes, this.#homes, ({ member, hasStore }) => `${member} ${hasStore}`) &&
      areSame(spread, this.#spread, ({ hosts }) => hosts.join());
    if (isUnchanged) return;
    try {
      this.#file?.write({ v: 1, kernels: homes, spread });
      this.#homes = homes;
      this.#spread = spread;
      this.#isWritten = true;
    } catch (err) {
      if (this.#isWritten) this.#log.warn({ err }, 'the hosts of kernels were not written down');
      this.#isWritten = false;
    }
  }
}

/**
 * The entries of the table's kernels. A kernel on no host keeps its old entry until the kernel
 * is deleted, archived or restored.
 */
function updated<Entry extends Home | Spread>(
  listed: readonly Entry[],
  table: KernelTable,
  entryOf: (kernel: LiveKernel) => Entry[],
): Entry[] {
  const kept = listed.flatMap((entry) => {
    const kernel = table.get(entry.meta.kernel);
    if (kernel === undefined) return table.wasRemoved(entry.meta.kernel) ? [] : [entry];
    const isWanted = !kernel.isArchived && hasStateToKeep(kernel);
    return isWanted && votersOf(kernel).length === 0 ? [{ ...entry, meta: kernel.meta }] : [];
  });
  return [...kept, ...[...table].flatMap(entryOf)];
}

function areSame<Entry extends Home | Spread>(
  entries: readonly Entry[],
  listed: readonly Entry[],
  placeOf: (entry: Entry) => string,
): boolean {
  const isListed = (entry: Entry, at: number): boolean =>
    entry.meta === listed[at]!.meta && placeOf(entry) === placeOf(listed[at]!);
  return entries.length === listed.length && entries.every(isListed);
}

function votersOf({ members }: LiveKernel): ReplicaRecord[] {
  return [...members.values()].filter(({ joined }) => joined);
}

function spreadOf(kernel: LiveKernel): Spread[] {
  const hosts = votersOf(kernel).map(({ host }) => host);
  if (kernel.hasOneLog || !hasStateToKeep(kernel) || hosts.length === 0) return [];
  return [{ meta: kernel.meta, applied: kernel.cellQueue.appliedIndex, hosts }];
}

function homeOf(kernel: LiveKernel): Home[] {
  if (!kernel.hasOneLog || !hasStateToKeep(kernel)) return [];
  const replica = votersOf(kernel).at(-1);
  if (replica === undefined) return [];
  const { host, member, position } = replica;
  const hasStore = position?.store !== undefined;
  return [{ meta: kernel.meta, host, member, applied: kernel.cellQueue.appliedIndex, hasStore }];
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
export function kernelHostsFile(folder: string, log: Logger): KernelHostsFile {
  return stateFile(join(folder, 'kernel-hosts.json'), HOMES, (fields) =>
    log.warn(fields, 'kernels on absent hosts are not known'),
  );
}
