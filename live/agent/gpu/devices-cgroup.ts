import { accessSync, constants, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { loadDenyPrograms, toggleDenyPrograms, whyNoBpftool } from './bpftool.ts';
import type { DeviceNode } from './device-node.ts';

/** Mount points of procfs and the cgroups. Tests substitute their own directories. */
export interface LinuxMountPoints {
  readonly proc: string;
  readonly cgroups: string;
}

export const LINUX_MOUNT_POINTS: LinuxMountPoints = { proc: '/proc', cgroups: '/sys/fs/cgroup' };

/** How engines name the cgroup of a container, by either of their cgroup drivers. */
const OF_A_CONTAINER = /\/(docker-)?[0-9a-f]{64}(\.scope)?$/;

/** The directory of a container's cgroup, or why there is no usable one. */
export type CgroupLookupResult = { readonly folder: string } | { readonly reason: string };

export function cgroupVersion({ cgroups }: LinuxMountPoints): 1 | 2 {
  return existsSync(join(cgroups, 'cgroup.controllers')) ? 2 : 1;
}

/** Prepares this machine for denying these devices. Returns why that cannot be done, or ''. */
export function prepareDeviceDenial(nodes: readonly DeviceNode[], files: LinuxMountPoints): string {
  const isV1 = cgroupVersion(files) === 1;
  const file = isV1
    ? join(files.cgroups, 'devices', 'devices.deny')
    : join(files.cgroups, 'cgroup.procs');
  if (!existsSync(file)) return 'there is no devices cgroup';
  try {
    accessSync(file, constants.W_OK);
  } catch {
    return `${file} cannot be written: the agent is not root, or sees it read-only`;
  }
  return isV1 ? '' : whyNoBpftool() || loadDenyPrograms(pinsOf(files), nodes);
}

/**
 * The cgroup that decides on the devices of a container's first process. Only a container's own
 * cgroup is returned: a device denied in another would be denied to the host itself.
 */
export function findDevicesCgroup(pid: number, files = LINUX_MOUNT_POINTS): CgroupLookupResult {
  const controller = cgroupVersion(files) === 1 ? 'devices' : '';
  const path = pathIn(readText(join(files.proc, String(pid), 'cgroup')), controller);
  if (path === undefined) return { reason: `process ${pid} is in no devices cgroup` };
  const own = pathIn(readText(join(files.proc, 'self', 'cgroup')), controller);
  if (!OF_A_CONTAINER.test(path) || path === own)
    return { reason: `process ${pid} is not in a container cgroup of its own` };
  const folder = join(files.cgroups, controller, path);
  if (existsSync(folder)) return { folder };
  return { reason: `${folder} cannot be seen from here: the agent is in a container of its own` };
}

/**
 * Pids of all processes in the container of process `pid`; undefined if `pid` is in no container.
 */
export async function listContainerPids(
  pid: number,
  files = LINUX_MOUNT_POINTS,
): Promise<number[] | undefined> {
  const own = await readFile(join(files.proc, String(pid), 'cgroup'), 'utf8').catch(() => '');
  for (const [controller, folder] of [
    ['devices', 'devices'],
    ['', ''],
  ] as const) {
    const path = pathIn(own, controller);
    if (path === undefined || !OF_A_CONTAINER.test(path)) continue;
    const list = join(files.cgroups, folder, path, 'cgroup.procs');
    const text = await readFile(list, 'utf8').catch(() => undefined);
    if (text !== undefined) return text.split('\n').filter(Boolean).map(Number);
  }
  return undefined;
}

/**
 * Lets the processes of a cgroup open these devices from now on, or not any more; what is open
 * stays open. Rejects when the container is gone.
 */
export async function setDeviceAccess(
  folder: string,
  change: 'allow' | 'deny',
  nodes: readonly DeviceNode[],
  files: LinuxMountPoints,
): Promise<void> {
  if (cgroupVersion(files) === 2) return toggleDenyPrograms(pinsOf(files), folder, change, nodes);
  // Linux takes one rule per write. Each takes microseconds, so synchronous writes are fine.
  for (const { number } of nodes)
    writeFileSync(join(folder, `devices.${change}`), `c ${number} rwm`, { flag: 'w' });
}

/** The directory in which eBPF programs are pinned: /sys/fs/bpf, a sibling of /sys/fs/cgroup. */
function pinsOf({ cgroups }: LinuxMountPoints): string {
  return join(cgroups, '..', 'bpf');
}

/** Finds a controller's cgroup path in /proc/PID/cgroup. The controller '' means cgroup v2. */
function pathIn(text: string, controller: string): string | undefined {
  for (const line of text.split('\n')) {
    const [, controllers, path] = /^\d+:([^:]*):(\/.*)$/.exec(line) ?? [];
    if (controllers?.split(',').includes(controller)) return path;
  }
  return undefined;
}

function readText(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return '';
  }
}
