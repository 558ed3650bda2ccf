import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { NbosError } from '../../../../core/errors.ts';
import { cgroupPids, kernelsParentCgroup, moveIntoCgroup } from '../process-tree/cgroup.ts';
import { readPidsFile } from '../process-tree/descendants.ts';
import { tryOrDefault } from '../process-tree/process-tree.ts';

/** Linux's CPU and memory controllers for the cgroups of users, in versions 1 and 2. */

const MB = 2 ** 20;
const PERIOD_US = 100_000;
const MIN_QUOTA_US = 1_000;
/** On a busy machine, the gateway and the agent may take this many times the CPU of all kernels. */
const SERVICE_FACTOR = 10;
const MAX_MOVE_ROUNDS = 5;

export interface CgroupCounters {
  /** Without cached files, which Linux reclaims by itself. */
  memoryMb: number;
  cpuMs: number;
  oomKills: number;
}

/** Each method takes the name of a user's cgroup. A limit of Infinity is none. */
export interface CgroupControllers {
  make(group: string): void;
  /** Adds a kernel that has just been started with this `group`. */
  add(group: string, pid: number): Promise<void>;
  members(group: string): number[];
  counters(group: string): CgroupCounters;
  limitMemory(group: string, mb: number): void;
  limitCpus(group: string, cpus: number): void;
}

/** Takes over this process's cgroups, which systemd must have delegated. Throws if it cannot. */
export function openCgroupControllers(): CgroupControllers {
  const listed = readFileSync('/proc/self/cgroup', 'utf8');
  const [memory, cpu, cpuacct] = ['memory', 'cpu', 'cpuacct'].map((name) => {
    const path = new RegExp(`^\\d+:(?:\\w+,)*${name}(?:,\\w+)*:(.*)$`, 'm').exec(listed)?.[1];
    return path && join('/sys/fs/cgroup', name, path, 'nbos-users');
  });
  if (memory && cpu && cpuacct) return version1(memory, cpu, cpuacct);
  if (kernelsParentCgroup() !== '') return cgroupV2Controllers(kernelsParentCgroup());
  throw new NbosError(
    'file-unwritable',
    'cgroup v2 needs Linux 5.14, and Delegate=yes in the unit',
  );
}

/** `kernels` is the cgroup above all kernels, directly below that of the service. */
export function cgroupV2Controllers(kernels: string): CgroupControllers {
  const service = dirname(kernels);
  const main = join(service, 'main');
  // A cgroup that has processes of its own cannot give controllers to its children.
  mkdirSync(main, { recursive: true });
  for (let round = 0; round < MAX_MOVE_ROUNDS; round++)
    for (const pid of readPidsFile(join(service, 'cgroup.procs')))
      tryOrDefault(() => write(main, 'cgroup.procs', pid), undefined);
  for (const each of [service, kernels]) write(each, 'cgroup.subtree_control', '+cpu +memory');
  write(main, 'cpu.weight', 100 * SERVICE_FACTOR);
  const at = (group: string): string => join(kernels, group);
  return {
    make: (group) => void mkdirSync(at(group), { recursive: true }),
    // The kernel's own cgroup already lies inside its user's.
    add: async () => {},
    members: (group) => cgroupPids(at(group)),
    counters: (group) => ({
      memoryMb: sumOf(at(group), 'memory.stat', /^(?:anon|shmem) (\d+)/gm) / MB,
      cpuMs: sumOf(at(group), 'cpu.stat', /^usage_usec (\d+)/gm) / 1e3,
      oomKills: sumOf(at(group), 'memory.events', /^oom_kill (\d+)/gm),
    }),
    limitMemory: (group, mb) => write(at(group), 'memory.max', limitText(mb * MB, 'max')),
    limitCpus: (group, cpus) =>
      write(at(group), 'cpu.max', `${limitText(quotaUs(cpus), 'max')} ${PERIOD_US}`),
  };
}

function version1(memory: string, cpu: string, cpuacct: string): CgroupControllers {
  const all = [memory, cpu, cpuacct];
  const make = (group: string): void => {
    for (const each of all) mkdirSync(join(each, group), { recursive: true });
  };
  make('');
  write(cpu, 'cpu.shares', Math.round(1024 / SERVICE_FACTOR));
  return {
    make,
    add: async (group, pid) => {
      for (const each of all) await moveIntoCgroup(join(each, group), pid);
    },
    members: (group) => cgroupPids(join(memory, group)),
    counters: (group) => ({
      memoryMb: sumOf(join(memory, group), 'memory.stat', /^total_(?:rss|shmem) (\d+)/gm) / MB,
      cpuMs: sumOf(join(cpuacct, group), 'cpuacct.usage', /^(\d+)/g) / 1e6,
      oomKills: sumOf(join(memory, group), 'memory.oom_control', /^oom_kill (\d+)/gm),
    }),
    limitMemory: (group, mb) =>
      write(join(memory, group), 'memory.limit_in_bytes', limitText(mb * MB, '-1')),
    limitCpus: (group, cpus) =>
      write(join(cpu, group), 'cpu.cfs_quota_us', limitText(quotaUs(cpus), '-1')),
  };
}

function quotaUs(cpus: number): number {
  return Math.max(MIN_QUOTA_US, cpus * PERIOD_US);
}

function limitText(value: number, none: string): string {
  return Number.isFinite(value) ? String(Math.round(value)) : none;
}

function write(cgroup: string, file: string, value: string | number): void {
  writeFileSync(join(cgroup, file), String(value));
}

function sumOf(cgroup: string, file: string, numbers: RegExp): number {
  const text = tryOrDefault(() => readFileSync(join(cgroup, file), 'utf8'), '');
  return [...text.matchAll(numbers)].reduce((sum, [, value]) => sum + Number(value), 0);
}
