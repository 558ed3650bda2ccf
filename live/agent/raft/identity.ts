import { NbosError } from '../../../core/errors.ts';
import {
  configurationOf,
  LOG_FORMAT,
  type MemberId,
  type Payload,
  type RaftSnapshot,
} from '../../../core/raft/index.ts';
import { assertSupportedVersion } from '../../../util/files/format-version.ts';
import { parseInChunks, stringifyInChunks } from '../../protocol/log/chunked-json.ts';
import type { KernelMeta } from '../../protocol/log/entries.ts';
import { isKernelMeta } from '../../protocol/log/entry-validation.ts';
import { isArrayOf, isCount, isObject, isText } from '../../protocol/log/type-guards.ts';
import type { MemberAddress } from '../../protocol/wire/messages.ts';
import type { RaftLogStore, StoredRaftGroup } from '../interfaces.ts';

/** Format version of group identities, snapshot data and membership changes. */

const FORMAT = 1;

/** What a host stores to reopen a kernel's Raft group: its member id, the kernel and the peers. */
export interface RaftGroupIdentity {
  readonly member: MemberId;
  readonly meta: KernelMeta;
  /** Hosts of all known members that have not been removed. */
  readonly members: readonly MemberAddress[];
}

export function encodeIdentity({ member, meta, members }: RaftGroupIdentity): string {
  return JSON.stringify({ v: FORMAT, member, meta, members });
}

/** Parses a Raft group's stored identity. Throws `log-corrupt` or `format-version`. */
export function parseIdentity(kernel: string, text: string): RaftGroupIdentity {
  const value = parse(text, `the identity of kernel ${kernel} on this host`);
  const { member, meta, members } = value;
  if (!isCount(member) || member < 1 || !isKernelMeta(meta) || !isArrayOf(members, isAddress))
    throw corrupt(`the identity of kernel ${kernel} on this host`);
  return { member, meta, members: members as unknown as MemberAddress[] };
}

/** A new group's initial state. A joining member starts with an empty configuration. */
function freshGroup(identity: RaftGroupIdentity, joins: boolean): StoredRaftGroup {
  const voters = joins ? [] : identity.members.map(({ member }) => member);
  const snapshot: RaftSnapshot = {
    v: LOG_FORMAT,
    index: 0,
    term: 0,
    config: configurationOf(voters),
    data: '',
  };
  const hardState = { term: 0, vote: 0, commit: 0 };
  return { identity: encodeIdentity(identity), hardState, snapshot, entries: [] };
}

/** Identifies a kernel's group in a RaftLogStore. */
interface GroupPlace {
  readonly kernel: string;
  readonly store: RaftLogStore;
}

/** A group as loaded from, or created in, this host's RaftLogStore. */
export interface LoadedGroup {
  readonly identity: RaftGroupIdentity;
  readonly stored: StoredRaftGroup;
  /** the stored snapshot, parsed; undefined for a log that has none yet */
  readonly snapshot: RaftSnapshotContent | undefined;
}

/** Creates a new member's group. Durable when it resolves. */
export async function createGroup(
  { kernel, store }: GroupPlace,
  identity: RaftGroupIdentity,
  joins: boolean,
): Promise<LoadedGroup> {
  const stored = freshGroup(identity, joins);
  await store.create(kernel, stored);
  return { identity, stored, snapshot: undefined };
}

/** Loads a group. Undefined if this host does not have it; throws `log-corrupt`. */
export async function loadGroup({ kernel, store }: GroupPlace): Promise<LoadedGroup | undefined> {
  const stored = await store.load(kernel);
  if (stored === undefined) return undefined;
  const snapshot = await parseSnapshotData(kernel, stored.snapshot?.data ?? '');
  return { identity: parseIdentity(kernel, stored.identity), stored, snapshot };
}

/** The content of a Raft snapshot: the members' addresses and the kernel's replicated state. */
export interface RaftSnapshotContent {
  readonly members: readonly MemberAddress[];
  /** The KernelLogStateMachine's state, which is opaque here. */
  readonly state: unknown;
}

export function encodeSnapshotData({ members, state }: RaftSnapshotContent): Promise<string> {
  return stringifyInChunks({ v: FORMAT, members, state });
}

/** Parses the data of a Raft snapshot. Undefined for the empty snapshot of a new group. */
export async function parseSnapshotData(
  kernel: string,
  data: Payload,
): Promise<RaftSnapshotContent | undefined> {
  if (data.length === 0) return undefined;
  const what = `a snapshot of kernel ${kernel}`;
  const value = await parseInChunks(textOf(data)).catch(() => Promise.reject(corrupt(what)));
  const { members, state } = ofKnownFormat(value, what);
  if (!isArrayOf(members, isAddress)) throw corrupt(what);
  return { members: members as unknown as MemberAddress[], state };
}

/** The payload of a membership change: the address of the added member, if any. */
export function encodeMemberChange(add: MemberAddress | undefined): string {
  return add === undefined ? '' : JSON.stringify({ v: FORMAT, add });
}

/** The address of the member that a Raft membership change adds, or undefined if it adds none. */
export function addedMemberAddress(data: Payload): MemberAddress | undefined {
  if (data.length === 0) return undefined;
  const { add } = parse(textOf(data), 'a change of members');
  return isAddress(add) ? (add as MemberAddress) : undefined;
}

function isAddress(value: unknown): boolean {
  return isObject(value) && isCount(value['member']) && isText(value['host']);
}

function textOf(data: Payload): string {
  return typeof data === 'string' ? data : new TextDecoder().decode(data);
}

function parse(text: string, what: string): Readonly<Record<string, unknown>> {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw corrupt(what);
  }
  return ofKnownFormat(value, what);
}

function ofKnownFormat(value: unknown, what: string): Readonly<Record<string, unknown>> {
  if (!isObject(value)) throw corrupt(what);
  assertSupportedVersion(what, value, FORMAT);
  return value;
}

function corrupt(what: string): NbosError {
  return new NbosError(
    'log-corrupt',
    `${what} cannot be read`,
    "Remove this host's copy of the kernel: another member holds it too.",
  );
}
