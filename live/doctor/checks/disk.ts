import { access, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { succeeds } from '../../../util/async/succeeds.ts';
import {
  type DoctorCheck,
  type DoctorResult,
  okResult,
  problemResult,
  warningResult,
} from '../finding.ts';
import { type HostUnderCheck, isWorkspaceLocal } from '../host-under-check.ts';

const MB = 1024 * 1024;
const FULL_MB = 256;
const LITTLE_MB = 4096;
const FULL_INODES = 1000;
const LITTLE_INODES = 50_000;
const LITTLE_SHM_MB = 64;

/** Free space according to statfs. */
export interface DiskSpace {
  freeBytes: number;
  /** files and folders that can still be made; undefined where there is no such limit */
  freeInodes: number | undefined;
}

/** Checks free space and inodes for the data directory, the workspace and Docker's images. */
export const DISK_CHECK: DoctorCheck = {
  name: 'disk',
  applies: () => true,
  async run(subject) {
    const told: DoctorResult[] = [];
    for (const [what, path] of await placesOf(subject)) {
      const existing = await nearestExistingPath(path);
      told.push(checkDiskSpace(`${what} (${path})`, await roomOf(existing)));
    }
    return told;
  },
};

/** Checks that /dev/shm is large enough for kernels that run as plain processes. */
export const SHARED_MEMORY_CHECK: DoctorCheck = {
  name: 'shared memory',
  applies: ({ engine }) => engine === undefined && process.platform === 'linux',
  async run() {
    const room = await statfs('/dev/shm').catch(() => undefined);
    const todo = 'Libraries that load data in several processes fail: mount a larger tmpfs there.';
    if (room === undefined) return [warningResult('/dev/shm does not exist', todo)];
    const megabytes = Math.round((room.blocks * room.bsize) / MB);
    const found = `/dev/shm has ${megabytes} MB`;
    return [megabytes <= LITTLE_SHM_MB ? warningResult(found, todo) : okResult(found)];
  },
};

async function placesOf(subject: HostUnderCheck): Promise<[string, string][]> {
  const { data, workspace, engine } = subject;
  const places: [string, string][] = [['data directory', data]];
  if (isWorkspaceLocal(subject)) places.push(['workspace', workspace]);
  if (engine?.place.startsWith('unix:') !== true) return places;
  const info = await engine.ask('its state', (docker) => docker.info()).catch(() => undefined);
  const root = (info as { DockerRootDir?: string } | undefined)?.DockerRootDir;
  // Check Docker's data directory only if it is visible here. It is not if Docker is down (which
  // another check reports) or runs in another mount namespace.
  const isHere = root !== undefined && (await succeeds(access(root)));
  return isHere ? [...places, ['images of the engine', root]] : places;
}

/** The path itself, or the nearest folder above it that exists. */
export async function nearestExistingPath(path: string): Promise<string> {
  for (let at = path; ; at = dirname(at)) {
    const exists = await succeeds(access(at));
    if (exists || at === dirname(at)) return at;
  }
}

async function roomOf(path: string): Promise<DiskSpace> {
  const { bavail, bsize, files, ffree } = await statfs(path);
  return { freeBytes: bavail * bsize, freeInodes: files === 0 ? undefined : ffree };
}

/** Rates a directory's free bytes and inodes as ok, a warning or a problem. */
export function checkDiskSpace(place: string, { freeBytes, freeInodes }: DiskSpace): DoctorResult {
  const megabytes = Math.round(freeBytes / MB);
  const inodes = freeInodes === undefined ? '' : ` and ${freeInodes} inodes`;
  const found = `${place}: ${megabytes} MB${inodes} free`;
  const files = freeInodes ?? Number.POSITIVE_INFINITY;
  if (megabytes < FULL_MB)
    return problemResult(found, 'Free space: kernels whose log cannot be written stop there.');
  if (files < FULL_INODES)
    return problemResult(found, 'Remove small files: the disk is almost out of inodes.');
  if (megabytes < LITTLE_MB) return warningResult(found, 'Free space before it runs out.');
  if (files < LITTLE_INODES)
    return warningResult(found, 'Remove small files before it runs out of inodes.');
  return okResult(found);
}
