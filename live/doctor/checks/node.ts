import { readFile } from 'node:fs/promises';
import { type DoctorCheck, okResult, problemResult, warningResult } from '../finding.ts';

/**
 * Warn if the open-file limit is below this. A kernel needs about 20 file descriptors, a host has
 * dozens of kernels, and each client adds one descriptor.
 */
const FEW_FILES = 4096;
const TOO_FEW_FILES = 1024;

/** Checks that the required native modules load. `nbos` does not start on a Node that is too old. */
export const NODE_CHECK: DoctorCheck = {
  name: 'node',
  applies: () => true,
  async run() {
    for (const part of ['zeromq', 'classic-level']) {
      try {
        await import(part);
      } catch (error) {
        const reason = (error as Error).message.split('\n')[0];
        return [
          problemResult(`${part} cannot be loaded: ${reason}`, 'Run npm install on this machine.'),
        ];
      }
    }
    return [okResult(`Node ${process.versions.node} on ${process.platform} ${process.arch}`)];
  },
};

/** Checks that the limit on open files per process is high enough for a host. */
export const OPEN_FILES_CHECK: DoctorCheck = {
  name: 'open files',
  applies: () => process.platform === 'linux',
  async run() {
    const limits = await readFile('/proc/self/limits', 'utf8');
    const soft = /^Max open files\s+(\w+)/m.exec(limits)?.[1] ?? 'unlimited';
    return [checkOpenFilesLimit(soft === 'unlimited' ? Number.POSITIVE_INFINITY : Number(soft))];
  },
};

/** Rates the limit on open files. */
export function checkOpenFilesLimit(limit: number) {
  const found = `a process may open ${Number.isFinite(limit) ? limit : 'any number of'} files`;
  const todo = `Raise it: ulimit -n 65536, or LimitNOFILE=65536 in the service's unit.`;
  if (limit < TOO_FEW_FILES) return problemResult(found, todo);
  return limit < FEW_FILES ? warningResult(found, todo) : okResult(found);
}
