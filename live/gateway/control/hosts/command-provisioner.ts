import { type ChildProcess, spawn } from 'node:child_process';
import { accessSync, constants } from 'node:fs';
import { userInfo } from 'node:os';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { Logger } from 'pino';
import { NbosError } from '../../../../core/errors.ts';
import { finishesWithin } from '../../../../util/async/with-timeout.ts';
import type { CloudProvider } from './rentals.ts';

export interface CommandProvisionerOptions {
  /** absolute path of the operator's program, run as PATH up HOST or PATH down HOST */
  path: string;
  /** The value of NBOS_INVITATION for this secret; undefined if the site takes no invited hosts. */
  invitationOf: (secret: string) => string | undefined;
  log: Logger;
  /** the gateway's environment, of which the program inherits a part */
  outer: NodeJS.ProcessEnv;
  /** timeout of one run of the provisioning program */
  runMs: number;
}

/** grace period between SIGTERM and SIGKILL */
const END_MS = 2_000;
/**
 * Timeout of the provisioning program's `down`. A site may let `up` wait in a batch queue for days,
 * but a `down` that hangs must be repeated.
 */
const MAX_DOWN_MS = 600_000;
const MAX_LINES = 200;
const LINE_LENGTH = 500;
/** Variables that the command inherits, besides NBOS_PROVISION_*. None is a NotebookOS secret. */
const INHERITED = [
  'PATH',
  'HOME',
  'USER',
  'LOGNAME',
  'LANG',
  'LC_ALL',
  'TZ',
  'TMPDIR',
  'XDG_RUNTIME_DIR',
  'SSH_AUTH_SOCK',
  'DOCKER_HOST',
];
const OWN_PREFIX = 'NBOS_PROVISION_';

/**
 * Provisions hosts with the operator's program, which starts or stops a machine and its agent. It
 * runs without a shell. A run that fails, times out or is aborted is killed with its process group.
 */
export class CommandProvisioner implements CloudProvider {
  readonly #options: CommandProvisionerOptions;

  /** @throws NbosError file-not-found */
  constructor(options: CommandProvisionerOptions) {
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

  up(
    host: string,
    { type, secret }: Parameters<CloudProvider['up']>[1],
    signal: AbortSignal,
  ): Promise<void> {
    const own = { NBOS_HOST_TYPE: type, NBOS_INVITATION: this.#options.invitationOf(secret) };
    return this.#run('up', host, signal, own);
  }

  down(host: string, signal: AbortSignal): Promise<void> {
    return this.#run('down', host, signal);
  }

  async #run(
    word: 'up' | 'down',
    host: string,
    signal: AbortSignal,
    own: NodeJS.ProcessEnv = {},
  ): Promise<void> {
    const { path, outer, runMs, log } = this.#options;
    const what = `${path} ${word} ${host}`;
    // Give the program its own process group, so that it can be killed with its children.
    const child = spawn(path, [word, host], {
      env: { ...allowed(outer), ...ownAccount(outer), ...own },
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true,
    });
    const invitation = own['NBOS_INVITATION'];
    // Keep the invitation out of the log: a script that traces its commands prints it.
    const hidden = (line: string): string => (invitation ? line.replaceAll(invitation, '…') : line);
    for (const stream of [child.stdout, child.stderr])
      report(stream, (line) => log.info({ host, word }, hidden(line).slice(0, LINE_LENGTH)));
    const timeout = AbortSignal.timeout(word === 'up' ? runMs : Math.min(runMs, MAX_DOWN_MS));
    const how = await endOf(child, AbortSignal.any([signal, timeout]));
    if (how === 'exit 0') return;
    const late = how === 'late' ? `timed out and was killed` : `ended: ${how}`;
    throw new NbosError('provision-failed', `${what} ${late}`, 'Its output is in the log.');
  }
}

function allowed(outer: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const isAllowed = (name: string) => INHERITED.includes(name) || name.startsWith(OWN_PREFIX);
  return Object.fromEntries(Object.entries(outer).filter(([name]) => isAllowed(name)));
}

/** A gateway that has left root still has root's variables, and may not read that home. */
function ownAccount({ HOME }: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  if (HOME !== '/root' || process.geteuid?.() === 0) return {};
  try {
    const { homedir, username } = userInfo();
    return { HOME: homedir, USER: username, LOGNAME: username };
  } catch {
    // A container may run under a uid that has no account.
    return {};
  }
}

/**
 * Passes the first MAX_LINES lines of the program's output to `notify`. Keeps reading after that,
 * so that the program's background children can still write.
 */
function report(stream: Readable & { unref?: () => void }, notify: (line: string) => void): void {
  let lines = 0;
  createInterface({ input: stream }).on('line', (line) => {
    if (++lines <= MAX_LINES) notify(line);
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
  await finishesWithin(ended, END_MS);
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
