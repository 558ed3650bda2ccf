import { readFileSync, writeFileSync } from 'node:fs';

/** Nice value that gives about nine times the CPU share of a default session. */
const NICE = -10;

/**
 * Raises the CPU priority of this process's Linux autogroup. Gateways and agents use little CPU,
 * but all notebooks wait for them. Linux divides a busy CPU among sessions first, and each kernel
 * has its own session. Needs root, and applies only to a session leader such as a service: a
 * terminal's session also holds the user's other work.
 */
export function raiseSessionPriority(): void {
  try {
    const fields = readFileSync('/proc/self/stat', 'utf8').split(') ').pop()!.split(' ');
    if (Number(fields[3]) === process.pid) writeFileSync('/proc/self/autogroup', String(NICE));
  } catch {
    // Keep the default CPU priority: this is not Linux, autogroups are off, or we lack permission.
  }
}
