import { randomBytes } from 'node:crypto';
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { descendantsOf, readPidsFile } from './descendants.ts';
import {
  type KernelSpawnCommand,
  KILL_WAIT_MS,
  type ProcessTree,
  signalProcess,
  spawnRootProcess,
  startAgentExitWatcher,
  tryOrDefault,
} from './process-tree.ts';

/** Mount points of cgroup v2: on a pure v2 system, and on a hybrid system that also has v1. */
const MOUNTS = ['/sys/fs/cgroup', '/sys/fs/cgroup/unified'];
const OF_A_KERNEL = /^\/sys\/fs\/cgroup\/(.+\/)?nbos-[0-9a-f]{12}\/(nbos-user-[\w-]+\/)?\d+$/;
const POLL_MS = 5;
const MAX_ROUNDS = 5;
/**
 * Shell script that kills all kernels when its stdin closes, which any exit of the agent causes.
 */
const WATCHER = `read _; echo 1 >"$1/cgroup.kill"
for _ in $(seq 100); do find "$1" -depth -type d -delete; [ -d "$1" ] || break; sleep 0.1; done`;

/** Parent directory of the kernels' cgroups. '' if cgroups are unusable; undefined until tried. */
let parent: string | undefined;
let made = 0;

/** The cgroup (version 2) above all kernels, inside the agent's own. '' if there can be none. */
export function kernelsParentCgroup(): string {
  parent ??= tryOrDefault(makeParent, '');
  return parent;
}

/** Starts a kernel in a cgroup of its own. Undefined if this host does not allow that. */
export async function startInCgroup(command: KernelSpawnCommand): Promise<ProcessTree | undefined> {
  const cgroup = join(kernelsParentCgroup(), command.group ?? '', String(++made));
  if (parent === '' || !tryOrDefault(() => mkdirSync(cgroup, { recursive: true }), ''))
    return undefined;
  const { pid, exited } = await spawnRootProcess(command).catch((error: unknown) => {
    remove(cgroup);
    throw error;
  });
  try {
    await moveIntoCgroup(cgroup, pid);
  } catch {
    parent = '';
    signalProcess(-pid, 'SIGKILL');
    await Promise.all([exited, clear(cgroup)]);
    return undefined;
  }
  return {
    pid,
    anchor: { cgroup },
    exited,
    members: () => cgroupPids(cgroup),
    pause: () => set(cgroup, 'freeze', 1),
    resume: () => set(cgroup, 'freeze', 0),
    clear: () => clear(cgroup),
  };
}

/** Kills the processes in a cgroup that an earlier agent recorded, and removes it. */
export async function killOrphanedCgroup(cgroup: string): Promise<void> {
  if (!OF_A_KERNEL.test(cgroup)) return;
  await clear(cgroup);
  tryOrDefault(() => rmdirSync(dirname(cgroup)), undefined);
}

function makeParent(): string {
  const path = /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1];
  // Do not use cgroups if pid 1 is Node: it would adopt the kernels' orphans and never reap them.
  if (path === undefined || readFileSync('/proc/1/comm', 'utf8') === 'node\n') return '';
  const own = MOUNTS.map((mount) => join(mount, path)).find((each) =>
    readPidsFile(join(each, 'cgroup.procs')).includes(process.pid),
  );
  if (own === undefined || process.pid === 1) return '';
  accessSync(join(own, 'cgroup.procs'), constants.W_OK);
  const folder = join(own, `nbos-${randomBytes(6).toString('hex')}`);
  mkdirSync(folder);
  // Require cgroup.kill, which Linux has had since 5.14.
  if (existsSync(join(folder, 'cgroup.kill')) && startAgentExitWatcher(WATCHER, folder).pid)
    return folder;
  rmdirSync(folder);
  return '';
}

/**
 * Moves a kernel's process into a cgroup. The process keeps starting during the milliseconds that
 * this takes, so children that a wrapper script forks meanwhile are moved too.
 */
export async function moveIntoCgroup(cgroup: string, leader: number): Promise<void> {
  const file = join(cgroup, 'cgroup.procs');
  let outside = [leader];
  for (let round = 0; round < MAX_ROUNDS && outside.length > 0; round++) {
    for (const pid of outside)
      await writeFile(file, String(pid)).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'ESRCH') throw error;
      });
    const inside = readPidsFile(file);
    outside = descendantsOf(leader).filter((pid) => !inside.includes(pid));
  }
}

async function clear(cgroup: string): Promise<void> {
  set(cgroup, 'kill', 1);
  const until = performance.now() + KILL_WAIT_MS;
  while (!remove(cgroup) && performance.now() < until) await sleep(POLL_MS);
}

/** Removes a cgroup and its nested cgroups. Returns false if it still has processes. */
function remove(cgroup: string): boolean {
  for (const each of withNested(cgroup)) tryOrDefault(() => rmdirSync(each), undefined);
  return !existsSync(cgroup);
}

export function cgroupPids(cgroup: string): number[] {
  return withNested(cgroup).flatMap((each) => readPidsFile(join(each, 'cgroup.procs')));
}

/** A cgroup and those that its processes have made inside it, innermost first. */
function withNested(cgroup: string): string[] {
  const entries = tryOrDefault(() => readdirSync(cgroup, { withFileTypes: true }), []);
  const nested = entries.filter((entry) => entry.isDirectory());
  return [...nested.flatMap(({ name }) => withNested(join(cgroup, name))), cgroup];
}

/** Writes to a cgroup's `cgroup.freeze` or `cgroup.kill`. Does nothing if the cgroup is gone. */
function set(cgroup: string, name: 'freeze' | 'kill', value: 0 | 1): void {
  tryOrDefault(() => writeFileSync(join(cgroup, `cgroup.${name}`), String(value)), undefined);
}
