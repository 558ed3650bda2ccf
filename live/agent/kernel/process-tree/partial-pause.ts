import { signalProcess } from './process-tree.ts';
import { findServerProcesses, readProcFile } from './server-processes.ts';

const CHECK_MS = 1_000;
/** Most scans for new processes to stop, so that endless forking cannot keep the agent busy. */
const MAX_ROUNDS = 10;
/**
 * A server that keeps running can resume stopped processes. Once this many checks have found a
 * stopped process running, all of the kernel's processes are paused, including the servers.
 */
const MAX_ESCAPES = 10;

export interface PausableProcessTree {
  readonly pid: number;
  readonly running: boolean;
  /** The kernel's process and all that it has started. Empty if the agent cannot see them. */
  members(): number[];
  pause(): void;
  resume(): void;
}

/**
 * Pauses a kernel's processes except for its servers, and returns the function that resumes them.
 * A freezer cannot exempt processes, so a tree with servers is stopped by signals, and watched.
 */
export function pauseExceptServers(kernel: PausableProcessTree): () => void {
  const stopped = new Set<number>();
  let servers = findServerProcesses(kernel.pid, kernel.members());
  let escapes = 0;
  let timer: NodeJS.Timeout | undefined;

  const stopOthers = (): boolean => {
    const seen = new Set(servers);
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const found = kernel.members().filter((pid) => !seen.has(pid));
      // Spare the children that a server has started since the list of servers was made.
      const others = found.filter((pid) => !servers.includes(Number(statOf(pid)[1])));
      if (others.length === 0) return true;
      for (const pid of others) {
        seen.add(pid);
        // Skip a process that is already stopped, so that resuming does not wake it: the GPU
        // checkpointer may have stopped it until its GPUs are restored.
        if (statOf(pid)[0] === 'T') continue;
        if (signalProcess(pid, 'SIGSTOP')) stopped.add(pid);
        else if (readProcFile(pid, 'stat') !== '') return false;
      }
    }
    return false;
  };
  const enforce = (): void => {
    if (servers.length === 0 || escapes >= MAX_ESCAPES || !stopOthers()) {
      kernel.pause();
      return;
    }
    // Resume the servers, which the GPU checkpointer stops along with all other processes.
    for (const pid of servers) {
      if (statOf(pid)[0] === 'T') signalProcess(pid, 'SIGCONT');
      stopped.delete(pid);
    }
    timer = setTimeout(check, CHECK_MS).unref();
  };
  const check = (): void => {
    if (!kernel.running) return;
    if ([...stopped].some((pid) => ['R', 'S'].includes(statOf(pid)[0]!))) escapes++;
    servers = findServerProcesses(kernel.pid, kernel.members());
    enforce();
  };

  enforce();
  return () => {
    clearTimeout(timer);
    for (const pid of [...stopped].reverse()) signalProcess(pid, 'SIGCONT');
    kernel.resume();
  };
}

/** The fields of /proc/PID/stat after the program's name: state, parent pid, and so on. */
function statOf(pid: number): string[] {
  const line = readProcFile(pid, 'stat');
  return line.slice(line.lastIndexOf(')') + 2).split(' ');
}
