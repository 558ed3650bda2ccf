import { existsSync, readdirSync } from 'node:fs';
import { setPriority } from 'node:os';

/** Gives about nine times the CPU share of a process with the default nice value. */
const NICE = -10;
const THREADS = '/proc/self/task';

/**
 * Raises the agent's CPU priority above its kernels, if permitted. An agent needs little CPU, but
 * one that misses heartbeats counts as lost, and replacing its replicas is expensive. Use this only
 * if kernels are not child processes, which would inherit the priority.
 */
export function raiseAgentPriority(): void {
  // Linux keeps a priority for each thread, other systems one for the process.
  const threads = existsSync(THREADS) ? readdirSync(THREADS).map(Number) : [process.pid];
  for (const thread of threads)
    try {
      setPriority(thread, NICE);
    } catch {
      // Raising the priority needs a privilege that most users lack.
    }
}
