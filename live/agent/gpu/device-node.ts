import type { BigIntStats } from 'node:fs';
import { lstat, stat } from 'node:fs/promises';
import { normalize } from 'node:path';
import { NbosError } from '../../../core/errors.ts';

/** A character device of the host. */
export interface DeviceNode {
  readonly path: string;
  /** MAJOR:MINOR, by which Linux and the devices cgroup identify the device. */
  readonly number: string;
}

/** MAJOR:MINOR of a device's `rdev`. */
export function majorMinorOf({ rdev }: Pick<BigIntStats, 'rdev'>): string {
  const major = ((rdev >> 8n) & 0xfffn) | ((rdev >> 32n) & ~0xfffn);
  const minor = (rdev & 0xffn) | ((rdev >> 12n) & 0xffffff00n);
  return `${major}:${minor}`;
}

/** The device at `path`. @throws NbosError gpu-device-invalid */
export async function statDeviceNode(path: string): Promise<DeviceNode> {
  // Require a path below /dev: a container's other file systems do not allow opening devices.
  if (!path.startsWith('/dev/') || normalize(path) !== path || path.includes(':'))
    throw invalid(path, 'it must be a path below /dev, without colons');
  let found: BigIntStats;
  try {
    // Refuse symlinks, because the container must have the device itself at this same path.
    if ((await lstat(path)).isSymbolicLink()) throw invalid(path, 'it is a link');
    found = await stat(path, { bigint: true });
  } catch (error) {
    if (error instanceof NbosError) throw error;
    throw invalid(path, `it cannot be read (${(error as NodeJS.ErrnoException).code})`);
  }
  if (!found.isCharacterDevice()) throw invalid(path, 'it is not a character device');
  return { path, number: majorMinorOf(found) };
}

/**
 * Looks up the character devices that stand in for GPUs.
 * @throws NbosError gpu-device-invalid, also if a device is given twice
 */
export async function statDeviceNodes(paths: readonly string[]): Promise<DeviceNode[]> {
  const nodes: DeviceNode[] = [];
  for (const path of paths) {
    const node = await statDeviceNode(path);
    const same = nodes.find(({ number }) => number === node.number);
    if (same !== undefined)
      throw invalid(path, `it is device ${node.number}, which ${same.path} is as well`);
    nodes.push(node);
  }
  return nodes;
}

function invalid(path: string, reason: string): NbosError {
  return new NbosError(
    'gpu-device-invalid',
    `--gpu-device ${path}: ${reason}`,
    'Name character devices with distinct numbers, as `mknod /dev/gpu0 c MAJOR MINOR` makes them.',
  );
}
