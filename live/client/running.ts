import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { HeldFile } from '../held-file.ts';

/** A system of this user that serves, as its gateway wrote it down. */
export interface RunningSystem {
  v: 1;
  /** http://127.0.0.1:PORT */
  url: string;
  /** of its administrator */
  token: string;
  /** process of the gateway */
  pid: number;
  /** absolute path of its data directory */
  data: string;
  /** ms since the epoch */
  startedAt: number;
}

/** Folder of one 0600 file a running system: ${XDG_STATE_HOME:-~/.local/state}/nbos/running. */
export function runningFolder(env: NodeJS.ProcessEnv = process.env): string {
  const state = env['XDG_STATE_HOME'] || join(homedir(), '.local', 'state');
  return join(state, 'nbos', 'running');
}

/**
 * Writes down that a system serves, for the commands that look for one. It takes two calls, because
 * the process may become another user between them; the second returns a function that undoes it.
 * @throws NbosError file-unwritable
 */
export function holdRunning(
  folder = runningFolder(),
  pid = process.pid,
): (system: RunningSystem) => () => void {
  const path = join(folder, `${pid}.json`);
  try {
    const file = new HeldFile(path);
    return (system) => {
      file.write(JSON.stringify(system));
      return () => withdraw(path);
    };
  } catch (error) {
    throw new NbosError(
      'file-unwritable',
      `${path} cannot be written: ${(error as Error).message}`,
      'Set XDG_STATE_HOME to a folder of yours; commands find the running system there.',
    );
  }
}

function withdraw(path: string): void {
  try {
    rmSync(path, { force: true });
  } catch {
    // It is root's now: whoever looks for systems removes it, once this process is gone.
  }
}

/** Systems whose gateway lives, newest first; files of dead ones are removed. */
export function runningSystems(folder = runningFolder()): RunningSystem[] {
  let names: string[];
  try {
    names = readdirSync(folder).filter((name) => name.endsWith('.json'));
  } catch {
    return [];
  }
  const systems = names.flatMap((name) => {
    // That of a system which starts is empty still.
    if (isAlive(Number.parseInt(name, 10))) return readSystem(join(folder, name)) ?? [];
    rmSync(join(folder, name), { force: true });
    return [];
  });
  return systems.sort((a, b) => b.startedAt - a.startedAt || b.pid - a.pid);
}

function readSystem(file: string): RunningSystem | undefined {
  try {
    const system = JSON.parse(readFileSync(file, 'utf8')) as Partial<RunningSystem>;
    const isWhole =
      system.v === 1 && typeof system.url === 'string' && typeof system.pid === 'number';
    return isWhole ? (system as RunningSystem) : undefined;
  } catch {
    return undefined;
  }
}

/** Whether a process of that number exists. */
function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}

export interface Address {
  /** without a slash at the end */
  url: string;
  token: string;
}

/**
 * Where the system is that a command speaks to: `NBOS_URL` with `NBOS_TOKEN`, else the newest
 * running one of this user. Two gateways are joined by a comma, there and in the answer.
 * @throws NbosError system-not-found, usage for a URL that is none
 */
export function findSystem(
  env: NodeJS.ProcessEnv = process.env,
  folder = runningFolder(env),
): Address {
  const urls = (env['NBOS_URL'] || undefined)?.split(',').map((each) => plainUrl(each));
  const url = urls?.join();
  if (url !== undefined) return { url, token: env['NBOS_TOKEN'] ?? tokenFor(url, folder) };
  const [newest, ...others] = runningSystems(folder);
  if (newest === undefined)
    throw new NbosError(
      'system-not-found',
      'no system of yours runs here',
      'Start one with nbos up, or set NBOS_URL and NBOS_TOKEN.',
    );
  if (others.length > 0) {
    const urls = others.map(({ url }) => url).join(', ');
    console.error(`Several systems of yours run here. ${newest.url} was started last and is used;`);
    console.error(`set NBOS_URL for another: ${urls}`);
  }
  return { url: newest.url, token: env['NBOS_TOKEN'] || newest.token };
}

/**
 * The system that serves this data directory, for commands that compare the two: another system
 * does not know its kernels. What NBOS_URL names is believed where none is known here.
 * @throws NbosError system-not-found
 */
export function systemOn(
  data: string,
  env: NodeJS.ProcessEnv = process.env,
  folder = runningFolder(env),
): Address {
  const own = runningSystems(folder).find((system) => system.data === data);
  const named = env['NBOS_URL'] ?? '';
  if (own !== undefined && !named.includes(own.url)) return { url: own.url, token: own.token };
  if (named !== '') return findSystem(env, folder);
  throw new NbosError(
    'system-not-found',
    `no gateway of yours runs on ${data}`,
    'Start it, or set NBOS_URL and NBOS_TOKEN.',
  );
}

/** Data directory of the system that `findSystem` finds; undefined when it is not on this machine. */
export function runningData(
  env: NodeJS.ProcessEnv = process.env,
  folder = runningFolder(env),
): string | undefined {
  const systems = runningSystems(folder);
  const named = env['NBOS_URL'] || undefined;
  return (named === undefined ? systems[0] : systems.find(({ url }) => named.includes(url)))?.data;
}

/** The token that this user's own system of that URL wrote down; '' where there is none. */
function tokenFor(url: string, folder: string): string {
  const wanted = plainUrl(url);
  return runningSystems(folder).find((system) => system.url === wanted)?.token ?? '';
}

/** Checks a gateway's URL and drops the slash at its end. */
export function plainUrl(text: string, name = 'NBOS_URL'): string {
  let url: URL;
  try {
    url = new URL(text);
  } catch {
    url = new URL('none:');
  }
  if (url.protocol !== 'http:' && url.protocol !== 'https:')
    throw new NbosError(
      'usage',
      `${name}: expected a URL such as http://127.0.0.1:8888, found "${text}"`,
    );
  return text.replace(/\/+$/, '');
}
