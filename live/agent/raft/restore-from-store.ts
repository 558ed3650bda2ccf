import { NbosError } from '../../../core/errors.ts';
import type { Blob, KernelMeta, ShutdownStateRef } from '../../protocol/log/entries.ts';
import { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { NO_PINS } from '../../protocol/log/reasons-to-keep-process.ts';
import { fileBlobsOf } from '../../protocol/log/state-delta.ts';
import type { LogRestoreParameters, RestoreOrigin } from '../../protocol/wire/messages.ts';
import type { LatestSnapshot, SavedSnapshot } from '../../stores/kernel-store.ts';
import type { OwnershipClaims } from '../../stores/ownership-claims.ts';
import type { RaftLogStore } from '../interfaces.ts';
import { createSingleMemberGroup, RECOVERY_INDEX_GAP } from './recover-from-local-log.ts';

/** Access to the external store, for restoring a kernel's variables when no host has them. */
export interface SavedStateSource {
  readonly name: string;
  readonly claims?: Pick<OwnershipClaims, 'claim' | 'begin' | 'giveUp'>;
  latestTable(kernel: string): Promise<(SavedSnapshot & Partial<LatestSnapshot>) | undefined>;
}

/** The host on which a kernel is restored. */
export interface RestoreDependencies {
  readonly host: string;
  readonly logs: RaftLogStore;
  /** Downloads the blob files of the kernel's saved variables from the store to this host. */
  fetch(files: readonly Blob[]): Promise<void>;
  /** Stops this host's old replica of the kernel, if there is one. */
  clear(): Promise<void>;
}

const LOST = 'The hosts that had this kernel were lost before this cell ended.';

/**
 * Recreates a kernel's log as a single-member Raft group, from the newest state in the store or
 * else empty. Changes nothing on this host until all blobs are downloaded. From then on, saves by
 * the kernel's former hosts are ignored. Rejects like KernelStore.latestTable and `fetch`, or with
 * `format-version`, `log-corrupt`, `change-refused`.
 */
export async function restoreGroupFromStore(
  ground: RestoreDependencies,
  source: SavedStateSource | undefined,
  beginning: LogRestoreParameters,
): Promise<RestoreOrigin> {
  const generation = await claimed(source, beginning);
  try {
    return await beginAs(generation, ground, source, beginning);
  } catch (error) {
    // Release the claim on the kernel in the store. While it is pending, the kernel's former hosts
    // cannot complete their saves.
    if (generation > 0)
      await source?.claims?.giveUp(beginning.meta.kernel, generation).catch(() => undefined);
    throw error;
  }
}

/**
 * Claims the kernel's next generation number in the store, a fencing token against saves by its
 * former hosts. Returns that number, or 0 if none was claimed, for example without a store.
 */
async function claimed(
  source: SavedStateSource | undefined,
  { meta, empty }: LogRestoreParameters,
): Promise<number> {
  try {
    return (await source?.claims?.claim(meta.kernel)) ?? 0;
  } catch (error) {
    // An empty kernel can start even while the store is down.
    if (empty && error instanceof NbosError && error.code === 'store-unreachable') return 0;
    throw error;
  }
}

async function beginAs(
  generation: number,
  { host, logs, fetch, clear }: RestoreDependencies,
  source: SavedStateSource | undefined,
  beginning: LogRestoreParameters,
): Promise<RestoreOrigin> {
  const { meta, member, beyond, after, empty } = beginning;
  const saved = empty ? undefined : await source?.latestTable(meta.kernel);
  const table = saved !== undefined && saved.index >= after ? saved : undefined;
  if (table === undefined && !empty && beginning.isStored)
    throw new NbosError(
      'store-unreachable',
      `kernel ${meta.kernel} was moved to the store, but the store of ${host} does not have it`,
      'Check --store and its mount, or restart the kernel to begin without its variables.',
    );
  const log = logOf(table, beginning);
  await fetch(fileBlobsOf([...log.units.values()]));
  if (empty && beginning.hasNamedStates) await keepNamedStates(log, source, fetch);
  if (generation > 0 && !(await source?.claims?.begin(meta.kernel, generation, table?.key ?? '')))
    throw new NbosError(
      'change-refused',
      `kernel ${meta.kernel} resumed on another host while it was being restored on ${host}`,
      'It continues there; nothing is lost.',
    );
  await clear();
  const index = Math.max(beyond, table?.index ?? 0) + RECOVERY_INDEX_GAP;
  // Clear the pins (the reasons to keep the kernel's process), because that process is gone.
  const state = {
    ...log.state(),
    meta,
    applied: index,
    ...NO_PINS,
    saved: table?.index ?? 0,
    generation,
  };
  await createSingleMemberGroup(logs, { meta, member, host, index, term: 1, nextTerm: 1 }, state);
  const begun = { index: table?.index ?? -1, store: source?.name ?? '' };
  return table?.isFallback ? { ...begun, isFallback: true } : begun;
}

/**
 * Copies the named states from the store into a restarted kernel's log. If the store has the
 * kernel from before a fresh start, its variables become a named state too. A damaged or missing
 * stored copy is ignored, because restarting is how users recover from that.
 */
async function keepNamedStates(
  log: KernelLogStateMachine,
  source: SavedStateSource | undefined,
  fetch: RestoreDependencies['fetch'],
): Promise<void> {
  try {
    const saved = await source?.latestTable(log.meta!.kernel);
    if (saved === undefined) return;
    const stored = KernelLogStateMachine.from(saved.state);
    const { history } = stored;
    stored.resetHistory(unkeptShutdownState(stored.meta!, log.meta!));
    await fetch(fileBlobsOf(history.pastUnits()));
    log.history.load([], history.stored());
  } catch (error) {
    if (!(error instanceof NbosError && error.code.endsWith('-corrupt'))) throw error;
  }
}

/** The kernel's latest shutdown state, if the stored copy is from before its fresh start. */
function unkeptShutdownState(
  stored: KernelMeta,
  { shutdownState }: KernelMeta,
): ShutdownStateRef | undefined {
  const isShutDown = Boolean(stored.removedAt) && !stored.wasAbandoned;
  const isOlder = stored.shutdownState?.number !== shutdownState?.number;
  return isShutDown || isOlder ? shutdownState : undefined;
}

function logOf(
  table: SavedSnapshot | undefined,
  { meta, waiting }: LogRestoreParameters,
): KernelLogStateMachine {
  const log =
    table === undefined ? new KernelLogStateMachine() : KernelLogStateMachine.from(table.state);
  if (table === undefined) log.apply(1, { v: 1, type: 'create', meta });
  for (const [cell, { start }] of [...log.open]) {
    if (start === undefined && waiting.includes(cell)) continue;
    const { attempt, epoch } = start ?? { attempt: 0, epoch: log.epoch };
    const abort = { cell, attempt, epoch, reason: 'host-lost', message: LOST } as const;
    log.apply(log.applied, { v: 1, type: 'abort', ...abort });
  }
  return log;
}
