import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../../../live/wire/free-port.ts';
import { System } from '../e2e/system.ts';

export const HOSTS = ['h1', 'h2', 'h3', 'h4'];

/** A gateway and four hosts, as services of machines of their own that are replaced one by one. */
export class Services {
  readonly folder = mkdtempSync(join(tmpdir(), 'nbos-upgrade-'));
  readonly system = System.on(join(this.folder, 'gateway'));
  readonly #settings: readonly string[];
  readonly #agents = new Map<string, ChildProcess>();
  #link = '';
  #port = '';
  #gateway: ChildProcess | undefined;

  /** `settings` are options of the gateway, as NAME=VALUE. */
  constructor(settings: readonly string[] = []) {
    this.#settings = settings;
  }

  async start(): Promise<void> {
    this.#link = `127.0.0.1:${await freePort()}`;
    this.#port = String(await freePort());
    mkdirSync(join(this.folder, 'work'));
    // A gateway that root starts becomes another user.
    chmodSync(join(this.folder, 'work'), 0o777);
    const { system } = this;
    const made = await system.nbos(['keys', '--data', system.data, '--out', this.folder]);
    if (made.status !== 0) throw new Error(made.stderr);
    await this.gateway();
    for (const id of HOSTS) await this.agent(id);
  }

  /** Starts the gateway, or ends it and starts it again. */
  async gateway(): Promise<void> {
    await ended(this.#gateway);
    const words = ['gateway', '--listen', this.#link, '--hosts', '4', '--port', this.#port];
    const sets = this.#settings.flatMap((setting) => ['--set', setting]);
    const place = ['--workspace', join(this.folder, 'work')];
    this.#gateway = await this.system.start([...words, ...sets, ...place]);
  }

  /** The same of a host, which may hand its kernels over before it ends. */
  async agent(id: string): Promise<void> {
    await ended(this.#agents.get(id));
    const keys = join(this.folder, 'agents.keys');
    const process = this.system.spawn([
      ...['agent', '--host', id, '--join', `tcp://${this.#link}`, '--keys', keys],
      ...['--data', join(this.folder, id), '--workspace', join(this.folder, 'work')],
      ...['--trust-network', '--set', 'handOverMs=120000'],
    ]);
    this.#agents.set(id, process);
    await this.isUp(id);
  }

  /** Resolves when the host is in use, by its present process. */
  async isUp(id: string): Promise<void> {
    await this.system.untilAvailable(`${id} is up`, async () => {
      const { hosts } = await this.system.status();
      const { state, pid } = hosts.find((host) => host.id === id)!;
      return state === 'up' && pid === this.#agents.get(id)?.pid;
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
