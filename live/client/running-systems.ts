import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { NbosError } from '../../core/errors.ts';
import { PreopenedFile } from '../../util/files/preopened-file.ts';
import { readStoredLogin } from './login.ts';

/** The record that a running gateway writes, so that its user's commands can find it. */
export interface RunningGatewayRecord {
  v: 1;
  /** the gateway's URL, such as http://127.0.0.1:PORT */
  url: string;
  /** the administrator's token */
  token: string;
  /** process id of the gateway */
  pid: number;
  /** absolute path of the gateway's data directory */
  data: string;
  /** when the gateway started, in ms since the epoch */
  startedAt: number;
  /** path of the gateway's TLS certificate, which this user's commands trust */
  certificate?: string | undefined;
}

/**
 * The directory in which each of this user's running gateways registers itself with a private file:
 * ${XDG_STATE_HOME:-~/.local/state}/nbos/running.
 */
export function runningGatewaysFolder(env: NodeJS.ProcessEnv = process.env): string {
  const state = env['XDG_STATE_HOME'] || join(homedir(), '.local', 'state');
  return join(state, 'nbos', 'running');
}

/**
 * Registers a running system in two steps, because the process may drop its privileges between
 * them. This call opens the file. The returned function writes it, and returns a function that
 * removes it.
 * @throws NbosError file-unwritable
 */
export function registerRunningGateway(
  folder = runningGatewaysFolder(),
  pid = process.pid,
): (system: RunningGatewayRecord) => () => void {
  const path = join(folder, `${pid}.json`);
  try {
    const file = new PreopenedFile(path);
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
    // Deleting fails after dropping root. `listRunningGateways` deletes the file once this process
    // is gone.
  }
}

/** Lists this user's running gateways, newest first. Deletes the files of gateways that exited. */
export function listRunningGateways(folder = runningGatewaysFolder()): RunningGatewayRecord[] {
  let names: string[];
  try {
    names = readdirSync(folder).filter((name) => name.endsWith('.json'));
  } catch {
    return [];
  }
  const systems = names.flatMap((name) => {
    // Skip an unreadable file but keep it: a gateway that is still starting has an empty file.
    if (isAlive(Number.parseInt(name, 10))) return readSystem(join(folder, name)) ?? [];
    rmSync(join(folder, name), { force: true });
    return [];
  });
  return systems.sort((a, b) => b.startedAt - a.startedAt || b.pid - a.pid);
}

function readSystem(file: string): RunningGatewayRecord | undefined {
  try {
    const system = JSON.parse(readFileSync(file, 'utf8')) as Partial<RunningGatewayRecord>;
    const isWhole =
      system.v === 1 && typeof system.url === 'string' && typeof system.pid === 'number';
    return isWhole ? (system as RunningGatewayRecord) : undefined;
  } catch {
    return undefined;
  }
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}

/** The URL and token with which a command reaches a gateway. */
export interface GatewayAddress {
  /** the gateway's URL without a trailing slash, or two gateways' URLs joined by a comma */
  url: string;
  token: string;
}

/**
 * The system that a command talks to: `NBOS_URL` with `NBOS_TOKEN`, or else this user's newest
 * running one, or else that of `nbos login`. Two gateways are separated by a comma.
 * @throws NbosError system-not-found, usage for an invalid URL
 */
export function findGatewayAddress(
  env: NodeJS.ProcessEnv = process.env,
  folder = runningGatewaysFolder(env),
): GatewayAddress {
  const urls = (env['NBOS_URL'] || undefined)?.split(',').map((each) => normalizeGatewayUrl(each));
  if (urls !== undefined)
    return { url: urls.join(), token: env['NBOS_TOKEN'] ?? tokenFor(urls, folder, env) };
  const [newest = readStoredLogin(env), ...others] = listRunningGateways(folder);
  if (newest === undefined)
    throw new NbosError(
      'system-not-found',
      'no system of yours runs here',
      'For a shared server, run nbos login (on another machine: nbos login URL), or set NBOS_URL and NBOS_TOKEN. nbos up starts a system of your own.',
    );
  if (others.length > 0) {
    const urls = others.map(({ url }) => url).join(', ');
    console.error(`Several systems of yours run here. ${newest.url} was started last and is used;`);
    console.error(`set NBOS_URL for another: ${urls}`);
  }
  return { url: newest.url, token: env['NBOS_TOKEN'] || newest.token };
}

/**
 * Finds the running gateway whose data directory is `data`, or else uses NBOS_URL. Commands that
 * compare stored data with a gateway's kernel list need this very gateway: another would not know
 * those kernels.
 * @throws NbosError system-not-found
 */
export function findGatewayByDataFolder(
  data: string,
  env: NodeJS.ProcessEnv = process.env,
  folder = runningGatewaysFolder(env),
): GatewayAddress {
  const own = listRunningGateways(folder).find((system) => system.data === data);
  const named = env['NBOS_URL'] ?? '';
  if (own !== undefined && !isNamed(own.url, named)) return { url: own.url, token: own.token };
  if (named !== '') return findGatewayAddress(env, folder);
  throw new NbosError(
    'system-not-found',
    `no gateway of yours runs on ${data}`,
    'Start it, or set NBOS_URL and NBOS_TOKEN.',
  );
}

/**
 * The data directory of the gateway that commands talk to (see `findGatewayAddress`). Undefined if
 * this user does not run that gateway on this machine.
 */
export function runningDataFolder(
  env: NodeJS.ProcessEnv = process.env,
  folder = runningGatewaysFolder(env),
): string | undefined {
  const systems = listRunningGateways(folder);
  const named = env['NBOS_URL'] || undefined;
  return (named === undefined ? systems[0] : systems.find(({ url }) => isNamed(url, named)))?.data;
}

/** Whether one of the URLs in `NBOS_URL` is `url`, or a path below it. */
function isNamed(url: string, named: string): boolean {
  return named.split(',').some((each) => `${each}/`.startsWith(`${url}/`));
}

/** The token of this user's running system or login at one of `urls`; '' if there is none. */
function tokenFor(urls: readonly string[], folder: string, env: NodeJS.ProcessEnv): string {
  const known = [...listRunningGateways(folder), readStoredLogin(env)];
  return known.find((each) => each && urls.includes(each.url))?.token ?? '';
}

/** Checks a gateway's URL and drops the slash at its end. */
export function normalizeGatewayUrl(text: string, name = 'NBOS_URL'): string {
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
