import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { System } from '../e2e/system.ts';

export const HOSTS = ['h1', 'h2', 'h3', 'h4'];
/** NBOS_BEFORE names the program of another release. */
export const LAST_RELEASE =
  process.env['NBOS_BEFORE'] ?? join(PROJECT_ROOT, '.cache', 'release', 'dist', 'cli', 'main.js');
export const missingRelease = existsSync(LAST_RELEASE)
  ? ''
  : `${LAST_RELEASE} is missing (.ci/install release)`;
/** Lets an agent finish its cells and move its kernels before it exits. */
export const HAND_OVER = ['--set', 'handOverMs=120000'];

/** A gateway and its hosts, as services of machines of their own that are replaced one by one. */
export class Services {
  readonly folder = mkdtempSync(join(tmpdir(), 'nbos-upgrade-'));
  readonly system = System.on(join(this.folder, 'gateway'));
  readonly hosts: readonly string[];
  readonly #gatewayFlags: readonly string[];
  readonly #agentFlags: readonly string[];
  readonly #agents = new Map<string, ChildProcess>();
  #link = '';
  #port = '';
  #gateway: ChildProcess | undefined;

  constructor(site: { hosts?: string[]; gatewayFlags?: string[]; agentFlags?: string[] }) {
    this.hosts = site.hosts ?? HOSTS;
    this.#gatewayFlags = site.gatewayFlags ?? [];
    this.#agentFlags = site.agentFlags ?? [];
  }

  async start(): Promise<void> {
    this.#link = `127.0.0.1:${await findFreePort()}`;
    this.#port = String(await findFreePort());
    mkdirSync(join(this.folder, 'work'));
    // A gateway that root starts becomes another user.
    chmodSync(join(this.folder, 'work'), 0o777);
    const { system } = this;
    const made = await system.nbos(['keys', '--data', system.data, '--out', this.folder]);
    if (made.status !== 0) throw new Error(made.stderr);
    await this.gateway();
    for (const id of this.hosts) await this.agent(id);
  }

  /** Starts the gateway, or ends it and starts it again. */
  async gateway(): Promise<void> {
    await ended(this.#gateway);
    const words = ['gateway', '--listen', this.#link, '--port', this.#port];
    const flags = ['--hosts', String(this.hosts.length), ...this.#gatewayFlags];
    const place = ['--workspace', join(this.folder, 'work')];
    this.#gateway = await this.system.start([...words, ...flags, ...place]);
  }

  /** The same of a host, which may hand its kernels over before it ends. */
  async agent(id: string, wanted?: RegExp): Promise<void> {
    await ended(this.#agents.get(id));
    const keys = join(this.folder, 'agents.keys');
    const process = this.system.spawn([
      ...['agent', '--host', id, '--join', `tcp://${this.#link}`, '--keys', keys],
      ...['--data', join(this.folder, id), '--workspace', join(this.folder, 'work')],
      ...['--trust-network', ...this.#agentFlags],
    ]);
    this.#agents.set(id, process);
    await this.isUp(id, wanted);
  }

  /** Resolves when the host is in the wanted state, with its present process. */
  async isUp(id: string, wanted = /^up$/): Promise<void> {
    await this.system.untilAvailable(`${id} is up`, async () => {
      const { hosts } = await this.system.status();
      const { state, pid } = hosts.find((host) => host.id === id)!;
      return wanted.test(state) && pid === this.#agents.get(id)?.pid;
    });
  }

  async stop(): Promise<void> {
    await this.system.stop();
    if (process.env['NBOS_KEEP'] === undefined)
      rmSync(this.folder, { recursive: true, force: true });
  }
}

async function ended(process: ChildProcess | undefined): Promise<void> {
  process?.kill('SIGTERM');
  if (process?.exitCode === null) await once(process, 'exit');
}
