import type { ErrorCode } from '../../../core/errors.ts';
import type { IdleGpuState } from '../../../core/state/idle-gpu-state.ts';
import type { CellOrJobOutcome } from '../../../core/status/cell-or-job-outcome.ts';
import type { NotebookState, StateCounts } from '../../../core/status/notebook-state.ts';
import type { GuestReplyMetadata } from '../jupyter/guest-client-metadata.ts';
import type { OwnError } from '../jupyter/own-errors.ts';
import type { CellSender } from '../log/cell-sender.ts';
import type { PinKind } from '../log/reasons-to-keep-process.ts';
import type { GpuMemoryUse, ParkingStatus } from '../wire/gpu-memory.ts';
import type { ReplicaProcessState } from '../wire/messages.ts';
import type { FullDisk } from './full-disks.ts';
import type { NamedClusterGpuUsage } from './gpu-usage.ts';
import type { QuotaKind } from './quotas.ts';
import type { SavingStatus } from './saving-status.ts';

export type { JournalLine } from '../../../core/record/journal.ts';

/** Requests and responses of the admin API. docs/reference/http-api.md lists its routes. */

/** The response of GET /nbos/status: the state of the gateway, its hosts and its kernels. */
export interface SystemStatus {
  gateway: { pid: number; url: string; version: string; policy: string; startedAt: string };
  /** the authenticated user who made the request */
  user?: { id: string; admin: boolean };
  /** the caller logged in through OpenID, and can create tokens at /nbos/account */
  hasAccount?: boolean;
  /** the rows of `kernels` and `closing`, counted by `notebookState.is` */
  states: StateCounts;
  /** Counts of all users' kernels. `waiting` includes suspended ones, and `idle` parked ones. */
  totals?: Record<'running' | 'waiting' | 'idle' | 'asleep', number>;
  /** kernels that were shut down, and whose variables are kept for reopening; not in `totals` */
  keptKernels?: number;
  hosts: HostStatus[];
  /** who is on each GPU, who is parked and who waits; absent before 0.7.0 */
  gpuUsage?: NamedClusterGpuUsage;
  /** the waiting jobs that the caller may see; most have no kernel yet */
  waitingJobs?: number;
  /** those of `waitingJobs` that have no row in `kernels` */
  unlistedJobs?: number;
  /** changes when GET /nbos/interventions or GET /nbos/site-changes has news */
  intervenedAt?: number;
  /** for administrators: the latest POST /nbos/idle-kernels, until ten minutes after its end */
  idleBatch?: IdleBatchStatus;
  fullDisks?: FullDisk[];
  /** faults of hosts; for administrators also stuck drains, and the doctor's last findings */
  problems?: readonly { what: string; advice: string }[];
  kernels: KernelStatus[];
  /** kernels that were shut down, and hold memory until their variables are saved */
  closing?: KernelStatus[];
}

/**
 * - up: in use, or available for work
 * - failing: connected, but several kernels in a row have failed to start there
 * - draining: being emptied
 * - drained: taken out of service by an operator
 * - idle: connected, but not needed now
 * - down: no heartbeats
 */
export type HostStatusState = 'up' | 'failing' | 'draining' | 'drained' | 'idle' | 'down';

/** One host's state and GPU use, as listed by GET /nbos/status. */
export interface HostStatus {
  id: string;
  pid: number;
  up: boolean;
  state: HostStatusState;
  gpus: number;
  /** no real GPU is behind the host's GPUs */
  hasSimulatedGpus?: true;
  /** each model among the host's real GPUs, with its memory, such as "NVIDIA A100, 80 GB" */
  gpuModels?: readonly string[];
  /** how the memory of each real GPU is used; omitted while the driver does not answer */
  gpuMemory?: readonly GpuMemoryUse[];
  /** whether the host has proved that it can park processes; omitted without real GPUs */
  parking?: ParkingStatus;
  /** why failed GPU allocations cannot ask for room on this host; omitted if they can */
  whyNoRoom?: string;
  /** the GPU driver's error while the agent cannot query it; no notebook gives way meanwhile */
  driverError?: string;
  gpusCommitted: number;
  /** with `gpuMemory`: whether a further cell could use each GPU, if its memory fits */
  gpuUse?: ('free' | 'shared' | 'taken' | 'excluded')[];
  /**
   * number of allocated GPUs that run cells now; the other allocated GPUs are reserved for open
   * notebooks
   */
  gpusRunning?: number;
  /**
   * device numbers of the host's GPUs that are excluded from scheduling; omitted if there are none
   */
  excludedGpus?: number[];
  /** an operator has taken the host out of service, whether or not its agent is running */
  isDrained?: true;
  /** the host is down on purpose: its key was revoked, or its rented machine was given back */
  isRetired?: true;
  /** the host has missed heartbeats, and gets no new work */
  isSuspect?: true;
  /**
   * the next GPUs that become free on this host are reserved for a cell that has waited too long
   */
  isReserved?: true;
  replicas: number;
  /** set while the site pays for the machine; `since` is an ISO time, and `note` has any failure */
  rental?: { state: 'starting' | 'running' | 'releasing'; since: string };
  /** why the host is not in use, or '' */
  note: string;
  /** for administrators, while the host is down: the command that starts its agent there */
  startCommand?: string;
  /** why this host cannot keep kernels from using GPUs not assigned to them; omitted if it can */
  unguardedGpus?: string;
  /** how the host does not fit the site's other hosts; only for administrators */
  differences?: readonly HostDifference[];
}

