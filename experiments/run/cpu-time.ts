import { readFileSync } from 'node:fs';

/**
 * Length of the clock tick in which /proc/PID/stat reports CPU time, on every current architecture.
 */
const TICK_MS = 10;

/** The CPU time that a process has used so far; undefined where there is no /proc. */
export function cpuMsOf(pid: number | undefined): number | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    const [user, system] = stat
      .slice(stat.lastIndexOf(')') + 2)
      .split(' ')
      .slice(11, 13);
    return (Number(user) + Number(system)) * TICK_MS;
  } catch {
    return undefined;
  }
}
