import { procFile, serversAmong } from './servers.ts';
import { signalProcess } from './tree.ts';

const CHECK_MS = 1_000;
/** A program that keeps forking must not keep the agent busy. */
const MOST_ROUNDS = 10;
/** A server can undo SIGSTOP. After this many checks that find that, the whole tree is paused. */
const MOST_ESCAPES = 10;

export interface Pausable {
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
export function pauseExceptServers(kernel: Pausable): () => void {
  const stopped = new Set<number>();
  let servers = serversAmong(kernel.pid, kernel.members());
  let escapes = 0;
  let timer: NodeJS.Timeout | undefined;

  const stopOthers = (): boolean => {
    const seen = new Set(servers);
    for (let round = 0; round < MOST_ROUNDS; round++) {
      const found = kernel.members().filter((pid) => !seen.has(pid));
      // A server may have started a child since it was examined.
      const others = found.filter((pid) => !servers.includes(Number(statOf(pid)[1])));
      if (others.length === 0) return true;
      for (const pid of others) {
        seen.add(pid);
        // A process that the checkpointer has stopped must stay so until the GPUs are restored.
        if (statOf(pid)[0] === 'T') continue;
        if (signalProcess(pid, 'SIGSTOP')) stopped.add(pid);
        else if (procFile(pid, 'stat') !== '') return false;
      }
    }
    return false;
  };
  const enforce = (): void => {
    if (servers.length === 0 || escapes >= MOST_ESCAPES || !stopOthers()) {
      kernel.pause();
      return;
    }
    // The checkpointer has stopped the servers too.
    for (const pid of servers) {
      if (statOf(pid)[0] === 'T') signalProcess(pid, 'SIGCONT');
      stopped.delete(pid);
    }
    timer = setTimeout(check, CHECK_MS).unref();
  };
  const check = (): void => {
    if (!kernel.running) return;
    if ([...stopped].some((pid) => ['R', 'S'].includes(statOf(pid)[0]!))) escapes++;
    servers = serversAmong(kernel.pid, kernel.members());
    enforce();
  };

  enforce();
  return () => {
    clearTimeout(timer);
    for (const pid of [...stopped].reverse()) signalProcess(pid, 'SIGCONT');
    kernel.resume();
  };
}

/** The fields after the program's name: state, parent, and so on. */
function statOf(pid: number): string[] {
  const line = procFile(pid, 'stat');
  return line.slice(line.lastIndexOf(')') + 2).split(' ');
}
