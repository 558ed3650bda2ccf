import { spawnSync } from 'node:child_process';
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmdirSync,
  rmSync,
  statfsSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { memoryCgroups } from '../../../live/agent/gpu/read-host-ram-limit.ts';
import { readPidsFile } from '../../../live/agent/kernel/process-tree/descendants.ts';
import { tryOrDefault } from '../../../live/agent/kernel/process-tree/process-tree.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from './system.ts';

/** Small file systems and memory cgroups that a test makes for itself. */

export const MB = 2 ** 20;
const [own] = memoryCgroups();
const isOld = own?.version === 1;
const LIMIT_FILE = isOld ? 'memory.limit_in_bytes' : 'memory.max';

/** A file system of so many MB; `end` takes it away again. */
export function smallDisk(megabytes: number): { folder: string; end: () => void } {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-disk-'));
  const words = ['-t', 'tmpfs', '-o', `size=${megabytes}m`, 'nbos-test', folder];
  const mounted = spawnSync('mount', words, { encoding: 'utf8' });
  const end = (): void => {
    spawnSync('umount', ['-l', folder]);
    rmSync(folder, { recursive: true, force: true });
  };
  if (mounted.status === 0) return { folder, end };
  rmSync(folder, { recursive: true, force: true });
  throw new Error(`no tmpfs: ${mounted.stderr}`);
}

/** Appends to a file until nothing more goes in. */
export function fill(file: string): void {
  const handle = openSync(file, 'a');
  try {
    for (let bytes = MB; bytes >= 1;)
      try {
        writeSync(handle, Buffer.alloc(bytes));
      } catch {
        bytes = Math.floor(bytes / 16);
      }
  } finally {
    closeSync(handle);
  }
}

export function freeMbOf(folder: string): number {
  const { bavail, bsize } = statfsSync(folder);
  return (bavail * bsize) / MB;
}

/** A child of the test's own memory cgroup. */
export class MemoryCgroup {
  readonly folder = mkdtempSync(join(own!.folder, 'nbos-test-'));
  /** Words before a command that run it inside. */
  readonly prefix = ['sh', '-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', this.folder];

  limit(mb: number): void {
    writeFileSync(join(this.folder, LIMIT_FILE), String(Math.round(mb * MB)));
  }

  /** Without cached files. */
  usedMb(): number {
    const caches = isOld ? /^total_(?:in)?active_file (\d+)/gm : /^(?:in)?active_file (\d+)/gm;
    let bytes = Number(this.#read(isOld ? 'memory.usage_in_bytes' : 'memory.current'));
    for (const [, cached] of this.#read('memory.stat').matchAll(caches)) bytes -= Number(cached);
    return bytes / MB;
  }

  kills(): number {
    return Number(
      /^oom_kill (\d+)/m.exec(this.#read(isOld ? 'memory.oom_control' : 'memory.events'))![1],
    );
  }

  hasVerifyingProcess(): boolean {
    return readPidsFile(join(this.folder, 'cgroup.procs')).some((pid) => oomScoreOf(pid) === 1000);
  }

  #read(file: string): string {
    return readFileSync(join(this.folder, file), 'utf8');
  }
}

export function oomScoreOf(pid: number): number {
  return Number(tryOrDefault(() => readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8'), 'none'));
}

function canLimit(): boolean {
  const { folder } = new MemoryCgroup();
  const hasLimit = existsSync(join(folder, LIMIT_FILE));
  rmdirSync(folder);
  return hasLimit;
}

export const missingCgroup =
  process.getuid?.() === 0 && tryOrDefault(canLimit, false)
    ? ''
    : 'the right to make a memory cgroup (root)';

export interface SmallMachine {
  readonly system: System;
  readonly memory: MemoryCgroup;
  /** A directory on the disk of the site's data. */
  readonly disk: string;
}

/** Runs `body` with a new site of one host, in its own cgroup. `diskMb` gives it a small disk. */
export async function onSmallMachine(
  { diskMb = 0, words = [] }: { diskMb?: number; words?: readonly string[] },
  body: (machine: SmallMachine) => Promise<void>,
): Promise<void> {
  const mounted = diskMb > 0 ? smallDisk(diskMb) : undefined;
  const disk = mounted?.folder ?? mkdtempSync(join(tmpdir(), 'nbos-test-'));
  const memory = new MemoryCgroup();
  const system = System.on(join(disk, 'data'));
  try {
    mkdirSync(system.data, { mode: 0o700 });
    const flags = ['--port', '0', '--hosts', '1', ...NO_POOL, ...LONG_HOST_TIMEOUT];
    const workspace = words.includes('--workspace') ? [] : ['--workspace', join(disk, 'work')];
    mkdirSync(join(disk, 'work'));
    await system.start(['up', ...flags, ...workspace, ...words], memory.prefix);
    await body({ system, memory, disk });
  } finally {
    await system.stop();
    mounted?.end();
    rmSync(disk, { recursive: true, force: true });
    await system.untilAvailable('the cgroup is empty', async () => {
      rmdirSync(memory.folder);
      return true;
    });
  }
}
