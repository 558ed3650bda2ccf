import type { MemoryClaim } from '../../../core/state/gpu.ts';
import type { GpuHandoverReport } from '../../../core/state/idle-gpu-state.ts';
import type { ResourceVector } from '../../../core/state/resources.ts';
import type { GracePeriod } from './silent-host-grace.ts';

/** Format version of the entries of a kernel's Raft log. Each entry is one JSON payload. */

export const ENTRY_FORMAT = 1;
/**
 * PYTHONHASHSEED of the Python processes that are started ahead of demand. A kernel must have this
 * seed to be able to use such a process.
 */
export const PREWARM_PYTHON_HASH_SEED = 0;

/** An entry of a kernel's Raft log. Comments name the types in capitals, such as START. */
export type LogEntry =
  | CreateEntry
  | SubmitEntry
  | StartEntry
  | YieldEntry
  | StateEntry
  | EndEntry
  | AbortEntry
  | SavedToStoreEntry
  | ResetEntry
  | MetaUpdateEntry;

export type LogEntryType = LogEntry['type'];

/** A kernel's identity and settings. Stored in its first entry and in every snapshot. */
export interface KernelMeta {
  /** UUID that clients know the kernel by */
  kernel: string;
  /** kernelspec name */
  spec: string;
  /**
   * True if the kernelspec name refers to an environment that the site's operator has defined. The
   * kernel cannot start new processes after that environment is removed.
   */
  isEnvironment?: true;
  /**
   * True if the user has made the kernelspec, so that a failed start says nothing about the host.
   */
  isOwnSpec?: true;
  language: string;
  /** command line that starts the kernel process, with Jupyter's {connection_file} placeholder */
  argv: readonly string[];
  userId: string;
  /** In an administrator's replay of a trace: the user of the trace whom the kernel stands for. */
  replayedUser?: string;
  /**
   * Path of the notebook, from POST /api/sessions or a KERNEL_* variable. An ANNOTATE entry may
   * change the path.
   */
  path: string;
  name: string;
  sessionType: string;
  /** id of the Jupyter session, '' for none */
  jupyterSession: string;
  /**
   * Identifies the notebook's file, even after a rename; '' if the gateway cannot see the file.
   * Absent if the kernel has no notebook that could be reopened.
   */
  file?: string;
  /** When the kernel was shut down, in ms since the epoch. 0 or absent while it is in use. */
  removedAt?: number;
  /** True if the gateway has shut the kernel down unasked. It then reopens with its variables. */
  wasAbandoned?: boolean;
  /** The named state that has the variables from before the kernel's last shutdown. */
  shutdownState?: ShutdownStateRef;
  /**
   * When the kernel's client left while cells kept running, in ms since the epoch. 0 or absent once
   * a client has reattached.
   */
  detachedAt?: number;
  /**
   * True if cells keep running after a client shuts the kernel down. Users set it in the toolbar.
   */
  keepsRunning?: boolean;
  /**
   * Sessions of the latest pages that reattached to unfinished cells. No cell names these sessions,
   * so the next gateway would otherwise take them for new clients.
   */
  followers?: readonly string[];
  /**
   * Message that tells the user which cells the kernel's last shutdown ended. '' or absent once the
   * user has sent another cell.
   */
  loss?: string;
  untold?: UntoldLosses;
  /**
   * Version number of the mutable metadata, such as the notebook's path, which grows with each
   * change. It identifies the newest values, because updates may commit to the log out of order.
   */
  annotatedAt?: number;
  /** KERNEL_* and kernelspec variables for the process, already validated */
  env: Readonly<Record<string, string>>;
  cwd: string;
  /**
   * The directory that the notebook was moved to. It becomes the `cwd` when the kernel is
   * restarted, or at once if the old `cwd` is gone. Until then, variables may hold relative paths.
   */
  movedTo?: string;
  /** Identifies the notebook's directory, as `file` does the notebook. */
  folderId?: string;
  /**
   * Cell id (as in the .ipynb file) of the first cell that the kernel ran. Tells apart the kernels
   * of notebooks that had the same path, as on two git branches.
   */
  firstCellId?: string;
  /** Top-level workspace folders that the user may access. Absent means all. */
  folders?: readonly string[];
  /**
   * The CPU, memory and GPUs that each replica requests from its host, which may be oversubscribed.
   * Cells get these resources by default.
   */
  need: Readonly<ResourceVector>;
  /** Resources for each cell, if the user changed the default with `%gpus` or the toolbar. */
  cellNeed?: Readonly<ResourceVector>;
  /** The user has asked that the notebook's cells share no GPU. */
  wholeGpus?: boolean;
  /** The type or least size of GPU that the user chose with `%gpus` or the toolbar; '' for any. */
  cellGpuType?: string;
  gpuType: string;
  /** The size of the kernel's Raft group. The gateway raises it when the site gains hosts. */
  replicas: number;
  /** the value of PYTHONHASHSEED, shared so that all of the kernel's replicas hash strings alike */
  hashSeed: number;
  /** HMAC-SHA256 key that authenticates the kernel's blobs, in hex. */
  stateKey: string;
  /** when the kernel was created, in ms since the epoch */
  createdAt: number;
  /**
   * The number of the kernel's session in the gateway process that created the kernel. A gateway
   * that starts later assigns a different number.
   */
  session: number;
  /**
   * Marks a per-cell kernel, which has a process only while a cell runs. Between cells its log
   * stays on the host of the last cell.
   */
  visits?: true;
  /** Id of the kernel that had this log, and went on without it while its host was away. */
  setAsideFrom?: string;
  recovered?: ForcedRecovery;
}

