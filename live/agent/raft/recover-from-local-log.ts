import { NbosError } from '../../../core/errors.ts';
import { configurationOf, LOG_FORMAT } from '../../../core/raft/index.ts';
import type { AbortEntry, KernelMeta } from '../../protocol/log/entries.ts';
import { parseLargeEntry } from '../../protocol/log/entry-codec.ts';
import { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import type { KernelLogState } from '../../protocol/log/log-state.ts';
import type { RaftLogStore, StoredRaftGroup } from '../interfaces.ts';
import {
  encodeIdentity,
  encodeSnapshotData,
  parseIdentity,
  parseSnapshotData,
} from './identity.ts';

/**
 * A recovered Raft group skips this many log indexes, so that its reports to the gateway look newer
 * than any from the old group.
 */
export const RECOVERY_INDEX_GAP = 1_000_000;

/**
 * Rebuilds a kernel's group from this host's log alone, with `as` as its only member. That id must
 * be new, so that no message of the old group reaches it. Uncommitted entries are applied too, and
 * a running cell is aborted. The replica must be stopped. Durable when it resolves. Rejects
 * `kernel-unknown`, `log-corrupt`.
 */
export async function recoverGroupFromLocalLog(
  store: RaftLogStore,
  kernel: string,
  host: string,
  as: number,
): Promise<void> {
  const stored = await store.load(kernel);
  if (stored === undefined)
    throw new NbosError(
      'kernel-unknown',
      `host ${host} has no log of kernel ${kernel}`,
      'Choose a replica whose host has one: `nbos kernels` lists them.',
    );
  const identity = parseIdentity(kernel, stored.identity);
  const log = await replayLocalLog(kernel, stored);
  abortRunning(log);
  const last = stored.entries.at(-1) ?? stored.snapshot!;
  const { term } = stored.hardState;
  const at = { index: last.index + RECOVERY_INDEX_GAP, term: last.term, nextTerm: term + 1 };
  await createSingleMemberGroup(
    store,
    { meta: identity.meta, member: as, host, ...at },
    log.state(),
  );
}

/** Parameters for recreating a kernel's Raft group with this host as its only member. */
export interface SingleMemberGroupOptions {
  meta: KernelMeta;
  member: number;
  host: string;
  /** Log index of the initial snapshot. */
  index: number;
  /** Raft term of the initial snapshot. */
  term: number;
  /** The Raft term in which the new group starts. Its first election uses a higher term. */
  nextTerm: number;
}

/** Creates a single-member group whose log starts with `state`. Durable when it resolves. */
export async function createSingleMemberGroup(
  store: RaftLogStore,
  { meta, member, host, index, term, nextTerm }: SingleMemberGroupOptions,
  state: KernelLogState,
): Promise<void> {
  const members = [{ member, host }];
  await store.create(meta.kernel, {
    identity: encodeIdentity({ member, meta, members }),
    hardState: { term: nextTerm, vote: 0, commit: index },
    snapshot: {
      v: LOG_FORMAT,
      index,
      term,
      config: configurationOf([member]),
      data: await encodeSnapshotData({ members, state }),
    },
    entries: [],
  });
}

/** Applies all entries of this host's log, committed or not. */
export async function replayLocalLog(
  kernel: string,
  { snapshot, entries }: StoredRaftGroup,
): Promise<KernelLogStateMachine> {
  if (snapshot === undefined)
    throw new NbosError('log-corrupt', `the log of kernel ${kernel} has no beginning`);
  const data = await parseSnapshotData(kernel, snapshot.data);
  const log =
    data === undefined ? new KernelLogStateMachine() : KernelLogStateMachine.from(data.state);
  for (const { index, kind, data: payload } of entries)
    if (kind === 'data' && index > snapshot.index) log.apply(index, await parseLargeEntry(payload));
  return log;
}

function abortRunning(log: KernelLogStateMachine): void {
  const start = log.running?.start;
  if (start === undefined) return;
  const { cell, attempt, epoch } = start;
  const message =
    'The kernel was recovered from one replica while this cell ran or was about to start. ' +
    'Its unsaved changes are lost. Check whether it wrote files, and run it again.';
  const abort: AbortEntry = {
    v: 1,
    type: 'abort',
    cell,
    attempt,
    epoch,
    message,
    reason: 'host-lost',
  };
  log.apply(log.applied, abort);
}
