import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Socket } from 'node:net';

/** Longest wait for killed processes. One that hangs in a driver or on NFS may never end. */
export const KILL_WAIT_MS = 5_000;

/** Name prefix of a user's cgroup. Keep in sync with the helper's cgroups.py and job/memory.py. */
export const USER_CGROUP_PREFIX = 'nbos-user-';

/** The command, environment and file descriptors with which a kernel's process is spawned. */
export interface KernelSpawnCommand {
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly cwd: string;
  /** File descriptor for stdout and stderr. */
  readonly log: number;
  /** File descriptors of the agent that the kernel's process inherits as descriptors 3, 4, … */
  readonly inherited: readonly number[];
  /** Name of the cgroup that holds all kernels of this user, if users have one. */
  readonly group?: string | undefined;
}

export type ProcessExitStatus = [code: number | null, signal: NodeJS.Signals | null];

/** How a kernel's processes are tracked: by their cgroup's directory, or their subreaper's pid. */
export interface TreeTrackingHandle {
  readonly cgroup?: string;
  readonly reaper?: number;
}

/** What another process of this host needs in order to find a kernel's processes. */
export type KernelProcessLocator =
  | ({ readonly pid: number } & TreeTrackingHandle)
  | { readonly engine: string; readonly container: string };

/** A kernel's process and everything that it has started. None of them outlives the kernel. */
export interface ProcessTree {
  /** The kernel's own process. It leads a session, so Ctrl-C in the agent's terminal misses it. */
  readonly pid: number;
  readonly anchor: TreeTrackingHandle;
  /** Resolves when the kernel's own process has ended. */
  readonly exited: Promise<ProcessExitStatus>;
  members(): number[];
  pause(): void;
  resume(): void;
  /** Call once, after `exited`. Kills the other processes, and waits up to END_MS for them. */
  clear(): Promise<void>;
}

/** Starts the kernel as a child of the agent. Rejects if its program cannot be run. */
export async function spawnRootProcess(
  command: KernelSpawnCommand,
): Promise<{ pid: number; exited: Promise<ProcessExitStatus> }> {
  const { argv, env, cwd, log, inherited } = command;
  const stdio = ['ignore' as const, log, log, ...inherited];
  const child = spawn(argv[0]!, argv.slice(1), { env, cwd, detached: true, stdio });
  const exited = new Promise<ProcessExitStatus>((resolve) =>
    child.once('exit', (...exit) => resolve(exit)),
  );
  await once(child, 'spawn');
  return { pid: child.pid!, exited };
}

/** Starts a shell script that outlives the agent. Its stdin closes when the agent exits. */
export function startAgentExitWatcher(script: string, argument: string): ChildProcess {
  const watcher = spawn('/bin/sh', ['-c', script, 'nbos-watcher', argument], {
    cwd: '/',
    env: { PATH: '/usr/bin:/bin' },
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  watcher.on('error', () => undefined).unref();
  (watcher.stdin as Socket | undefined)?.unref();
  return watcher;
}

/** Signals a process, or a process group if `pid` is negative. False if it is gone. */
export function signalProcess(pid: number, name: NodeJS.Signals): boolean {
  return tryOrDefault(() => process.kill(pid, name), false);
}

export function tryOrDefault<T>(attempt: () => T, instead: T): T {
  try {
    return attempt();
  } catch {
    return instead;
  }
}