/** Names the variables that a kernel had when it was shut down. */
export interface ShutdownStateRef {
  /** Counts the kernel's shutdowns, from 1. */
  readonly number: number;
  /** When the state is deleted, in ms since the epoch. */
  readonly until: number;
}

/** The name by which `%undo` finds the state. */
export function shutdownStateName({ number }: ShutdownStateRef): string {
  return `shutdown-${number}`;
}

/** The day in UTC until which such a state is kept, as in 2027-01-12. */
export function formatUtcDay(dateMs: number): string {
  return new Date(dateMs).toISOString().slice(0, 10);
}

/** An operator has continued the kernel without a majority of its replicas. */
export interface ForcedRecovery {
  /** The first member of the new Raft group. Lower numbers belong to the old one. */
  readonly member: number;
  /** The new group has all that the old log had up to this index. */
  readonly index: number;
}

/** The first entry of a kernel's Raft log, which records the kernel's identity and settings. */
export interface CreateEntry {
  v: 1;
  type: 'create';
  meta: KernelMeta;
}

/**
 * A client's request to run a cell, which is accepted once this entry commits. A second entry with
 * the same `session` and `msgId` is ignored.
 */
export interface SubmitEntry {
  v: 1;
  type: 'submit';
  /**
   * Cell number, increasing within a kernel. The gateway allocates it, and a new gateway skips some
   * numbers.
   */
  cell: number;
  /** The number that people see, which skips none. Absent if it equals `cell`. */
  index?: number;
  session: string;
  msgId: string;
  userId: string;
  /** When the cell was submitted, in ms since the epoch on the gateway's clock. */
  submittedAt: number;
  /** Number of the unfinished cell behind which this one was queued, if any. */
  behind?: number;
  /** Set for a command such as `%undo` if a cell of its session was unfinished at its submission. */
  followsCell?: true;
  need: Readonly<ResourceVector>;
  /**
   * The cell may be started without GPUs, and its executor then yields if it can reach one. Before
   * 0.4.0 this is ignored, and the cell gets its `need` at once.
   */
  onDemand?: boolean;
  /**
   * Set with `onDemand` if the cell asks for whole GPUs, as with `%%gpus 2`. Its executor yields
   * without a check, once it has a process that can use them.
   */
  asksForGpus?: true;
  /** The type or least size of GPU that the user asked for, beyond the kernel's `gpuType`. */
  gpuType?: string;
  /**
   * Header of the execute_request. Like `metadata` and `content` it is JSON text, whereas `buffers`
   * are base64.
   */
  header: string;
  metadata: string;
  content: string;
  buffers: readonly string[];
}

/**
 * Log entry that starts a cell on one replica, the executor. Takes effect only if the cell is
 * waiting, no other cell runs, `epoch` is not older than the log's, and `attempt` is higher than in
 * any earlier START entry. The cell runs at most once: it can be started again only if the replica
 * declines it with a YIELD entry.
 */
