import { readFileSync } from 'node:fs';
import { availableParallelism, totalmem } from 'node:os';
import { join } from 'node:path';
import { KERNEL_FILES } from './devices-cgroup.ts';

/**
 * The memory that this process and its children may use, in MB. Slurm and systemd often set the
 * limit on an ancestor of the process's cgroup, where `process.constrainedMemory` does not look.
 */
export function memoryLimitMb({ proc, cgroups } = KERNEL_FILES): number {
  const limits = [totalmem()];
  const own = textOf(join(proc, 'self/cgroup')).matchAll(/^\d+:(memory|):(.*)$/gm);
  for (const [, controller = '', path = ''] of own) {
    const file = controller === '' ? 'memory.max' : 'memory.limit_in_bytes';
    for (const parts = path.split('/'); parts.length > 0; parts.pop())
      limits.push(Number(textOf(join(cgroups, controller, ...parts, file))));
  }
  return Math.min(...limits.filter((bytes) => bytes > 0)) / 2 ** 20;
}

/** The cores and memory that this host's kernels share. Containers are outside the agent's cgroup. */
export function machineSize(hasContainers: boolean): { cpus: number; memoryMb: number } {
  const memoryMb = Math.floor(hasContainers ? totalmem() / 2 ** 20 : memoryLimitMb());
  return { cpus: availableParallelism(), memoryMb };
}

function textOf(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
