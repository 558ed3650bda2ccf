import { type ChildProcess, spawn } from 'node:child_process';
import { accessSync, constants } from 'node:fs';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { Logger } from 'pino';
import { NbosError } from '../../../core/errors.ts';
import { isOverWithin } from '../../async/within.ts';
import type { KnownHosts, Provisioner } from './provisioner.ts';

export interface HostCommandOptions {
  /** absolute path of the operator's program, run as PATH up HOST or PATH down HOST */
  path: string;
  hosts: KnownHosts;
  log: Logger;
  /** the gateway's environment, of which the program inherits a part */
  outer: NodeJS.ProcessEnv;
  /** timeout of one run of the provisioning program */
  runMs: number;
}

/** grace period between SIGTERM and SIGKILL */
const END_MS = 2_000;
const MOST_LINES = 200;
const LINE_LENGTH = 500;
/** Variables that the command inherits, besides NBOS_PROVISION_*. None is a NotebookOS secret. */
const INHERITED = [
  ...['PATH', 'HOME', 'USER', 'LOGNAME', 'LANG', 'LC_ALL', 'TZ', 'TMPDIR', 'XDG_RUNTIME_DIR'],
  ...['SSH_AUTH_SOCK', 'DOCKER_HOST'],
];
const OWN_PREFIX = 'NBOS_PROVISION_';

/**
 * Provisions hosts with the operator's program, which starts or stops a machine and its agent. It
 * runs without a shell. A run that fails, times out or is aborted is killed with its process group.
 */
export class HostCommand implements Provisioner {
  readonly #options: HostCommandOptions;
  /** hosts that are being brought up */
  readonly #coming = new Set<string>();

  /** @throws NbosError file-not-found */
  constructor(options: HostCommandOptions) {
    this.#options = options;
    try {
      accessSync(options.path, constants.X_OK);
    } catch {
      throw new NbosError(
        'file-not-found',
        `--provision-command: ${options.path} is not an executable file`,
        'Name an executable file; it is run as PATH up HOST and PATH down HOST.',
      );
    }
  }

  async enable(signal: AbortSignal): Promise<{ host: string }> {
    const { hosts } = this.#options;
    const host = hosts.silent().find((id) => !this.#coming.has(id));
    if (host === undefined)
      throw new NbosError(
        'provision-failed',
        `no host is left to be brought up: ${hosts.described()}`,
        'Allow more with --hosts, or enable one with nbos hosts enable HOST.',
      );
    this.#coming.add(host);
    try {
      await this.#run('up', host, signal);
      await this.#heard(host, signal);
      return { host };
    } finally {
      this.#coming.delete(host);
    }
  }

  /** Waits until the started host's agent connects. Stops the machine again if it does not. */
  async #heard(host: string, signal: AbortSignal): Promise<void> {
    const { hosts, log, path } = this.#options;
    if (await hosts.until(() => hosts.isHeard(host), signal)) return;
    if (signal.reason !== 'closing')
      await this.#run('down', host, AbortSignal.timeout(this.#options.runMs)).catch((error) =>
        log.warn({ err: error, host }, 'a host that stayed silent was not given back'),
      );
    throw new NbosError(
      'provision-failed',
      `${path} up ${host} succeeded, but no agent of ${host} has joined in time`,
      'It must start: nbos agent --host HOST, with keys of this system.',
    );
  }

  async disable(host: string, signal: AbortSignal): Promise<void> {
    await this.#run('down', host, signal);
  }

  async #run(word: 'up' | 'down', host: string, signal: AbortSignal): Promise<void> {
    const { path, outer, runMs, log } = this.#options;
    const what = `${path} ${word} ${host}`;
    // Give the program its own process group, so that it can be killed with its children.
    const child = spawn(path, [word, host], {
      env: allowed(outer),
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true,
    });
    for (const stream of [child.stdout, child.stderr])
      report(stream, (line) => log.info({ host, word }, line));
    // Not AbortSignal.timeout: inside AbortSignal.any, it can be garbage collected before it fires.
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(), runMs);
    const how = await endOf(child, AbortSignal.any([signal, timeout.signal]));
    clearTimeout(timer);
    if (how === 'exit 0') return;
    const late = how === 'late' ? `timed out and was killed` : `ended: ${how}`;
    throw new NbosError('provision-failed', `${what} ${late}`, 'Its output is in the log.');
  }
}

function allowed(outer: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const isAllowed = (name: string) => INHERITED.includes(name) || name.startsWith(OWN_PREFIX);
  return Object.fromEntries(Object.entries(outer).filter(([name]) => isAllowed(name)));
}

/**
 * Passes the first MOST_LINES lines of the program's output to `tell`. Keeps reading after that, so
 * that the program's background children can still write.
 */
function report(stream: Readable & { unref?: () => void }, tell: (line: string) => void): void {
  let lines = 0;
  createInterface({ input: stream }).on('line', (line) => {
    if (++lines <= MOST_LINES) tell(line.slice(0, LINE_LENGTH));
  });
  stream.on('error', () => undefined);
  stream.unref?.();
}

/** Returns 'exit N', a signal name, a spawn error, or 'late' if the child had to be killed. */
async function endOf(child: ChildProcess, stop: AbortSignal): Promise<string> {
  const ended = new Promise<string>((resolve) => {
    child.once('error', (error) => resolve(error.message));
    child.once('exit', (code, signal) => resolve(signal ?? `exit ${code}`));
  });
  const stopped = new Promise<'late'>((resolve) => {
    if (stop.aborted) resolve('late');
    else stop.addEventListener('abort', () => resolve('late'), { once: true });
  });
  const how = await Promise.race([ended, stopped]);
  if (how === 'exit 0') return how;
  signalGroup(child, 'SIGTERM');
  await isOverWithin(ended, END_MS);
  signalGroup(child, 'SIGKILL');
  return how;
}

function signalGroup({ pid }: ChildProcess, signal: NodeJS.Signals): void {
  if (pid === undefined) return;
  try {
    process.kill(-pid, signal);
  } catch {
    // The whole group has already exited.
  }
}