export interface StartEntry {
  v: 1;
  type: 'start';
  cell: number;
  attempt: number;
  epoch: number;
  /** Raft member id of the replica that runs the cell. */
  executor: number;
  /** execution count that the cell gets */
  count: number;
  /** Ids of the GPUs on the executor's host that are leased to the cell. */
  devices: readonly number[];
  /** The cell shares its GPU, and gets this memory. Agents before 0.5.0 lend it the whole GPU. */
  claim?: MemoryClaim;
  /** The host must not choose other devices, because the scheduler plans each GPU's memory. */
  isAssigned?: true;
  /**
   * Lowest sequence number that the executor may give its next output message: one more than the
   * highest that clients have received.
   */
  firstOutput?: number;
  /** When the cell was started, in ms since the epoch on the gateway's clock. */
  startedAt?: number;
  /**
   * How long the gateway waits for the executor's unresponsive host before giving up on the cell.
   */
  patience?: GracePeriod;
  losses?: LossesBeforeCellStart;
}

/** What has ended a kernel's process. The helper's stop.py words it. */
export type ProcessEnding = 'crash' | 'restart' | 'host-lost' | 'hibernation' | 'move';

/** All calls of `nbos exec` together, or all other clients together. A loss stops each once. */
export type LossAudience = 'exec' | 'others';

/** A loss that no process can find. The helper's loss.py has its causes, their kinds and words. */
export interface StateLoss {
  /** Tells the helper whether it has had this loss before. */
  readonly id: number;
  readonly cause: string;
  readonly subject?: string;
  readonly detail?: string;
  readonly event?: ProcessEnding;
  /** Whether a pin had named it, so that accepting the `pins` accepts it too. */
  readonly wasPinned?: boolean;
}

/** What the gateway knows of losses since the user's last cell. */
export interface UntoldLosses {
  readonly losses?: readonly StateLoss[] | undefined;
  /**
   * What must not stop a cell, because the user has asked for it or an error has reported it:
   * the `pins` of the process that has ended, or `all` that differs.
   */
  readonly accepted?: 'pins' | 'all' | undefined;
  /** Absent if both have accepted it. */
  readonly acceptedBy?: LossAudience | undefined;
  /** Who has been stopped for the losses of a kernel that has no helper to keep count. */
  readonly toldTo?: LossAudience | undefined;
}

/** The losses that a cell starts with. A silent one stops it. */
export interface LossesBeforeCellStart extends Pick<UntoldLosses, 'accepted' | 'acceptedBy'> {
  /** Absent up to release 0.9.0. */
  lost?: readonly StateLoss[] | undefined;
  /** What was lost, as sentences to show in a kernel without our Python helper, such as R's. */
  texts: readonly string[];
  event?: ProcessEnding | undefined;
  /** How the process has died, after a crash. */
  exit?: string | undefined;
}

/**
 * The replica chosen to run a cell declines it before any of its code has run. The cell then waits
 * for a new START entry.
 */
export interface YieldEntry {
  v: 1;
  type: 'yield';
  cell: number;
  attempt: number;
  epoch: number;
  /** Number of GPUs that the cell's variables need, if it was declined for being given fewer. */
  gpus?: number;
  /** Why the cell needs them, for its user. */
  why?: string;
}

/**
 * Log entry for variable changes that are not recorded with a cell's result: changes made by
 * timers, threads or widget (comm) messages, and changes that were detected late.
 */
export interface StateEntry {
  v: 1;
  type: 'state';
  epoch: number;
  /**
   * Raft member id of the proposing replica. The entry is ignored unless that replica is still the
   * executor, which is the replica that started the latest cell.
   */
  executor?: number;
  /** Sequence number of this entry within its epoch, by which the log ignores duplicates. */
  n?: number;
  delta: Delta;
  /**
   * Limits of the undo history, present if the running cell made this change. Without them, `%undo`
   * attributes the change to the previous cell.
   */
  history?: HistoryLimits;
  /**
   * Execution count from which a forked kernel continues. Set only in the entry that gives the fork
   * its variables.
   */
  count?: number;
}

/** Bounds of the undo history. Entries carry them, so that all replicas evict the same states. */
export interface HistoryLimits {
  /** Most past states to keep, apart from those named by `%keep`. 0 switches undo off. */
  readonly states: number;
  /** Maximum total size of the files kept only for undo, not counting states named by `%keep`. */
  readonly bytes: number;
}

/**
 * How a `%undo`, `%keep` or `%states` cell changes the undo history. `drop` deletes the past state
 * with the given name, or all past states if no name is given.
 */
export type HistoryChange =
  | { readonly is: 'none' }
  | { readonly is: 'undo'; readonly replacesProcesses: boolean }
  | { readonly is: 'keep' | 'drop'; readonly name?: string };

