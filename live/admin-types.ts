import type { KeptCards } from '../core/cards/kept.ts';
import type { ProcessState } from './wire/messages.ts';

export type { JournalLine } from '../core/record/journal.ts';

/** Requests and responses of the admin API. docs/reference/http-api.md lists its routes. */

/** GET /nbos/status */
export interface SystemStatus {
  gateway: { pid: number; url: string; version: string; policy: string; startedAt: string };
  /** who asks */
  user?: { id: string; admin: boolean };
  /** has signed in with an OpenID provider, and makes tokens at /nbos/account */
  hasAccount?: boolean;
  /** notebooks of all users by what they do, also of those that this user may not see */
  totals?: Record<'running' | 'waiting' | 'idle' | 'asleep', number>;
  hosts: HostStatus[];
  kernels: KernelStatus[];
}

/**
 * up: has work, or may get some; draining: is being emptied; drained: an operator has taken it out
 * of service; idle: there, and not needed now; down: not heard
 */
export type HostState = 'up' | 'draining' | 'drained' | 'idle' | 'down';

export interface HostStatus {
  id: string;
  pid: number;
  up: boolean;
  state: HostState;
  gpus: number;
  gpusCommitted: number;
  /** of `gpusCommitted`, those that run cells now; the others are kept for open notebooks */
  gpusRunning?: number;
  /** numbers of GPUs that are not to be used; left out: none */
  excludedGpus?: number[];
  /** an operator has taken it out of service, whether its agent runs or not */
  isDrained?: true;
  /** silent for a moment: it gets nothing new */
  isSuspect?: true;
  /** its next free GPUs are for a cell that has waited too long */
  isReserved?: true;
  replicas: number;
  /** why it is not used, or '' */
  note: string;
  /** why nothing keeps kernels from GPUs that they have no lease for; left out where something does */
  unguardedGpus?: string;
}

export interface KernelStatus {
  id: string;
  user: string;
  spec: string;
  path: string;
  state: string;
  /** id of the replica that ran last or runs; '' before the first cell */
  executor: string;
  replicas: ReplicaStatus[];
  unreplicated: { name: string; reason: string }[];
  pinned: string[];
  stateBytes: number;
  /** ms that the last cell's reply waited while its changes were recorded and replicated */
  savedMs: number;
  /** undefined where there is no store, or nobody leads the kernel at the moment */
  store?: StoreStanding;
  /** GPUs that a cell of it takes, unless the cell says otherwise */
  gpus?: number;
  /** ms since anybody used it */
  idleMs?: number;
  /** days for which its variables are kept when it is shut down; left out: none */
  keptDays?: number;
  /** why it cannot be put to sleep now; left out: it can */
  noSleep?: string;
  /** GPUs of the executor's host that the running cell holds */
  devices: number[];
  /** waiting and running cells, oldest first */
  queue: {
    cell: number;
    state: 'waiting' | 'running';
    /** a majority of the kernel's hosts has it: it is answered whatever happens to this gateway */
    isAccepted: boolean;
    reason: string;
    sinceMs: number;
  }[];
}

/** How far what the store has of a kernel is behind. */
export interface StoreStanding {
  saved: boolean;
  /** ms that it has been behind, 0 when it is not */
  behindMs: number;
  /** of files that are not there yet */
  bytes: number;
}

export interface ReplicaStatus {
  /** "KERNEL/MEMBER" shortened to what is unique */
  id: string;
  host: string;
  /** of the kernel process, 0 when there is none */
  pid: number;
  role: 'leader' | 'follower' | 'learner' | 'candidate' | 'gone';
  applied: number;
  process: ProcessState;
  /** what the process keeps of its host's GPUs; left out until CUDA has started in it */
  kept?: KeptCards;
}

/** POST /nbos/workspace {mark}: of each host that is up. */
export interface HostSight {
  host: string;
  /** unknown: its kernels have a volume, or it did not answer */
  sees: 'yes' | 'no' | 'unknown';
}

/** POST /nbos/faults, only with --enable-faults */
export type FaultRequest =
  | { fault: 'fail-next'; kernel: string }
  | { fault: 'yield-next'; kernel: string; times?: number }
  | { fault: 'kill-replica'; kernel: string; replica?: string }
  | { fault: 'disconnect-host'; host: string; forMs?: number }
  | { fault: 'slow-host'; host: string; delayMs: number; forMs?: number }
  | { fault: 'disk-full'; host: string; forMs?: number }
  | { fault: 'move-every-cell'; on: boolean };

/** POST /nbos/kernels/ID/migrate */
export interface MigrateRequest {
  /** replica to move, else the one the core would */
  replica?: string;
  /** host to move to, else the core's choice */
  to?: string;
}

/** POST /nbos/kernels/ID/sleep */
export interface SleepRequest {
  /** also when it holds something that cannot be brought back, such as a socket */
  force?: boolean;
}

/** POST /nbos/kernels/ID/recover: of a kernel that has lost most of its replicas for good. */
export interface RecoverRequest {
  /** id of the replica that is all of the kernel from now on, or 'store' for what was saved */
  from: string;
}

export interface RecoverAnswer {
  kernel: string;
  /** id that the replica has now, and its host; '' when the next cell brings it back */
  replica: string;
  host: string;
}

export interface MigrateAnswer {
  kernel: string;
  /** id of the replica that came */
  replica: string;
  from: string;
  to: string;
}

/** A cell that the gateway knows: waiting, running, or among the latest ended ones. */
export interface CellRecord {
  cell: number;
  msgId: string;
  /** execution count, 0 before it has one */
  count: number;
  state: 'waiting' | 'running' | 'ok' | 'error' | 'aborted';
  /** source as sent; `nbos output` finds the notebook's cell by it */
  code?: string;
  /** id of the notebook's cell where the client sends it (metadata `cellId`) */
  cellId?: string;
}

/** What a user may have and has; `most` 0 is without limit. */
export interface UserUsage {
  name: string;
  kernels: Used;
  /** that the kernels may bind, together */
  gpus: Used;
  /** in which cells held GPUs, in the last seven days */
  gpuHours: Used;
  /** variables of all kernels, MB */
  stateMb: Used;
  /** under policy `fair`: the user's share among those who all want more, and who comes first */
  weight: number;
  priority: number;
}

/** One row of GET /nbos/usage. */
export interface MonthlyUsage {
  /** 2026-11, in UTC */
  month: string;
  user: string;
  gpuHours: number;
}

export interface Used {
  used: number;
  most: number;
}

/** PUT /nbos/users/NAME: new limits of one user; null brings back the one of all users. */
export type QuotaChange = { [Kind in keyof Omit<UserUsage, 'name'>]?: number | null };

/** A secret of a user, without its value. */
export interface SecretRecord {
  name: string;
  changedAt: string;
}

export interface TokenRecord {
  name: string;
  /** tells several tokens of one user apart; left out: the first one */
  label?: string;
  admin: boolean;
  /** ISO time */
  createdAt: string;
  /** ISO time; left out for the first admin's, which has no end */
  endsAt?: string;
  /** only in the answer that makes it */
  token?: string;
  /** also there: the user's folders at the top of the workspace; left out: all of it */
  folders?: readonly string[];
  /** the first of them held something before */
  isFolderFound?: boolean;
}