/** A difference between hosts, with its remedy. */
export interface HostDifference {
  what: string;
  advice: string;
  /** true if some kernels cannot use the host because of it */
  stopsWork: boolean;
}

/** One kernel's state, replicas and queue of cells, as listed by GET /nbos/status. */
export interface KernelStatus {
  /** id of the job that the kernel runs; absent for a notebook */
  job?: string;
  id: string;
  user: string;
  spec: string;
  path: string;
  /** Jupyter's execution state, `asleep` or `lost-quorum` */
  state: string;
  /** what the pages and the terminal show */
  notebookState: NotebookState;
  /** why the kernel waits or is suspended, in sentences; otherwise absent */
  why?: string;
  /** id of the replica that runs the current cell or ran the latest; '' before the first cell */
  executor: string;
  replicas: ReplicaStatus[];
  /** the number of replicas that the kernel gets once enough hosts are up; absent before 0.6.0 */
  targetReplicas?: number;
  /** why the kernel cannot run cells until more hosts have room for it; otherwise absent */
  hostShortage?: string;
  /** which host has the kernel's only up-to-date copy, and how to go on without; otherwise absent */
  waitsForHost?: string;
  unreplicated: { name: string; reason: string; isGone?: boolean }[];
  pinned: string[];
  /**
   * The kind of each entry of `pinned` (the reasons why the kernel is tied to its process), in the
   * same order. Gateways of version 0.2 omit this field.
   */
  pinKinds?: PinKind[];
  saving?: SavingStatus;
  stateBytes: number;
  /** ms that the last cell's reply waited while its changes were recorded and replicated */
  savedMs: number;
  /**
   * How far the kernel's copy in the object store lags behind its current state. Undefined if the
   * system has no object store, or the kernel has no Raft leader now.
   */
  store?: StoreSaveStatus;
  /** default number of GPUs for the kernel's cells */
  gpus?: number;
  /** ms since the kernel was last used */
  idleMs?: number;
  /**
   * days for which the kernel's variables are kept after a shutdown; omitted if they are not kept
   */
  keptDays?: number;
  /** why the kernel cannot hibernate now; omitted if it can */
  noSleep?: string;
  /** why the kernel has hibernated; omitted if it is awake, or an earlier gateway hibernated it */
  slept?: HibernationReason;
  /** the memory that went to swap since the kernel was last used, to make room on its host */
  pagedOutMb?: number;
  /** the latest request to hibernate, until ten minutes after it has ended */
  hibernation?: RequestedHibernation;
  /** device numbers of the GPUs that the running cell holds on its host */
  devices: number[];
  /** waiting and running cells, oldest first */
  queue: {
    cell: number;
    state: 'waiting' | 'running';
    /** the cell is committed to the Raft log, so it gets a reply even if this gateway fails */
    isAccepted: boolean;
    /** the cell has its GPUs, and waits while its process loads the variables */
    isLoading?: true;
    reason: string;
    /** for the first waiting cell: `reason` without a lead such as "waiting:" */
    why?: string;
    /** for the first waiting cell: only the cause, such as "waiting for the kernel to start." */
    brief?: string;
    /** for the first waiting cell: the advice and the details that follow the cause, or '' */
    more?: string;
    sinceMs: number;
  }[];
}

