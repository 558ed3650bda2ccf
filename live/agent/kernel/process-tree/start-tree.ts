import { startInCgroup } from './cgroup.ts';
import { type KernelSpawnCommand, type ProcessTree, signalProcess } from './process-tree.ts';
import { startInProcessGroup, startUnderReaper } from './reaper.ts';

/** Preferred for the agent's own scripts, because it is on a local disk and is no wrapper script. */
export const SYSTEM_PYTHON = '/usr/bin/python3';

/** The process tree of each kernel by the pid of its main process, until `killProcessTree` finishes. */
const trees = new Map<number, ProcessTree>();

/**
 * Starts a kernel and tracks its child processes: by cgroup if possible, else under a subreaper,
 * else by process group. Rejects if the kernel's program cannot be run.
 */
export async function startProcessTree(
  command: KernelSpawnCommand,
  python?: string,
): Promise<ProcessTree> {
  const tree = (await startTracked(command, python)) ?? (await startInProcessGroup(command));
  trees.set(tree.pid, tree);
  return tree;
}

async function startTracked(
  command: KernelSpawnCommand,
  python: string | undefined,
): Promise<ProcessTree | undefined> {
  if (process.platform !== 'linux') return undefined;
  let tree = await startInCgroup(command);
  for (const each of new Set([SYSTEM_PYTHON, python ?? SYSTEM_PYTHON]))
    tree ??= await startUnderReaper(command, each);
  return tree;
}

/** Kills the rest of a tree. Call as soon as its kernel has exited, before its pid is reused. */
export async function killProcessTree(tree: ProcessTree): Promise<void> {
  signalProcess(-tree.pid, 'SIGKILL');
  await tree.clear();
  if (trees.get(tree.pid) === tree) trees.delete(tree.pid);
}

/** All processes of the kernel with this pid. Undefined unless it is a plain process of ours. */
export function processTreePids(pid: number): number[] | undefined {
  return trees.get(pid)?.members();
}
