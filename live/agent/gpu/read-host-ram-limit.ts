import { readFileSync } from 'node:fs';
import { availableParallelism, totalmem } from 'node:os';
import { join } from 'node:path';
import { LINUX_MOUNT_POINTS } from './devices-cgroup.ts';

/**
 * This process's memory cgroup and its ancestors. Slurm and systemd often set the limit on an
 * ancestor, where `process.constrainedMemory` does not look.
 */
export function* memoryCgroups({ proc, cgroups } = LINUX_MOUNT_POINTS) {
  const own = readTextOrEmpty(join(proc, 'self/cgroup')).matchAll(/^\d+:(memory|):(.*)$/gm);
  for (const [, controller = '', path = ''] of own)
    for (const parts = path.split('/'); parts.length > 0; parts.pop())
      yield { folder: join(cgroups, controller, ...parts), version: controller ? 1 : 2 } as const;
}

/** The memory that this process and its children may use, in MB. */
export function hostRamLimitMb(files = LINUX_MOUNT_POINTS): number {
  const limits = [totalmem()];
  for (const { folder, version } of memoryCgroups(files)) {
    const file = version === 2 ? 'memory.max' : 'memory.limit_in_bytes';
    limits.push(Number(readTextOrEmpty(join(folder, file))));
  }
  return Math.min(...limits.filter((bytes) => bytes > 0)) / 2 ** 20;
}

/** The cores and memory that this host's kernels share. Containers are outside the agent's cgroup. */
export function hostCpusAndMemory(hasContainers: boolean): { cpus: number; memoryMb: number } {
  const memoryMb = Math.floor(hasContainers ? totalmem() / 2 ** 20 : hostRamLimitMb());
  return { cpus: availableParallelism(), memoryMb };
}

/** A file's text, or '' if it cannot be read. */
export function readTextOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