/** A cell has finished: its reply, and the state that it changed. */
export interface EndEntry {
  v: 1;
  type: 'end';
  cell: number;
  attempt: number;
  epoch: number;
  /** The content and metadata of the cell's Jupyter execute_reply, each as JSON text. */
  reply: { content: string; metadata: string };
  /** Sequence number of the cell's last output message, or -1 for none. */
  lastOutput: number;
  /**
   * Sequence number (`n`) of the last STATE entry whose changes are included in `delta`. If that
   * entry commits after this one, the log ignores it.
   */
  n?: number;
  delta: Delta;
  timings: CellTimings;
  history?: HistoryLimits;
  /**
   * The cell's effect on the undo history, if the cell was `%undo`, `%keep` or `%states`. Older
   * agents ignore this field, and apply an undo as an ordinary change of variables.
   */
  command?: HistoryChange;
}

/** Durations of the phases of a cell in ms, measured on the host that ran the cell. */
export interface CellTimings {
  /**
   * Time spent loading variables and acquiring GPUs before the cell's code is sent to the kernel,
   * counted from when the cell's START log entry is applied.
   */
  prepareMs: number;
  /** From sending the execute_request until the kernel has replied and is idle. */
  runMs: number;
  /** The part of `runMs` spent collecting the changed state. */
  captureMs: number;
  /** Time spent copying the changed variables' blobs to a quorum of hosts. */
  saveMs: number;
  /**
   * Work needed to give the cell its GPUs. Absent if no process was parked (moved off its GPUs),
   * restored or rebuilt.
   */
  cards?: GpuHandoverReport;
}

/** Why a cell was ended without a result. */
export type AbortReason =
  | 'executor-died'
  | 'host-lost'
  | 'fenced'
  | 'interrupted'
  | 'stop-on-error'
  | 'kernel-restarted'
  | 'kernel-closed'
  | 'rejected'
  | 'drained';

/** Ends a waiting or running cell without a result. */
export interface AbortEntry {
  v: 1;
  type: 'abort';
  cell: number;
  /**
   * Which attempt to run the cell is aborted, or 0 if the cell has not started. The log ignores
   * this entry if the cell is running under a different attempt number.
   */
  attempt: number;
  epoch: number;
  reason: AbortReason;
  /** one sentence that tells the user why the cell was aborted */
  message: string;
}

/** Records that the kernel's variables as of log index `index` are saved in the object store. */
export interface SavedToStoreEntry {
  v: 1;
  type: 'saved';
  index: number;
  /**
   * Generation number under which this Raft group now saves the kernel to the store (see Claims). A
   * higher number than before means that the state must be saved again.
   */
  generation?: number;
  /**
   * Hashes of undo history data that is missing from both the hosts and the object store. The past
   * states that need this data are dropped from the history.
   */
  lost?: readonly string[];
  /**
   * Drops unnamed undo states until their own files take at most this many bytes. Replicas of 0.3.0
   * ignore this field, and keep the states with their files.
   */
  unnamedBytes?: number;
}

/**
 * Restarts the kernel for its user: clears the state and aborts open cells. `epoch` must be new; a
 * RESET of the current epoch is a duplicate and is ignored.
 */
export interface ResetEntry {
  v: 1;
  type: 'reset';
  epoch: number;
  /** Keeps the present variables as this state. Set when a notebook is reopened. */
  keeps?: ShutdownStateRef;
}

/** Updates KernelMeta, as when the notebook is renamed or the kernel is shut down or reopened. */
export interface MetaUpdateEntry extends MutableKernelMeta {
  v: 1;
  type: 'annotate';
}

/** The fields of `KernelMeta` that can change after the kernel is created. */
export interface MutableKernelMeta {
  path?: string;
  cwd?: string;
  movedTo?: string;
  folderId?: string;
  firstCellId?: string;
  name?: string;
  sessionType?: string;
  jupyterSession?: string;
  file?: string;
  cellNeed?: Readonly<ResourceVector>;
  wholeGpus?: boolean;
  cellGpuType?: string;
  replicas?: number;
  removedAt?: number;
  wasAbandoned?: boolean;
  shutdownState?: ShutdownStateRef;
  detachedAt?: number;
  keepsRunning?: boolean;
  followers?: readonly string[];
  loss?: string;
  untold?: UntoldLosses;
  recovered?: ForcedRecovery;
  annotatedAt?: number;
}

