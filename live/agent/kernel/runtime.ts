import type { Grant, HostEnvironment, Rights } from '../../grants/grant.ts';
import type { JupyterMessage } from '../../jupyter/message.ts';
import type { Delta, KernelMeta, SubmitEntry, Unit } from '../../log/entries.ts';
import type { KernelCuda, ShownDevices } from './cuda.ts';
import type { KernelUser } from './user-place.ts';

/**
 * One kernel process on this host with everything that talks to it. It knows nothing of
 * replication: a replica's controller tells it what to run and what state to take, and is told
 * what happened.
 */
export interface KernelRuntime {
  readonly pid: number;
  /**
   * Whether code of the latest cell may have run: from then on it must not run again. False only
   * when the process has ended and proves that it never came to it.
   */
  readonly begun: boolean;
  readonly state: 'starting' | 'ready' | 'busy' | 'dead';
  /** undefined where no helper can tell of CUDA */
  readonly cards?: KernelCuda | undefined;
  /** Resolves once kernel_info is answered and the helper is in. Rejects with `kernel-failed`. */
  start(): Promise<void>;
  /** Runs one cell; resolves after reply, idle and the helper's record of what changed. */
  run(cell: CellRun): Promise<CellResult>;
  /** Brings the process to exactly this state, in one go; only on a process that runs nothing. */
  apply(state: StateUpdate): Promise<ApplyResult>;
  /** What the process is doing during `apply`; left out where it cannot say. */
  progress?(): Promise<LoadProgress>;
  /**
   * What has changed since the last record while nothing ran; null for nothing. Only with `flush`
   * is all on the cards looked at.
   */
  collect(flush?: boolean): Promise<Delta | null>;
  /** Passes a client's message on; what comes back is an event. */
  send(channel: 'shell' | 'control' | 'stdin', message: JupyterMessage): void;
  /** interrupt_request, then SIGINT when it is not answered within a second. */
  interrupt(): Promise<void>;
  /** SIGSTOP and SIGCONT, for fencing and suspension. */
  pause(): void;
  resume(): void;
  /** Normal priority from now on. */
  prioritize(): void;
  /** Cells of others come first from now on; `isNext`: before other standbys. */
  standBy(isNext: boolean): void;
  /** shutdown_request, 5 s, SIGTERM, SIGKILL; with `now` SIGKILL at once. Removes its folder. */
  stop(now?: boolean): Promise<void>;
}

/** What a kernel's process does by itself. */
export interface KernelEvents {
  /** Everything from the kernel but the helper's own traffic, reply and idle of `run`. */
  message(channel: 'shell' | 'control' | 'stdin' | 'iopub', message: JupyterMessage): void;
  /** The user asked for a save inside the running cell. */
  saved(delta: Delta): void;
  died(exit: string): void;
}

export interface RuntimeOptions {
  events: KernelEvents;
  meta: KernelMeta;
  /** what the process gets from the site; left out: nothing. Rejects once `stop` is aborted. */
  grant?: ((stop: AbortSignal) => Promise<Grant>) | undefined;
  /** 0700 directory for connection file, sockets and helper; short enough for sockets */
  directory: string;
  /** the host's blob directory for this kernel; spooled blobs are moved here */
  blobs: string;
  niced: boolean;
  /** ms without word from its agent after which the process ends itself */
  orphanMs: number;
}

export interface CellRun {
  cell: number;
  attempt: number;
  count: number;
  /** as the process calls them */
  devices: readonly number[];
  /** for the helper, where cards are behind the devices: see docs/helper-protocol.md */
  cards?: object;
  request: SubmitEntry;
}

export interface CellResult {
  /** execute_reply as received */
  reply: JupyterMessage;
  /** what changed; null when the helper could not say (its error is in `helperError`) */
  delta: Delta | null;
  helperError: string;
  /** the cell has called `exit()`: the process ends by itself, and the kernel's state with it */
  exits?: boolean;
  runMs: number;
  captureMs: number;
}

/** A unit that ended processes which loaded it, or made them hang. */
export interface LostUnit {
  readonly id: string;
  readonly version: number;
  readonly names: readonly string[];
  readonly message: string;
}

/** From the state a process has to the table's: the units that differ. */
export interface StateUpdate extends Partial<ShownDevices> {
  /** nothing of before remains; false when `units` and `dropped` are relative to what it has */
  reset: boolean;
  units: readonly Unit[];
  dropped: readonly string[];
  lost?: readonly LostUnit[];
  /** modules whose import has timed out twice: the variables that need them are left out */
  hungImports?: readonly string[];
  /** last execution count given */
  count: number;
}

export interface LoadProgress {
  /** the module that is being imported, '' for none */
  readonly importing: string;
  /** CPU time so far of the thread that loads */
  readonly cpuMs: number;
}

export interface ApplyResult {
  /** units that could not be loaded; they stay as they were and are told to the user */
  failed: readonly { unit: string; names: readonly string[]; message: string }[];
  /** units that failed in an earlier update and are loaded now */
  recovered?: readonly string[];
  /** units that need more cards than the update had; they must be given again with a lease */
  waiting?: readonly string[];
  /**
   * Packages that the process has loaded and that were upgraded or removed since. When there are
   * any, nothing was taken: only a fresh process can have the state as the others have it.
   */
  outdated?: readonly string[];
}

/** Where an agent gets its kernel processes from; tests and benches put a light one in its place. */
export interface RuntimeFactory {
  /**
   * A runtime that is not started yet. With `pooled` it takes that process over, when it fits the
   * kernel's argv and hash seed, and ends it and starts another otherwise.
   */
  make(options: RuntimeOptions, pooled?: PooledKernel): KernelRuntime;
  /** A process of no kernel yet, started and with the helper in. Rejects with `kernel-failed`. */
  startPooled(options: PooledOptions): Promise<PooledKernel>;
  /** Gets what the environment needs, such as its image. */
  prepare?(environment: HostEnvironment): Promise<void>;
  /** Ends what an agent before this one left in `root`, the parent of all `directory`s. */
  endLeftovers(root: string): Promise<readonly number[]>;
}

export interface PooledOptions {
  pooled: string;
  spec: string;
  language: string;
  argv: readonly string[];
  /** kernels made from it must have the same one */
  hashSeed: number;
  /** whose kernels may be made from it: the packages that it has loaded are theirs */
  user: KernelUser;
  rights?: Rights | undefined;
  /** variables of its environment, which a process may read only when it starts */
  env?: Readonly<Record<string, string>> | undefined;
  directory: string;
  niced: boolean;
  orphanMs: number;
  /** The process has ended by itself while it waited for a kernel. */
  onDeath?: (exit: string) => void;
}

export interface PooledKernel {
  readonly pooled: string;
  readonly pid: number;
  /** Packages were installed since it started: a fresh process finds what this one may not. */
  isOutdated(): Promise<boolean>;
  /** Ends the process and removes its folder; nothing once a runtime has taken it. */
  stop(): Promise<void>;
}
