import { readdir, readFile, readlink, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type DeviceNode, majorMinorOf } from './device-node.ts';
import { LINUX_MOUNT_POINTS, type LinuxMountPoints } from './devices-cgroup.ts';

/**
 * Indices of the `nodes` that these processes have open. Processes that have ended or belong to
 * another user cannot be inspected.
 */
export async function findOpenDevices(
  pids: readonly number[],
  nodes: readonly DeviceNode[],
  { proc }: LinuxMountPoints = LINUX_MOUNT_POINTS,
): Promise<number[]> {
  const indices = new Map(nodes.map(({ number }, index) => [number, index]));
  const paths = new Set(nodes.map(({ path }) => path));
  const open = new Set<number>();
  for (const pid of pids) {
    const folder = join(proc, String(pid), 'fd');
    const descriptors = await readdir(folder).catch(() => [] as string[]);
    await Promise.all(
      descriptors.map(async (descriptor) => {
        const file = join(folder, descriptor);
        const target = await readlink(file).catch(() => '');
        // Do not stat other files: one on an unreachable file server would block.
        if (!paths.has(target) && !target.startsWith('/dev/')) return;
        const found = await stat(file, { bigint: true }).catch(() => undefined);
        const index = found?.isCharacterDevice() ? indices.get(majorMinorOf(found)) : undefined;
        if (index !== undefined) open.add(index);
      }),
    );
  }
  return [...open].sort((a, b) => a - b);
}

/** Each of `roots` with all processes that descend from it. */
export async function processTreesOf(
  roots: readonly number[],
  { proc }: LinuxMountPoints = LINUX_MOUNT_POINTS,
): Promise<Map<number, number[]>> {
  const children = new Map<number, number[]>();
  const names = await readdir(proc).catch(() => [] as string[]);
  for (const name of names.filter((each) => /^\d+$/.test(each))) {
    const text = await readFile(join(proc, name, 'stat'), 'utf8').catch(() => '');
    // The program name, in parentheses, may itself contain spaces and parentheses.
    const parent = Number(text.slice(text.lastIndexOf(')') + 2).split(' ')[1]);
    if (parent > 0) children.getOrInsert(parent, []).push(Number(name));
  }
  return new Map(
    roots.map((root) => {
      const found = [root];
      for (const pid of found) found.push(...(children.get(pid) ?? []));
      return [root, found];
    }),
  );
}
