import type {
  HostPrewarmEnvironment,
  KernelRights,
} from '../../protocol/grants/kernel-rights-and-secrets.ts';
import type { KernelProcessLocator, TreeTrackingHandle } from './process-tree/process-tree.ts';
import type { PortBridge, StateUpdate } from './runtime.ts';
import type { KernelUser } from './user-folders.ts';
import type { UserCgroup } from './users/user-cgroup.ts';
import type { UserCgroups } from './users/user-cgroups.ts';

/** The subset of pino's logger that is needed here. */
export interface ProcessLogger {
  info(fields: object, text: string): void;
  warn(fields: object, text: string): void;
}

/** Everything that `KernelLauncher.start` needs to start one kernel process. */
export interface StartProcessOptions extends LaunchCommand {
  /** Private (0700) directory for the connection file, sockets and pid file. */
  directory: string;
  niced: boolean;
  /** The process is prewarmed, and not yet assigned to a kernel. */
  pooled: boolean;
  /** True for kernels of other languages than Python. */
  lacksHelper?: boolean;
  /** Size limit of the file that holds the process's stdout and stderr. */
  logBytes: number;
  /** Called once, with a line for the user on how the process ended. */
  onExit: (exit: string, isOutOfMemory?: boolean) => void;
}

/** How kernel processes are started: directly on this machine, or in containers of it. */
export interface KernelLauncher {
  /** Builds a kernel's command, environment and working directory. */
  launch(options: LaunchOptions): Promise<LaunchCommand>;
  /** Starts the process. Its connection file must exist. Rejects `kernel-failed`. */
  start(options: StartProcessOptions): Promise<StartedProcess>;
  /** Whether a process that starts at low priority can get the normal one later. */
  canPrioritize(): Promise<boolean>;
  /** Whether prewarmed processes are paused until they are assigned. */
  readonly pausesPooled: boolean;
  /** Whether a kernel with these rights is isolated, so that its sockets must not be trusted. */
  isolates?(rights: KernelRights): boolean;
  /** The Docker network of kernels, if containers can reach each other on it. */
  readonly openNetwork?: string | undefined;
  /** The socket directory's path for a kernel with these rights, if it differs from the agent's. */
  socketsOf?(rights: KernelRights): string | undefined;
  /** Fetches what kernels of this environment need in order to start, such as a container image. */
  prepare?(environment: HostPrewarmEnvironment): Promise<void>;
  /** The cgroups of users, if this host has them. */
  readonly userGroups?: UserCgroups | undefined;
  /** Hint for the error when a kernel does not start. */
  readonly advice: string;
  /** Kills the processes that an earlier agent left. `root` holds one directory per process. */
  endLeftovers(root: string): Promise<readonly number[]>;
  /**
   * Ends every process that `start` has started or is still starting, and refuses further starts.
   */
  close?(): Promise<void>;
}

/** A kernel's requested command, environment and user, before they are adapted to this host. */
export interface LaunchOptions extends KernelUser {
  /** The kernel's id. A prewarmed process has none yet. */
  kernel?: string;
  argv: readonly string[];
  /** Environment variables of this kernel: KERNEL_* and those of its kernelspec. */
  env: Readonly<Record<string, string>>;
  language: string;
  hashSeed: number;
  /** The kernel's working directory, or '' for the user's own directory. */
  cwd: string;
  rights?: KernelRights | undefined;
}

/**
 * The final command, environment and working directory with which a kernel's process is started.
 */
export interface LaunchCommand {
  argv: readonly string[];
  env: Readonly<Record<string, string>>;
  cwd: string;
  /** The workspace directories that an isolated kernel can access. */
  reached: readonly string[];
  rights?: KernelRights | undefined;
  /**
   * The host's Python. For a kernel outside a container, it can run reaper.py, which adopts the
   * kernel's orphaned child processes.
   */
  hostPython?: string | undefined;
  /** The cgroup of the kernel's user, if this host has them. */
  group?: UserCgroup | undefined;
}