/** Why a kernel has hibernated. */
export interface HibernationReason {
  /** `asked`: by a user, an operator or the policy. `closed`: its notebook was shut down. */
  readonly cause: 'memory' | 'idle' | 'asked' | 'closed';
  /** for people, such as "h1 was short of memory" */
  readonly reason: string;
}

/** How far a user's request to hibernate a kernel has come. */
export interface RequestedHibernation {
  readonly by: string;
  /** ms from the request until now, or until it ended */
  readonly elapsedMs: number;
  /**
   * The hibernation's current step. It is `waiting` while one of the kernel's processes starts or
   * moves, or while the link to its host is down.
   */
  readonly step: 'verifying' | 'waiting' | 'saving' | 'done' | 'refused';
  /** for `refused`: why the kernel stays awake */
  readonly refusal?: { code: ErrorCode; message: string; hint: string };
}

/** How far a kernel's copy in the object store lags behind the kernel's current state. */
export interface StoreSaveStatus {
  saved: boolean;
  /** ms for which the kernel has had changes that the store lacks; 0 if all are saved */
  behindMs: number;
  /** total size of the kernel's variable files that are not yet saved to the object store */
  bytes: number;
}

/** The status of one replica: a copy of a kernel on one host. */
export interface ReplicaStatus {
  /**
   * "KERNEL/MEMBER": the first 8 characters of the kernel's id, and the replica's Raft member id
   */
  id: string;
  host: string;
  /** pid of the kernel process, 0 when there is none */
  pid: number;
  role: 'leader' | 'follower' | 'learner' | 'candidate' | 'gone';
  applied: number;
  process: ReplicaProcessState;
  /** the state that the kernel process keeps on GPUs; omitted until it has initialized CUDA */
  kept?: IdleGpuState;
}

/**
 * One host's entry in the response of POST /nbos/workspace: whether the host sees a test file that
 * the caller has created in the workspace.
 */
export interface HostSight {
  host: string;
  /** `unknown` if the host did not answer, or has no workspace folder, as with a Docker volume */
  sees: 'yes' | 'no' | 'unknown';
}

/** Body of POST /nbos/faults, which injects a fault. The gateway needs --enable-faults. */
export type FaultRequest =
  | { fault: 'fail-next'; kernel: string }
  | { fault: 'yield-next'; kernel: string; times?: number }
  | { fault: 'kill-replica'; kernel: string; replica?: string }
  | { fault: 'disconnect-host'; host: string; forMs?: number }
  | { fault: 'slow-host'; host: string; delayMs: number; forMs?: number }
  | { fault: 'disk-full'; host: string; forMs?: number }
  | { fault: 'move-every-cell'; on: boolean };

/**
 * Body of POST /nbos/kernels/ID/migrate, which moves one of the kernel's replicas to another host.
 */
export interface MigrateRequest {
  /** id of the replica to move; by default one on a draining host, or else a standby if possible */
  replica?: string;
  /** host to move to; by default, the scheduler chooses */
  to?: string;
}

/** Body of POST /nbos/kernels/ID/sleep, which hibernates the kernel. */
export interface HibernateRequest {
  /** hibernate even if that loses something that cannot be restored, such as a socket */
  force?: boolean;
}

/** Body of POST /nbos/idle-kernels, which hibernates or shuts down many kernels, whatever is lost. */
export interface IdleBatchRequest {
  action: 'hibernate' | 'shut-down';
  kernels: string[];
  /** a kernel is left alone unless it has idled for longer when its turn comes */
  idleDays: number;
}

/** The progress of an `IdleBatchRequest`. It has ended once all kernels are done or skipped. */
export interface IdleBatchStatus {
  action: IdleBatchRequest['action'];
  total: number;
  done: number;
  skipped: { id: string; path: string; reason: string }[];
}

/**
 * Body of POST /nbos/kernels/ID/recover, which rebuilds a kernel that has permanently lost a
 * majority of its replicas.
 */
export interface RecoverRequest {
  /** id of the replica to continue from, or 'store' for the saved copy */
  from: string;
}

/** The response of POST /nbos/kernels/ID/recover: where the recovered kernel now runs. */
export interface RecoverAnswer {
  kernel: string;
  /** new id of the recovered replica; '' if the kernel is restored only at its next cell */
  replica: string;
  /** host of the recovered replica; '' if the kernel is restored only at its next cell */
  host: string;
  /** why the kernel cannot run cells until more hosts have room for it; otherwise absent */
  hostShortage?: string;
}

/** The response of POST /nbos/kernels/ID/migrate: the replica's old and new host. */
export interface MigrateAnswer {
  kernel: string;
  /** id of the new replica */
  replica: string;
  from: string;
  to: string;
}

