import type { GpuWork } from '../../core/gpus/kept.ts';
import type { ResourceVector } from '../../core/state/resources.ts';
import type { GracePeriod } from './grace-period.ts';

/** Format version of the entries of a kernel's Raft log. Each entry is one JSON payload. */

export const ENTRY_FORMAT = 1;
/** PYTHONHASHSEED of prewarmed processes, and so of every kernel that may use one. */
export const POOLED_HASH_SEED = 0;

/** An entry of a kernel's Raft log. Comments name the types in capitals, such as START. */
export type LogEntry =
  | CreateEntry
  | SubmitEntry
  | StartEntry
  | YieldEntry
  | StateEntry
  | EndEntry
  | AbortEntry
  | SavedEntry
  | ResetEntry
  | AnnotateEntry;

export type LogEntryType = LogEntry['type'];

/** A kernel's identity and settings. Stored in its first entry and in every snapshot. */
export interface KernelMeta {
  /** UUID that clients know the kernel by */
  kernel: string;
  /** kernelspec name */
  spec: string;
  /** `spec` is a site environment. No process may start once that environment is removed. */
  isEnvironment?: true;
  language: string;
  /** argv with {connection_file} */
  argv: readonly string[];
  userId: string;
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
  /**
   * When the kernel's client left while cells kept running, in ms since the epoch. 0 or absent once
   * a client has reattached.
   */
  detachedAt?: number;
  /**
   * True if cells keep running after a client shuts the kernel down. Users set it in the toolbar.
   */
  keepsRunning?: boolean;
  /** Tells the user which cells the last shutdown ended. '' or absent after the next cell. */
  loss?: string;
  /**
   * Version of the session's names and `removedAt`, which grows with each change. It identifies the
   * newest values, because ANNOTATE entries may commit out of order.
   */
  annotatedAt?: number;
  /** KERNEL_* and kernelspec variables for the process, already validated */
  env: Readonly<Record<string, string>>;
  cwd: string;
  /** Top-level workspace folders that the user may access. Absent means all. */
  folders?: readonly string[];
  /** The resources that each replica subscribes to, and the default for cells. */
  need: Readonly<ResourceVector>;
  /** Overrides `need` for cells. Set by `%gpus` or the toolbar. */
  cellNeed?: Readonly<ResourceVector>;
  gpuType: string;
  replicas: number;
  /** one PYTHONHASHSEED for all replicas */
  hashSeed: number;
  /** HMAC-SHA256 key that authenticates the kernel's blobs, in hex. */
  stateKey: string;
  /** ms since the epoch */
  createdAt: number;
  /** Session number in the gateway that created the kernel. A later gateway assigns another. */
  session: number;
  /**
   * Marks a per-cell kernel, which has a process only while a cell runs. Between cells its log
   * stays on the host of the last cell.
   */
  visits?: true;
}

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
  session: string;
  msgId: string;
  userId: string;
  /** When the cell was submitted, in ms since the epoch on the gateway's clock. */
  submittedAt: number;
  need: Readonly<ResourceVector>;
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
 * Starts a cell on an executor. Takes effect only if the cell is open and not started, no other
 * cell runs, `epoch` is not stale, and `attempt` is higher than in any earlier START. The cell then
 * runs at most once: only a YIELD of this START lets another take effect.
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
}

/** Allows an executor to commit the next cell's START together with the running cell's END. */
export interface StartOffer {
  /** attempt number of the running cell */
  readonly after: number;
  /** The offer lapses if the running cell takes this long or longer. */
  readonly withinMs: number;
  readonly start: StartEntry;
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
  /** The cell uses variables on this many GPUs, and was given fewer. */
  gpus?: number;
}

/** State changes outside a cell's END: from timers, threads and comms, or detected late. */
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
  /** Most bytes of the blob files that only unnamed past states use. */
  readonly bytes: number;
}

/** The effect of `%undo`, `%keep` or `%states`. `drop` without a name drops all states. */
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
  /** content, metadata of the execute_reply as JSON text */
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
   * Present if the cell was `%undo`, `%keep` or `%states`. Older agents ignore this field, and
   * apply an undo as an ordinary `delta`.
   */
  command?: HistoryChange;
}