/** Most bytes of output that `runBeside` reads from a program. */
export const SIDE_COMMAND_MAX_BYTES = 2 ** 20;
/** How long past its time limit `runBeside` waits for a program before giving up. */
export const SIDE_COMMAND_GRACE_MS = 1_000;

/** A kernel's process together with its children. */
export interface StartedProcess {
  readonly pid: number;
  readonly running: boolean;
  /**
   * The cgroup or subreaper by which the kernel finds its background jobs. Empty if it has neither.
   */
  readonly anchor?: TreeTrackingHandle;
  readonly address: KernelProcessLocator;
  /** The socket by which the process ends with its agent, if nothing outside it sees to that. */
  readonly lifeline?: string | undefined;
  /** Resolves when Docker has begun to stop the container. The process then waits for `kill`. */
  readonly stopRequested?: Promise<void> | undefined;
  /** Signals only the kernel's process, not its children. */
  signal(name: NodeJS.Signals): void;
  /** The kernel's process and all that it has started. Empty if the agent cannot see them. */
  members(): number[];
  pause(): void;
  resume(): void;
  /**
   * Runs a program with the kernel's user, namespaces and devices, and with no more rights, since
   * the kernel may have chosen it. Resolves with its output, or with why it did not start.
   */
  runBeside(argv: readonly string[], limitMs: number): Promise<string>;
  /**
   * Makes sure that the next `runBeside` works even while the container engine is shutting down.
   * `python` is the kernel's interpreter. Never rejects.
   */
  prepareBeside?(python: string): Promise<void>;
  /**
   * Starts the Python program that forwards a port, with the kernel's user and namespaces. `words`
   * are the interpreter's arguments.
   */
  startBridge(words: readonly string[]): Promise<PortBridge>;
  /** Runs the checkpointer's `action`, and keeps parked GPU memory out of the user's limit. */
  aroundCheckpoint?<T>(action: string, run: () => Promise<T>): Promise<T>;
  /** Gives the process normal CPU priority from now on, if the operating system permits it. */
  prioritize(): void;
  /**
   * Lowers the CPU priority, because another replica runs the kernel's cells. `isNext` gives the
   * replica that is next in line to take over a higher priority than the other standbys.
   */
  standBy(isNext: boolean): void;
  /** Kills the process and its children, and resolves when they are gone. */
  kill(): Promise<void>;
  /**
   * Waits for the process to exit. Sends SIGTERM after `gracePeriodMs`, and SIGKILL a second later.
   */
  end(gracePeriodMs: number): Promise<void>;
  /**
   * Call once the kernel responds. Revokes an isolated kernel's write access to its socket
   * directory.
   */
  answers(): Promise<void>;
  /** Periodic maintenance, such as truncating the process's log or retrying Docker requests. */
  attend(): Promise<void>;
  /** Writes a file for the process to read. Returns its paths for the agent and for the process. */
  give(name: string, text: string): Promise<{ path: string; inside: string }>;
  /** Directory in which the process may cache the Python helper's bytecode, or '' for no cache. */
  cache(): Promise<string>;
  /** The directories for exchanging state. `blobs` is this kernel's blob directory on the host. */
  folders(blobs: string): Promise<StateExchangeFolders>;
}

/** Where a process and its agent exchange state that is too large for a message. */
export interface StateExchangeFolders {
  /** Root directory of this process's exchange of state with the agent. It contains `spool`. */
  readonly home: string;
  /** Directory in which the process writes its reports of changed variables, and new blobs. */
  readonly spool: string;
  /** Directory from which the kernel's process reads blobs (files with saved variables). */
  readonly shown: string;
  /**
   * Paths of `home` and `shown` as the kernel process sees them, if not the same as the agent's.
   */
  readonly inside?: { home: string; shown: string };
  /** Makes an update's blobs readable for the process. Call before sending the update. */
  show(update: StateUpdate): Promise<void>;
  /** Makes these blobs readable for the process. */
  refresh(hashes: readonly string[]): Promise<void>;
  /** Removes the links to blobs that the host has deleted. */
  tidy(): Promise<void>;
  remove(): Promise<void>;
}
