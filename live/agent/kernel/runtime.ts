import type { Writable } from 'node:stream';
import type {
  HostPrewarmEnvironment,
  KernelRights,
  KernelRightsAndSecrets,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import type { Delta, KernelMeta, StateUnit, SubmitEntry } from '../../protocol/log/entries.ts';
import type { HelperProcessFacts } from '../../protocol/wire/helper-process-report.ts';
import type { ProcessGpuClient, VisibleGpuNumbers } from './kernel-gpu-operations.ts';
import type { GpuMemoryService } from './memory-requests/request.ts';
import type { KernelProcessLocator } from './process-tree/process-tree.ts';
import type { KernelUser } from './user-folders.ts';
import type { UserCgroups } from './users/user-cgroups.ts';

/**
 * Controls one kernel process on this host. It knows nothing of replication: the replica tells it
 * what to run and which state to load, and receives its events.
 */
export interface KernelRuntime {
  readonly pid: number;
  /**
   * Whether code of the latest cell may have run, in which case it must not run again. False only
   * if the process has ended and provably never reached the cell.
   */
  readonly begun: boolean;
  /** Whether the helper was recording or verifying variables when the process died. */
  readonly diedRecording?: boolean;
  readonly facts?: HelperProcessFacts;
  /**
   * Ids of the units (groups of variables) to verify again, because the latest cell may have
   * changed their objects without changing their pickled bytes.
   */
  readonly rechecks?: readonly string[];
  /** Whether the last cell has called `nbos.verify()`. */
  readonly wantsVerification?: boolean;
  /**
   * About the latest `collect`: its CPU time, and whether the user's threads and children had slept
   * since the recording before it.
   */
  readonly lastCollect?: { readonly cpuMs: number; readonly isQuiet: boolean; gaveWay?: boolean };
  readonly state: 'starting' | 'ready' | 'busy' | 'dead';
  /** The process's GPU operations. Undefined if the Python helper is not loaded in the process. */
  readonly cards?: ProcessGpuClient | undefined;
  /** Measures the memory of the process and its children. Undefined if the agent cannot. */
  memoryMb?(): number | undefined;
  /** Resolves once kernel_info is answered and the helper is loaded. Rejects `kernel-failed`. */
  start(): Promise<void>;
  /** Runs one cell. Resolves once its reply, idle status and changed variables have arrived. */
  run(cell: CellRunRequest): Promise<CellResult>;
  /** Loads a state update into the process, which must be idle. */
  apply(state: StateUpdate): Promise<ApplyResult>;
  /** Reports how loading state with `apply` is progressing. Absent if the runtime cannot tell. */
  progress?(): Promise<LoadProgress>;
  /**
   * Collects the changes to variables that have not been reported yet, or null for none. Call
   * between cells. All GPU state is checked only with `flush`. In a `pause`, the process may give
   * way: the result is then null, and `lastCollect` says so. `isLast`: the process is about to end.
   */
  collect(flush?: boolean, pause?: IdleSaveWindow, isLast?: boolean): Promise<Delta | null>;
  /**
   * Fingerprints this process's copies of the units (groups of variables) in `ids`, or of only the
   * first few, as text for `compare`. Undefined without the Python helper. `waiting` lists the
   * units that are not loaded because they need GPUs.
   */
  describe?(ids: readonly string[], waiting: readonly StateUnit[]): Promise<string | undefined>;
  /**
   * Asks the Python helper which of `units` a `%restore` of the variables `names` must load.
   * Resolves with its unvalidated answer.
   */
  select?(names: readonly string[], units: readonly StateUnit[]): Promise<unknown>;
  /**
   * Compares the fingerprints from another process's `describe` with the original variables in this
   * process. `versions` gives the version of each fingerprinted unit.
   */
  compare?(
    copies: string,
    versions: Readonly<Record<string, number>>,
  ): Promise<Readonly<Record<string, CopyComparisonStatus>>>;
  /** Forwards a client's message. Responses arrive as events. */
  send(channel: 'shell' | 'control' | 'stdin', message: JupyterMessage): void;
  /** Connects to a port that one of the kernel's processes listens on. */
  bridge?(port: number): Promise<PortBridge>;
  /** interrupt_request, then SIGINT when it is not answered within a second. */
  interrupt(): Promise<void>;
  /**
   * Pauses the kernel's processes. With `sparesServers`, used when a cell is suspended, servers
   * such as TensorBoard keep running.
   */
  pause(sparesServers?: boolean): void;
  resume(): void;
  /** Removes the process's hard links to blobs that the host has deleted, to free their space. */
  releaseBlobs?(): Promise<void>;
  /**
   * Imports libraries in advance. Resolves false if that failed, or if the process has already
   * imported other libraries.
   */
  preload?(request: PreloadImports): Promise<boolean>;
  /**
   * Gives a process that was started in advance to a kernel, which must then call `start`. `start`
   * replaces the process if it has died, or if packages, rights or secrets have changed.
   */
  handOver?(options: RuntimeOptions): void;
  /**
   * The variables that the process loaded for an undo, before `handOver`; see `UndoSuccessorProcess`.
   */
  readonly loaded?:
    | { readonly units: readonly StateUnit[]; readonly result: ApplyResult }
    | undefined;
  /** Gives the process normal CPU priority from now on. */
  prioritize(): void;
  /**
   * Lowers the CPU priority, because another replica runs the kernel's cells. `isNext` gives the
   * replica that is next in line to take over a higher priority than the other standbys.
   */
  standBy(isNext: boolean): void;
  /**
   * Ends the process and removes its directory. Sends shutdown_request, SIGTERM after `shutdownMs`,
   * then SIGKILL. With `now`, sends SIGKILL at once unless the user has called `exit()`.
   */
  stop(now?: boolean): Promise<void>;
}

/**
 * Whether a copy of variables was compared with the original. `checked` does not mean equal: the
 * Python helper reports a difference with its next changes, as a reason to keep the process.
 */
export type CopyComparisonStatus = 'checked' | 'skipped' | 'outdated';

/**
 * The stdin and stdout of a `port_bridge.py` process, which relays bytes to a kernel's TCP port.
 */
export interface PortBridge {
  readonly input: Writable;
  readonly output: AsyncIterator<Buffer, undefined>;
  close(): void;
}

/** Events from a kernel process. */
export interface KernelEvents {
  /** Any kernel message except the helper's traffic, and the reply and idle status of `run`. */
  message(channel: 'shell' | 'control' | 'stdin' | 'iopub', message: JupyterMessage): void;
  /**
   * Called when Docker wants to stop the process's container. Resolves true once the process may be
   * killed, or false if the handler's owner will end the process itself. Without this handler, the
   * process is killed at once.
   */
  stopRequested?(): Promise<boolean>;
  /** Receives changes during a cell: a save by the user, or newly imported modules. */
  saved(delta: Delta): void;
  died(exit: string, isOutOfMemory?: boolean): void;
  /** Answers the process's requests for GPU memory. If undefined, the process never asks. */
  gpuRoom?: GpuMemoryService;
}

/** Settings for creating the KernelRuntime of one kernel process. */
export interface RuntimeOptions {
  events: KernelEvents;
  meta: KernelMeta;
  /**
   * Returns the kernel's current metadata. `meta` can have an outdated `cwd`, because a restarted
   * agent starts the kernel's process before it has replayed the kernel's Raft log.
   */
  latestMeta?: (() => KernelMeta | undefined) | undefined;
  /**
   * Fetches the process's account, environment and secrets from the gateway. If absent, the process
   * gets none. Rejects once `stop` is aborted.
   */
  grant?: ((stop: AbortSignal) => Promise<KernelRightsAndSecrets>) | undefined;
  /** 0700 directory for connection file, sockets and helper; short enough for sockets */
  directory: string;
  /** The kernel's blob directory on this host. Blobs that the process writes are moved here. */
  blobs: string;
  niced: boolean;
  /** How long the agent may stall before `watchdog` pauses a running cell. */
  orphanMs: number;
  watchdog?: StallWatchdog | undefined;
  /** The process only verifies saved variables, so that its death loses nothing. */
  isTemporary?: boolean;
  /** The process is started before a kernel needs it, and is passed on with `handOver`. */
  isAhead?: boolean;
  /** How many GPUs a cell could ask for on this host. */
  hostGpus?: number;
  /**
   * Frees disk space for a file of `bytes`, or with 0 for the log. Frees more to spare after more
   * `failures`. Resolves false if nothing was freed.
   */
  makeRoom?(bytes: number, failures: number): Promise<boolean>;
}

/** A kernel process as the watchdog knows it. */
export interface WatchedProcess {
  readonly address: KernelProcessLocator;
  /** Called when the agent runs again after the watchdog has paused the process. */
  onPaused(): void;
}

/** Pauses processes from outside the agent. */
export interface StallWatchdog {
  /** Has the process paused unless this is called again within `ms`. 0 cancels that. */
  pauseAfter(watched: WatchedProcess, ms: number): void;
  /** Call when the process has ended. */
  forget(watched: WatchedProcess): void;
}

/** One attempt to run a cell, as passed to `KernelRuntime.run`. */
export interface CellRunRequest {
  /** The longest stall of the agent before the cell is paused, if that is below `orphanMs`. */
  maxStallMs?: number | undefined;
  cell: number;
  attempt: number;
  count: number;
  /** GPU numbers as the process sees them. */
  devices: readonly number[];
  /** Parameters for the helper when the GPUs are real; see docs/reference/helper-protocol.md. */
  cards?: object;
  /**
   * The time that saving may add to the cell: the larger of `leastMs` and `share` of the cell's run
   * time. If absent, saving has no time limit.
   */
  budget?: { readonly leastMs: number; readonly share: number };
  /** Losses that the helper cannot find by itself; see docs/reference/helper-protocol.md. */
  losses?: object | undefined;
  request: SubmitEntry;
}

/** A time between cells in which a process saves its variables, until its user needs it. */
export interface IdleSaveWindow {
  /** Aborted when the pause ends. */
  readonly signal: AbortSignal;
  /** How long the process keeps saving variables even if `signal` asks it to stop. */
  readonly insistMs: number;
}

/** The result of running a cell: the kernel's reply, the changed variables and the timings. */
export interface CellResult {
  /** The kernel's execute_reply message for the cell. */
  reply: JupyterMessage;
  /** The cell's changes to variables. Null if they could not be read; `helperError` says why. */
  delta: Delta | null;
  helperError: string;
  /** the cell has called `exit()`: the process ends by itself, and the kernel's state with it */
  exits?: boolean;
  runMs: number;
  captureMs: number;
}

/** A unit (group of saved variables) whose loading has crashed or hung a kernel process. */
export interface UnloadableUnit extends StateUnit {
  readonly message: string;
}

/** The units (groups of variables) that a process must load and drop to match the saved state. */
export interface StateUpdate extends Partial<VisibleGpuNumbers> {
  /** Discard all earlier state. If false, `units` and `dropped` are relative to that state. */
  reset: boolean;
  units: readonly StateUnit[];
  dropped: readonly string[];
  lost?: readonly UnloadableUnit[];
  /**
   * Keep the variables that `nbos.exclude` leaves out of replication. They are still current,
   * because no cell has run in another process.
   */
  keepsExcluded?: boolean;
  /** Another replica runs the cells, so loading must change no file. */
  isStandby?: boolean;
  /** The process loads the target of an undo, before it becomes the kernel's process. */
  isSuccessor?: boolean;
  /** modules whose import has timed out twice: the variables that need them are left out */
  hungImports?: readonly string[];
  /** The kernel's latest Jupyter execution count. */
  count: number;
}

/** What a process is doing while it loads variables, to tell a slow load from a stalled one. */
export interface LoadProgress {
  /** the module that is being imported, if any */
  readonly importing: string | undefined;
  /** CPU time used so far by the loading thread. */
  readonly cpuMs: number;
}

/** The result of loading saved variables into a process with `KernelRuntime.apply`. */
export interface ApplyResult {
  /** Groups of variables that could not be loaded. They keep their old values; the user is told. */
  failed: readonly { unit: string; names: readonly string[]; message: string }[];
  /** Ids of the units (groups of variables) that failed to load earlier, and are loaded now. */
  recovered?: readonly string[];
  /**
   * Ids of the units (groups of variables) that were not loaded because the process had too few
   * GPUs. Send them again once a cell has leased GPUs.
   */
  waiting?: readonly string[];
  /**
   * What this process has imported in a wrong version: packages that were since upgraded or
   * removed, and modules that match neither the saved variables nor their file on disk. If there
   * are any, nothing was loaded, and the process must be replaced.
   */
  outdated?: readonly string[];
  /** A module was imported after an edit. If its file is edited again, this process is outdated. */
  hasEditedModules?: true;
  /**
   * Only with `isSuccessor`: the variables in `failed` that would not load for a later cell either.
   */
  unloadable?: readonly { names: readonly string[]; message: string }[];
}

/** The libraries that a process imports in advance, before it knows which state it will load. */
export interface PreloadImports {
  /** The list of imports, and the settings on which they depend, with inline content. */
  readonly units: readonly StateUnit[];
  /**
   * The same settings as they are in the kernel's current state, which may be newer than `units`.
   */
  readonly later: readonly StateUnit[];
}

/** Creates an agent's kernel processes. Tests and benchmarks substitute a lightweight one. */
export interface RuntimeFactory {
  /** The default interpreter, if kernels are plain processes. */
  readonly python?: string | undefined;
  /** The cgroups of users, if this host has them. */
  readonly userGroups?: UserCgroups | undefined;
  /** Whether kernels are isolated from each other even without Unix accounts. */
  readonly hasContainers?: boolean;
  /** The Docker network of kernels, if containers can reach each other on it. */
  readonly openNetwork?: string | undefined;
  /**
   * Creates a runtime without starting it. Uses the prewarmed process `pooled` if that matches the
   * kernel's argv and hash seed, and otherwise ends it and uses a new process.
   */
  make(options: RuntimeOptions, pooled?: PrewarmedProcess): KernelRuntime;
  /** Starts a prewarmed process and injects the helper. Rejects `kernel-failed`. */
  startPooled(options: PrewarmOptions): Promise<PrewarmedProcess>;
  /** Fetches what kernels of this environment need in order to start, such as a container image. */
  prepare?(environment: HostPrewarmEnvironment): Promise<void>;
  /**
   * Kills the kernel processes that an earlier agent left running, and returns their pids. `root`
   * holds one directory per process.
   */
  endLeftovers(root: string): Promise<readonly number[]>;
  /**
   * Call when the agent shuts down. Resolves once no process started here can outlive the agent.
   */
  close?(): Promise<void>;
}

/** Settings for starting a prewarmed process. */
export interface PrewarmOptions {
  pooled: string;
  spec: string;
  language: string;
  argv: readonly string[];
  /** The process's PYTHONHASHSEED. Only a kernel with the same seed can take over the process. */
  hashSeed: number;
  /** Only this user's kernels can use the process, since it has loaded that user's packages. */
  user: KernelUser;
  rights?: KernelRights | undefined;
  /** Environment variables that may be read only at process start. */
  env?: Readonly<Record<string, string>> | undefined;
  directory: string;
  niced: boolean;
  orphanMs: number;
  /** Ends the process if it is still starting; `startPooled` rejects once it is gone. */
  signal?: AbortSignal;
  /** Called if the process dies before it is assigned to a kernel. */
  onDeath?: (exit: string) => void;
}

/** A prewarmed process: started in advance, and not yet assigned to a kernel. */
export interface PrewarmedProcess {
  readonly pooled: string;
  readonly pid: number;
  /** Whether packages were installed since the process started, which it might not find. */
  isOutdated(): Promise<boolean>;
  /** Ends the process and removes its directory, unless a runtime has taken it. */
  stop(): Promise<void>;
}