const OPTIONAL = [
  'movedTo',
  'folderId',
  'firstCellId',
  'file',
  'cellNeed',
  'wholeGpus',
  'cellGpuType',
  'replicas',
  'wasAbandoned',
  'shutdownState',
  'detachedAt',
  'keepsRunning',
  'followers',
  'loss',
  'untold',
  'recovered',
] as const;

/** The session type of a fork until it has its variables and its notebook. */
export const UNFINISHED_FORK_SESSION_TYPE = 'unfinished-fork';

/** An ANNOTATE entry that sets all mutable fields to their values in `meta`. */
export function metaUpdateEntryOf(meta: KernelMeta): MetaUpdateEntry {
  const { path, cwd, name, sessionType, jupyterSession, removedAt = 0, annotatedAt = 0 } = meta;
  const names = { path, cwd, name, sessionType, jupyterSession, removedAt, annotatedAt };
  const set = OPTIONAL.filter((key) => meta[key] !== undefined).map((key) => [key, meta[key]]);
  return { v: 1, type: 'annotate', ...names, ...Object.fromEntries(set) };
}

/** The resources that a cell gets unless it asks for others. */
export function defaultCellResources({ need, cellNeed }: KernelMeta): Readonly<ResourceVector> {
  return cellNeed ?? need;
}

/**
 * A change of the kernel's state: a partial update of the table `unit → version`. A unit is a set
 * of variables that share mutable objects. The Python helper chooses units and their ids; agents
 * never look inside a blob.
 */
export interface Delta {
  /** The complete contents of each unit (group of variables) that is new or changed. */
  units: readonly StateUnit[];
  /** Ids of the units (groups of variables) that this change deletes. */
  dropped: readonly string[];
  /** All variables that exist but cannot be replicated, each with a reason for the user. */
  unreplicated: readonly UnreplicatedVariable[];
  /**
   * Reasons why the kernel cannot leave its current process, such as live threads or open files.
   * Empty if the kernel is free to move.
   */
  pinned: readonly string[];
  /**
   * The category (`PinKind`) of each reason why the kernel is tied to its process, in the order of
   * `pinned`. Release 0.2 omits this field.
   */
  pinKinds?: readonly string[] | undefined;
  /** The variable that each reason is about, or ''. Releases up to 0.4 omit this field. */
  pinVariables?: readonly string[] | undefined;
  /** see `PinFields` */
  unchecked?: readonly string[] | undefined;
  /** total size of the kernel's variables after this change, as measured in the Python process */
  stateBytes: number;
}

/** A variable that cannot be copied to the kernel's other replicas, and the reason. */
export interface UnreplicatedVariable {
  name: string;
  reason: string;
  /** The value is already closed or lost, so ending the process loses nothing more. */
  isGone?: boolean;
  /** The user (with `nbos.exclude`) or the administrator has excluded the variable from saving. */
  isExcluded?: true;
}

/**
 * One version of a unit: a part of a kernel's state that is saved and loaded as a whole. `kind` is
 * 'names' (variables and their objects), 'modules' (names of imported modules), 'definition' (a
 * function or class of __main__) or 'ambient' (random state, cwd, imports…).
 */
export interface StateUnit {
  id: string;
  version: number;
  kind: string;
  /**
   * Names of the variables in this group. The helper code in the Python process deletes a variable
   * that no group lists.
   */
  names: readonly string[];
  skeleton: Blob;
  buffers: readonly Blob[];
  /** Files that the unit's objects have open for writing, and open again when they are loaded. */
  writes?: readonly string[];
  /**
   * For each of `names`: a short hash of its value alone, or '' if that is unknown. It only decides
   * which variables users are told have changed: a unit also differs when `Out[3]` has joined it.
   */
  values?: readonly string[];
}

/**
 * Serialized variable data, identified by its hash. Up to 64 KiB can be embedded in the log entry;
 * larger data is a file on each replica's host.
 */
export interface Blob {
  /** hex of the content's SHA-256; the file's name */
  hash: string;
  bytes: number;
  /** hex HMAC-SHA256 of `hash` under the kernel's state key */
  mac: string;
  /** The content in base64. Absent if the blob is stored in a file. */
  inline?: string;
}

/** The name under which a kernel takes turns and appears in reports. No real name has a slash. */
export function schedulingUserName({ userId, replayedUser }: KernelMeta): string {
  return replayedUser === undefined ? userId : `${userId}/${replayedUser}`;
}
