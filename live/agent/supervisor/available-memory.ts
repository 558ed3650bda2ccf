import { statSync } from 'node:fs';
import { join } from 'node:path';
import type { HostMemoryReport } from '../../protocol/wire/messages.ts';
import { LINUX_MOUNT_POINTS } from '../gpu/devices-cgroup.ts';
import { memoryCgroups, readTextOrEmpty } from '../gpu/read-host-ram-limit.ts';

const MB = 2 ** 20;

/** Where cgroups keep their limits and usage, and the parts of that which Linux can reclaim. */
const LAYOUTS = {
  1: {
    limits: ['memory.limit_in_bytes'],
    usage: 'memory.usage_in_bytes',
    caches: ['total_active_file', 'total_inactive_file'],
  },
  2: {
    limits: ['memory.max', 'memory.high'],
    usage: 'memory.current',
    caches: ['active_file', 'inactive_file', 'slab_reclaimable'],
  },
};

/**
 * The memory that this host's kernels can still take: of the machine, or of the agent's cgroups if
 * one of them has less left. Containers are outside those cgroups. Undefined without /proc.
 */
export function availableHostMemory(
  hasContainers: boolean,
  files = LINUX_MOUNT_POINTS,
): HostMemoryReport | undefined {
  const meminfo = readTextOrEmpty(join(files.proc, 'meminfo'));
  const machine = readTextOrEmpty(join(files.proc, 'sys/kernel/random/boot_id')).trim();
  const total = fieldOf(meminfo, 'MemTotal:') * 1024;
  const free = fieldOf(meminfo, 'MemAvailable:') * 1024 + zfsCacheBytes(files.proc);
  let nearest = { pool: machine, total, available: Math.min(free, total) };
  if (Number.isNaN(nearest.available)) return undefined;
  for (const { folder, version } of hasContainers ? [] : memoryCgroups(files)) {
    const { limits, usage, caches } = LAYOUTS[version];
    const bytesIn = (file: string): number =>
      Number.parseInt(readTextOrEmpty(join(folder, file)), 10);
    const limit = Math.min(...limits.map(bytesIn).filter((bytes) => bytes > 0));
    if (limit >= total) continue;
    const stat = readTextOrEmpty(join(folder, 'memory.stat'));
    const cached = caches.reduce((sum, name) => sum + (fieldOf(stat, name) || 0), 0);
    const available = Math.max(0, limit - bytesIn(usage) + cached);
    // Unlike its path, a cgroup's inode number is the same in all namespaces.
    const pool = `${machine}/${statSync(folder, { throwIfNoEntry: false })?.ino}`;
    if (available < nearest.available) nearest = { pool, total: limit, available };
  }
  return {
    pool: nearest.pool,
    totalMb: Math.round(nearest.total / MB),
    availableMb: Math.round(nearest.available / MB),
  };
}

/** The part of its cache that ZFS gives up on demand. `MemAvailable` leaves it out. */
function zfsCacheBytes(proc: string): number {
  const stats = readTextOrEmpty(join(proc, 'spl/kstat/zfs/arcstats'));
  // Each line has a name, a type and a value.
  const bytesOf = (name: string): number => fieldOf(stats, `${name}\\s+\\d+`);
  return Math.max(0, bytesOf('size') - bytesOf('c_min')) || 0;
}

function fieldOf(text: string, name: string): number {
  return Number(new RegExp(`^${name}\\s+(\\d+)`, 'm').exec(text)?.[1]);
}
