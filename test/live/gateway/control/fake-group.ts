import { NbosError } from '../../../../core/errors.ts';
import type { JupyterMessage } from '../../../../live/protocol/jupyter/message.ts';
import type { StartEntry } from '../../../../live/protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../../../live/protocol/log/kernel-log.ts';
import type { GatewayRequest, KernelReport } from '../../../../live/protocol/wire/messages.ts';

/** One kernel of agents in memory: its true log, where its members are, what they said. */

export interface FakeMember {
  host: string;
  /** `dead`: a write to its log has failed, so it takes no part in the group */
  process: 'starting' | 'ready' | 'resting' | 'dead';
}

export interface FakeOutput {
  seq: number;
  after: number;
  member: number;
  cell: number;
  attempt: number;
  message: JupyterMessage;
}

export interface FakeGroup {
  log: KernelLogStateMachine;
  index: number;
  members: Map<number, FakeMember>;
  /** members as the log has them, on any host */
  addresses: Map<number, string>;
  /** alone can change the members; 0 for whoever is asked */
  leader: number;
  /** the next member to be added leads at once, and nobody is told that the change was made */
  leadsNext: boolean;
  nextOutput: number;
  outputs: FakeOutput[];
  /** what each member was told of */
  seen: Map<number, number>;
  replied: number | undefined;
  /** how often a gateway had it go on where it was */
  taken: number;
  run: FakeRun | undefined;
}

export interface FakeRun {
  start: StartEntry;
  end: (failed: boolean) => void;
  isSuspended: boolean;
  /** when it was last suspended, and the total length of the suspensions that have ended */
  suspendedAt?: number;
  suspendedMs?: number;
  /** set while an allocation waits for its turn */
  awaitedMb?: number | undefined;
  awaitsRoom?: boolean;
  /** how it ends once it is resumed */
  fails?: boolean;
  /** set for the cell of a job */
  command?: {
    hasBegun: boolean;
    begin(order: unknown): void;
    control(content: object): object;
    runs(programs: string[]): void;
    reply(): object;
  };
}

export function newGroup(log: KernelLogStateMachine, index: number): FakeGroup {
  return {
    log,
    index,
    nextOutput: 0,
    outputs: [],
    replied: -1,
    taken: 0,
    run: undefined,
    members: new Map(),
    addresses: new Map(),
    seen: new Map(),
    leader: 0,
    leadsNext: false,
  };
}

export type Change = Extract<GatewayRequest, { t: 'change-members' }>;

export function changeMembers(group: FakeGroup, host: string, { add, remove }: Change): void {
  const { addresses } = group;
  const leader = addresses.get(group.leader);
  if (leader !== undefined && leader !== host)
    throw new NbosError('not-leader', `${host} does not lead; the leader is ${leader}`);
  if (add !== undefined) addresses.set(add.member, add.host);
  if (add !== undefined && group.leadsNext) {
    Object.assign(group, { leader: add.member, leadsNext: false });
    throw new NbosError('not-leader', `${host} does not lead any more`);
  }
  if (remove !== undefined) addresses.delete(remove);
}

/** A host has the outputs of its own runs. */
function numbersOf(group: FakeGroup, member: number): { first: number; next: number } {
  const own = group.outputs.filter((output) => output.member === member);
  const next = (own.at(-1)?.seq ?? -1) + 1;
  return { first: own[0]?.seq ?? next, next };
}

export function reportOf(kernel: string, group: FakeGroup, member: number): KernelReport {
  const { log } = group;
  const { process } = group.members.get(member)!;
  return {
    kernel,
    member,
    role: member === (group.leader || [...group.members.keys()][0]) ? 'leader' : 'follower',
    applied: log.applied,
    process,
    pid: 1,
    ...(log.saved > 0 && {
      store: { saved: log.saved >= log.changedAt, since: 0, bytes: 0 },
      storedIndex: log.saved,
    }),
    meta: log.meta!,
    members: [...group.addresses].map(([each, host]) => ({ member: each, host })),
    leader: 1,
    epoch: log.epoch,
    executor: log.executor,
    nextCell: log.nextCell,
    nextIndex: log.nextIndex,
    nextAttempt: log.nextAttempt,
    count: log.count,
    open: log.openCells(),
    decided: [...log.decided],
    outputs: {
      ...numbersOf(group, member),
      seen: group.seen.get(member) ?? -1,
      ...(group.replied !== undefined && { replied: group.replied }),
    },
    unreplicated: [],
    pinned: [],
    stateBytes: 0,
    resetAt: log.resetAt,
    ...(group.run?.isSuspended &&
      group.run.start.executor === member && {
        isSuspended: true,
        suspensionMs: Date.now() - group.run.suspendedAt!,
      }),
    ...(group.run?.start.executor === member && {
      suspendedMs: group.run.suspendedMs ?? 0,
      ...(group.run.start.claim && { hasClaim: true }),
      ...(group.run.awaitsRoom && { awaitsRoom: true }),
      ...(group.run.awaitedMb && { awaitedMb: group.run.awaitedMb }),
    }),
  };
}

/** What a host has that comes back. */
export function processAfter({ log }: FakeGroup): FakeMember['process'] {
  return log.meta?.visits === true ? 'resting' : 'starting';
}