/** Durations of the phases of a cell in ms, measured on the host that ran the cell. */
export interface CellTimings {
  /** From applying the START entry to sending the execute_request: loading state, leasing GPUs. */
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
  cards?: GpuWork;
  /**
   * Attempt number of the offered START that the executor has accepted, and that may follow this
   * END in the log. It is here because replicas of 0.2.0 report `timings` unchanged.
   */
  acceptedOffer?: number;
}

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
  /** Attempt of the cell's current START, or 0. An ABORT of another attempt is ignored. */
  attempt: number;
  epoch: number;
  reason: AbortReason;
  /** one sentence for the user */
  message: string;
}

/** Records that the store has the state table as of log index `index`, with its blobs. */
export interface SavedEntry {
  v: 1;
  type: 'saved';
  index: number;
  /**
   * Generation number under which this Raft group now saves the kernel to the store (see Claims). A
   * higher number than before means that the state must be saved again.
   */
  generation?: number;
  /** Blobs of past states that neither a host nor the store has. Those states are dropped. */
  lost?: readonly string[];
}

/**
 * Restarts the kernel for its user: clears the state and aborts open cells. `epoch` must be new; a
 * RESET of the current epoch is a duplicate and is ignored.
 */
export interface ResetEntry {
  v: 1;
  type: 'reset';
  epoch: number;
}

/** Updates KernelMeta, as when the notebook is renamed or the kernel is shut down or reopened. */
export interface AnnotateEntry extends Annotation {
  v: 1;
  type: 'annotate';
}

export interface Annotation {
  path?: string;
  name?: string;
  sessionType?: string;
  jupyterSession?: string;
  file?: string;
  cellNeed?: Readonly<ResourceVector>;
  removedAt?: number;
  detachedAt?: number;
  keepsRunning?: boolean;
  loss?: string;
  annotatedAt?: number;
}

const OPTIONAL = ['file', 'cellNeed', 'detachedAt', 'keepsRunning', 'loss'] as const;

/** An ANNOTATE entry that sets all mutable fields to their values in `meta`. */
export function annotationOf(meta: KernelMeta): AnnotateEntry {
  const { path, name, sessionType, jupyterSession, removedAt = 0, annotatedAt = 0 } = meta;
  const names = { path, name, sessionType, jupyterSession, removedAt, annotatedAt };
  const set = OPTIONAL.filter((key) => meta[key] !== undefined).map((key) => [key, meta[key]]);
  return { v: 1, type: 'annotate', ...names, ...Object.fromEntries(set) };
}

/** The resources that a cell gets unless it asks for others. */
export function usualNeed({ need, cellNeed }: KernelMeta): Readonly<ResourceVector> {
  return cellNeed ?? need;
}

/**
 * A change of the kernel's state: a partial update of the table `unit → version`. A unit is a set
 * of variables that share mutable objects. The Python helper chooses units and their ids; agents
 * never look inside a blob.
 */
export interface Delta {
  /** The complete contents of each unit (group of variables) that is new or changed. */
  units: readonly Unit[];
  /** Ids of deleted units. */
  dropped: readonly string[];
  /** All variables that exist but cannot be replicated, each with a reason for the user. */
  unreplicated: readonly Unreplicated[];
  /** Why the kernel is pinned to its executor (live threads, open files…); empty if it is not. */
  pinned: readonly string[];
  /** The `PinKind` of each reason in `pinned`, in the same order. Release 0.2 omits this field. */
  pinKinds?: readonly string[] | undefined;
  /** bytes of state after this delta, as the helper counts them */
  stateBytes: number;
}

export interface Unreplicated {
  name: string;
  reason: string;
  /** The value is already closed or lost, so ending the process loses nothing more. */
  isGone?: boolean;
}

/**
 * One unit at one version. `kind` tells the helper what it is: 'names' (bound names and their
 * objects), 'modules' (names of imported modules), 'definition' (a function or class of __main__),
 * 'ambient' (random state, cwd, imports…).
 */
export interface Unit {
  id: string;
  version: number;
  kind: string;
  /** Names of the unit's variables. The Python helper deletes a variable that no unit lists. */
  names: readonly string[];
  skeleton: Blob;
  buffers: readonly Blob[];
  /** Files that the unit's objects have open for writing, and open again when they are loaded. */
  writes?: readonly string[];
}

/** Content-addressed bytes. Inline up to 64 KiB, else a file on each member's host. */
export interface Blob {
  /** hex of the content's SHA-256; the file's name */
  hash: string;
  bytes: number;
  /** hex HMAC-SHA256 of `hash` under the kernel's state key */
  mac: string;
  /** The content in base64. Absent if the blob is stored in a file. */
  inline?: string;
}
