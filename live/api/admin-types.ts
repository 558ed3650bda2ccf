import type { KeptGpus } from '../../core/gpus/kept.ts';
import type { PinKind } from '../log/pins.ts';
import type { ProcessState } from '../wire/messages.ts';
import type { SavingStatus } from './saving-status.ts';

export type { JournalLine } from '../../core/record/journal.ts';

/** Requests and responses of the admin API. docs/reference/http-api.md lists its routes. */

/** GET /nbos/status */
export interface SystemStatus {
  gateway: { pid: number; url: string; version: string; policy: string; startedAt: string };
  /** the caller */
  user?: { id: string; admin: boolean };
  /** the caller logged in through OpenID, and can create tokens at /nbos/account */
  hasAccount?: boolean;
  /** kernel counts by state, including kernels that the caller may not see */
  totals?: Record<'running' | 'waiting' | 'idle' | 'asleep', number>;
  hosts: HostStatus[];
  kernels: KernelStatus[];
}

/**
 * - up: in use, or available for work
 * - draining: being emptied
 * - drained: taken out of service by an operator
 * - idle: connected, but not needed now
 * - down: no heartbeats
 */
export type HostState = 'up' | 'draining' | 'drained' | 'idle' | 'down';

export interface HostStatus {
  id: string;
  pid: number;
  up: boolean;
  state: HostState;
  gpus: number;
  gpusCommitted: number;
  /** the part of `gpusCommitted` that runs cells now; the rest is reserved for open notebooks */
  gpusRunning?: number;
  /** numbers of the excluded GPUs; omitted if there are none */
  excludedGpus?: number[];
  /** an operator has taken it out of service, whether its agent runs or not */
  isDrained?: true;
  /** it has missed heartbeats, and gets no new work */
  isSuspect?: true;
  /** its next free GPUs are for a cell that has waited too long */
  isReserved?: true;
  replicas: number;
  /** why it is not used, or '' */
  note: string;
  /** why this host cannot enforce GPU leases; omitted if it can */
  unguardedGpus?: string;
}

export interface KernelStatus {
  /** id of the job that the kernel runs; absent for a notebook */
  job?: string;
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
  /** the kind of each of `pinned`; left out by gateways of 0.2, as is `saving` */
  pinKinds?: PinKind[];
  saving?: SavingStatus;
  stateBytes: number;
  /** ms that the last cell's reply waited while its changes were recorded and replicated */
  savedMs: number;
  /** undefined if there is no store, or the kernel has no Raft leader now */
  store?: StoreStanding;
  /** default number of GPUs for its cells */
  gpus?: number;
  /** ms since anybody used it */
  idleMs?: number;
  /** days for which its variables are retained after a shutdown; omitted if they are not */
  keptDays?: number;
  /** why it cannot hibernate now; omitted if it can */
  noSleep?: string;
  /** GPUs of the executor's host that the running cell holds */
  devices: number[];
  /** waiting and running cells, oldest first */
  queue: {
    cell: number;
    state: 'waiting' | 'running';
    /** committed to the kernel's log, so it is answered even if this gateway fails */
    isAccepted: boolean;
    reason: string;
    sinceMs: number;
  }[];
}

/** How far the store's copy of a kernel lags behind. */
export interface StoreStanding {
  saved: boolean;
  /** ms that it has been behind, 0 when it is not */
  behindMs: number;
  /** size of the files that are not saved yet */
  bytes: number;
}

export interface ReplicaStatus {
  /** "KERNEL/MEMBER", with the first 8 characters of the kernel's id */
  id: string;
  host: string;
  /** pid of the kernel process, 0 when there is none */
  pid: number;
  role: 'leader' | 'follower' | 'learner' | 'candidate' | 'gone';
  applied: number;
  process: ProcessState;
  /** what the process holds on its host's GPUs; omitted until it has initialized CUDA */
  kept?: KeptGpus;
}

/** POST /nbos/workspace {mark}: whether a host that is up sees the gateway's workspace. */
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
  /** replica to move; by default, a standby if possible */
  replica?: string;
  /** host to move to; by default, the scheduler chooses */
  to?: string;
}

/** POST /nbos/kernels/ID/sleep */
export interface SleepRequest {
  /** hibernate even if that loses something that cannot be restored, such as a socket */
  force?: boolean;
}

/** POST /nbos/kernels/ID/recover, for a kernel that has permanently lost its majority. */
export interface RecoverRequest {
  /** id of the replica to continue from, or 'store' for the saved copy */
  from: string;
}

export interface RecoverAnswer {
  kernel: string;
  /** the replica's new id, and its host; '' if the kernel's next cell restores it */
  replica: string;
  host: string;
}

export interface MigrateAnswer {
  kernel: string;
  /** id of the new replica */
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

/** A user's usage and quotas. A `most` of 0 means unlimited. */
export interface UserUsage {
  name: string;
  kernels: Used;
  /** GPUs of all the user's kernels together */
  gpus: Used;
  /** GPU-hours in the last seven days */
  gpuHours: Used;
  /** variables of all kernels, MB */
  stateMb: Used;
  /** for the policy `fair`: the user's share under contention, and the user's priority */
  weight: number;
  priority: number;
}

/** A setting or option of a running gateway. */
export interface EffectiveSetting {
  name: string;
  /** its full name in the site file, such as `gateway.tlsCert`; left out if it is only a flag */
  siteName?: string | undefined;
  /** the gateway's flag for it, if it has one of its own */
  flag?: string;
  /** URLs are shown without credentials */
  value: unknown;
  /** `remembered`: from an earlier start. `default` includes what the policy chooses. */
  from: 'flag' | 'site file' | 'remembered' | 'default';
}

/** GET /nbos/settings */
export interface EffectiveSettings {
  settings: EffectiveSetting[];
  /** about settings that have no effect, wait for a restart, or are only remembered */
  warnings: string[];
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

/** PUT /nbos/users/NAME: changes one user's quotas. null restores the default. */
export type QuotaChange = { [Kind in keyof Omit<UserUsage, 'name'>]?: number | null };

/** A secret of a user, without its value. */
export interface SecretRecord {
  name: string;
  changedAt: string;
}

export interface TokenRecord {
  name: string;
  /** distinguishes a user's tokens; omitted for the first token */
  label?: string;
  admin: boolean;
  /** ISO time */
  createdAt: string;
  /** ISO time of expiry; omitted for the first admin's token, which never expires */
  endsAt?: string;
  /** only in the response that creates the token */
  token?: string;
  /** likewise: the user's top-level workspace folders; omitted for the whole workspace */
  folders?: readonly string[];
  /** the user's own folder already had files */
  isFolderFound?: boolean;
}
