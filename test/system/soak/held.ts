import { existsSync, readdirSync, readFileSync, readlinkSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { socketFolderPath } from '../../../live/site/socket-folder.ts';
import type { System } from '../e2e/system.ts';
import type { Probe } from './probe.ts';

/** All that a system holds at one moment. */
export interface Held {
  /** by a title such as "h1: timers", a name for each thing */
  things: Map<string, string[]>;
  /** by gateway and host, after a collection of garbage */
  heapMb: Map<string, number>;
}

/**
 * Files whose number follows the work that was done, within limits of size and age that have tests
 * of their own: LevelDB's tables, the journal, reports and logs. Also the list of archived kernels,
 * which is written when the first one is archived, and the soak's own files.
 */
const RECORDS =
  /(^|\/)(hosts\/\w+\/log|gateway\/(journal|run[^/]*|job-logs|(stored-kernels|kernel-hosts|jobs|quotas)\.json)|lock|logs|witness-\w+)(\/|$)/;

/**
 * A killed agent leaves its upload here. Nobody can tell that from another host's upload, so the
 * store removes it only after an hour, which its own test checks.
 */
const UPLOADS = /^store\/\.parts\//;

/** A probe collects all garbage, which takes long on a busy machine. */
const PROBE_MS = 600_000;

/** An agent starts up to so many threads for hashing when they are needed, and keeps them. */
const MAX_THREADS = 4;
/** What the event loop of each thread has open. */
const FILES_OF_THREAD = ['pipe:', 'pipe:', 'anon_inode:[eventfd]', 'anon_inode:[eventpoll]'];

/** Has all Node processes that start from now on load the probe. */
export function probeInto(folder: string): void {
  process.env['SOAK_PROBES'] = folder;
  process.env['NODE_OPTIONS'] = `--no-warnings --import ${new URL('probe.js', import.meta.url)}`;
}

/** Linux only. */
export async function held(system: System): Promise<Held> {
  const { gateway, hosts, kernels } = await system.status();
  const runtime = socketFolderPath(system.data);
  const things = new Map([
    ['kernels', kernels.map(({ id }) => id)],
    ['processes of kernels', processesThatName(runtime)],
    ['files of the data directory', filesBelow(system.data)],
    ['files and sockets of processes', filesBelow(runtime)],
  ]);
  const heapMb = new Map<string, number>();
  for (const { id, pid } of [{ id: 'gateway', pid: gateway.pid }, ...hosts]) {
    const open = openFiles(pid);
    const probe = await probed(system, pid);
    for (let thread = 0; thread < Math.min(probe.threads, MAX_THREADS); thread++)
      for (const kind of FILES_OF_THREAD) {
        const at = open.findIndex((name) => name.startsWith(kind));
        if (at !== -1) open.splice(at, 1);
      }
    things.set(`${id}: sockets`, open.filter(isSocket));
    things.set(
      `${id}: open files`,
      open.filter((name) => !isSocket(name)),
    );
    things.set(`${id}: timers`, probe.timers);
    heapMb.set(id, probe.heapMb);
  }
  return { things, heapMb };
}

/** A line for each title that has more things than before, with the kinds that have grown. */
export function growth(before: Held, after: Held): string[] {
  const kindOf = (name: string): string => name.replace(/\[\d+\]|[0-9a-f-]{8,}/g, '*');
  return [...after.things].flatMap(([title, now]) => {
    const then = before.things.get(title) ?? [];
    if (now.length <= then.length) return [];
    const more = new Map<string, number>();
    for (const kind of now.map(kindOf)) more.set(kind, (more.get(kind) ?? 0) + 1);
    for (const kind of then.map(kindOf)) more.set(kind, (more.get(kind) ?? 0) - 1);
    const kinds = [...more].flatMap(([kind, count]) => (count > 0 ? `${count} × ${kind}` : []));
    return `${title}: more than at the start: ${kinds.join(', ')}`;
  });
}

async function probed(system: System, pid: number): Promise<Probe> {
  const file = join(process.env['SOAK_PROBES']!, String(pid));
  rmSync(file, { force: true });
  process.kill(pid, 'SIGUSR2');
  await system.until(`the probe of process ${pid}`, async () => existsSync(file), PROBE_MS);
  return JSON.parse(readFileSync(file, 'utf8')) as Probe;
}

function isSocket(name: string): boolean {
  return name.startsWith('socket:');
}

function filesBelow(folder: string): string[] {
  const all = readdirSync(folder, { recursive: true, encoding: 'utf8' });
  return all.filter((path) => !RECORDS.test(path) && !UPLOADS.test(path));
}

/** Without stdin, stdout and stderr, which are sockets or files as the parent has chosen. */
function openFiles(pid: number): string[] {
  return readdirSync(`/proc/${pid}/fd`)
    .filter((fd) => Number(fd) > 2)
    .flatMap((fd) => unlessGone(() => readlinkSync(`/proc/${pid}/fd/${fd}`)))
    .filter((path) => !path.endsWith('.ldb'));
}

/** Found by their command lines, so that processes count whose agent was killed. */
function processesThatName(folder: string): string[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => unlessGone(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8')))
    .flatMap((line) => line.split('\0').find((word) => word.includes(folder)) ?? []);
}

function unlessGone(read: () => string): string[] {
  try {
    return [read()];
  } catch {
    return [];
  }
}