/** A cell that the gateway knows: waiting, running, or among the latest ended ones. */
export interface CellRecord {
  /** the cell's number in its notebook, as `cell_index` in cells.csv */
  cell: number;
  msgId: string;
  /** the cell's Jupyter execution count; 0 until a count is assigned */
  count: number;
  state: 'waiting' | 'running' | 'ok' | 'error' | 'aborted';
  /** present once the cell has ended */
  outcome?: CellOrJobOutcome;
  /** the cell's source code, which `nbos output` uses to find the cell in a notebook file */
  code?: string;
  /** the cell's id in the notebook file, if the client sent it as `cellId` in the metadata */
  cellId?: string;
  /** the kind of client that sent the cell; `other` if that is not known */
  sender?: CellSender['kind'];
  /** present for a `%undo` or `%restore` that has changed the variables */
  undo?: GuestReplyMetadata;
  /** why the cell took GPUs or none; absent if that is not known, as after a gateway's restart */
  gpuReason?: string;
  /** present if `exit()` has ended the cell, which it does only in a cell from `nbos exec` */
  hasExited?: true;
  /** present if NotebookOS has stopped or interrupted the cell with an error of its own */
  ownError?: OwnError | undefined;
  /** present if the outputs were not kept through a restart, because a client had received them */
  lacksOutputs?: true;
}

/** A user's usage of each resource that has a quota (see quotas.ts), and share of the GPUs. */
export interface UserUsage extends Record<QuotaKind, QuotaUsage> {
  name: string;
  /** disk space beside `stateMb`: closed notebooks' variables, and jobs' logs */
  closedMb?: number;
  jobLogsMb?: number;
  /** where users take turns: the user's relative share of the GPUs when users compete for them */
  weight: number;
  /** where users take turns: users with a higher number are served first */
  priority: number;
}

/** A kernel that is shut down, and whose variables are retained for its notebook. */
export interface ClosedNotebook {
  id: string;
  user: string;
  path: string;
  /** variables and undo history */
  mb: number;
  /** when the variables are deleted unless the notebook is reopened, as an ISO 8601 date */
  until: string;
}

/** A setting or option of a running gateway. */
export interface EffectiveSetting {
  name: string;
  /** the setting's full name in the site file, such as `gateway.tlsCert`; omitted if it has none */
  siteName?: string | undefined;
  /** the gateway's command-line flag for this setting, if there is one */
  flag?: string;
  /** the value in effect; credentials are removed from URLs */
  value: unknown;
  /**
   * Origin of the value. `remembered`: stored at an earlier start of the gateway. `default`
   * includes the scheduling policy's defaults.
   */
  from: 'flag' | 'site file' | 'remembered' | 'default';
}

/** The response of GET /nbos/settings: the configuration that the running gateway uses. */
export interface EffectiveSettings {
  settings: EffectiveSetting[];
  /** warnings about settings that have no effect, need a restart or remain from an earlier start */
  warnings: string[];
}

/** The GPU-hours that one user consumed in one month: a row of GET /nbos/usage. */
export interface MonthlyUsage {
  /** calendar month in UTC, such as 2026-11 */
  month: string;
  user: string;
  gpuHours: number;
}

/** How much of a resource a user consumes (`used`), and the quota (`most`; 0 is unlimited). */
export interface QuotaUsage {
  used: number;
  most: number;
}

/** PUT /nbos/users/NAME: changes one user's quotas. null restores the default. */
export type QuotaChange = { [Kind in QuotaKind | 'weight' | 'priority']?: number | null };

/** A secret of a user, without its value. */
export interface SecretRecord {
  name: string;
  changedAt: string;
}

/** A user's API token, as listed or created through /nbos/tokens. */
export interface TokenRecord {
  name: string;
  /** distinguishes a user's tokens; omitted for the first token */
  label?: string;
  admin: boolean;
  /** when the token was created, in ISO 8601 format */
  createdAt: string;
  /** ISO time of expiry; omitted for the first admin's token, which never expires */
  endsAt?: string;
  /** the secret token itself; present only in the response that creates the token */
  token?: string;
  /**
   * The top-level workspace folders that the user may access. Present only in the response that
   * creates the token, and omitted if the user may access the whole workspace.
   */
  folders?: readonly string[];
  /** true if the user's workspace folder already contained files when the token was created */
  isFolderFound?: boolean;
}
