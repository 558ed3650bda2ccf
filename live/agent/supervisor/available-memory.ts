import { statSync } from 'node:fs';
import { join } from 'node:path';
import type { HostMemoryReport } from '../../protocol/wire/messages.ts';
import { LINUX_MOUNT_POINTS } from '../gpu/devices-cgroup.ts';
import { memoryCgroups, readTextOrEmpty } from '../gpu/read-host-ram-limit.ts';

const MB = 2 ** 20;
/** The capability that paging another process out needs. */
const CAP_SYS_NICE = 23n;

/**
 * Where cgroups keep their limits and usage, and the parts of that which Linux can reclaim. A page
 * that was written to swap stays in the swap cache until its memory is needed.
 */
const LAYOUTS = {
  1: {
    limits: ['memory.limit_in_bytes'],
    usage: 'memory.usage_in_bytes',
    caches: ['total_active_file', 'total_inactive_file', 'total_swapcached'],
  },
  2: {
    limits: ['memory.max', 'memory.high'],
    usage: 'memory.current',
    caches: ['active_file', 'inactive_file', 'slab_reclaimable', 'swapcached'],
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
  const swapCache = (fieldOf(meminfo, 'SwapCached:') || 0) * 1024;
  const free = fieldOf(meminfo, 'MemAvailable:') * 1024 + swapCache + zfsCacheBytes(files.proc);
  let nearest = { pool: machine, total, available: Math.min(free, total) };
  if (Number.isNaN(nearest.available)) return undefined;
  for (const { folder, version } of hasContainers ? [] : memoryCgroups(files)) {
    const { limits, usage, caches } = LAYOUTS[version];
    const limit = Math.min(
      ...limits.map((file) => bytesIn(folder, file)).filter((bytes) => bytes > 0),
    );
    if (limit >= total) continue;
    const stat = readTextOrEmpty(join(folder, 'memory.stat'));
    const cached = caches.reduce((sum, name) => sum + (fieldOf(stat, name) || 0), 0);
    const available = Math.max(0, limit - bytesIn(folder, usage) + cached);
    // Unlike its path, a cgroup's inode number is the same in all namespaces.
    const pool = `${machine}/${statSync(folder, { throwIfNoEntry: false })?.ino}`;
    if (available < nearest.available) nearest = { pool, total: limit, available };
  }
  return {
    pool: nearest.pool,
    totalMb: Math.round(nearest.total / MB),
    availableMb: Math.round(nearest.available / MB),
    ...swapForKernels(meminfo, hasContainers, files),
  };
}

function swapForKernels(
  meminfo: string,
  hasContainers: boolean,
  files: typeof LINUX_MOUNT_POINTS,
): Pick<HostMemoryReport, 'swapFreeMb' | 'whyNoSwap'> {
  if (!(fieldOf(meminfo, 'SwapTotal:') > 0)) return {};
  if (hasContainers) return { whyNoSwap: 'containers' };
  const status = readTextOrEmpty(join(files.proc, 'self/status'));
  const capabilities = BigInt(`0x${/^CapEff:\s+(\w+)/m.exec(status)?.[1] ?? 0}`);
  if (((capabilities >> CAP_SYS_NICE) & 1n) === 0n) return { whyNoSwap: 'unprivileged' };
  let free = fieldOf(meminfo, 'SwapFree:') * 1024;
  for (const { folder } of memoryCgroups(files)) {
    const left = (limit: string, usage: string): number =>
      bytesIn(folder, `memory.${limit}`) - bytesIn(folder, `memory.${usage}`);
    // Version 1 limits memory and swap together. Without a limit, both of its limits are huge.
    const isLimited = bytesIn(folder, 'memory.memsw.limit_in_bytes') < Number.MAX_SAFE_INTEGER;
    const room = isLimited
      ? left('memsw.limit_in_bytes', 'memsw.usage_in_bytes') -
        left('limit_in_bytes', 'usage_in_bytes')
      : left('swap.max', 'swap.current');
    if (room < free) free = Math.max(0, room);
  }
  return { swapFreeMb: Math.floor(free / MB) };
}

/** Reads a number of bytes from a cgroup's file. NaN if the file is missing, or says `max`. */
function bytesIn(cgroup: string, file: string): number {
  return Number.parseInt(readTextOrEmpty(join(cgroup, file)), 10);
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
