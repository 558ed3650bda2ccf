import type { ChildProcess } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import type { NotebookClient } from '../e2e/notebook-client.ts';
import { System } from '../e2e/system.ts';

const HOSTS = ['h1', 'h2', 'h3', 'h4'];

export interface Place {
  data: string;
  /** for clients */
  url: string;
  /** for hosts */
  link: string;
}

/** A system with two gateways, on one machine. */
export class Pair {
  readonly folder = mkdtempSync(join(tmpdir(), 'nbos-pair-'));
  readonly system = System.on(join(this.folder, 'first'));
  readonly gateways: Place[] = [];

  async start(): Promise<void> {
    for (const name of ['first', 'second']) {
      const [port, link] = [await findFreePort(), await findFreePort()];
      const url = `http://127.0.0.1:${port}`;
      this.gateways.push({ url, link: `127.0.0.1:${link}`, data: join(this.folder, name) });
    }
    // A gateway that root starts becomes another user.
    mkdirSync(join(this.folder, 'work'));
    chmodSync(join(this.folder, 'work'), 0o777);
    const out = ['--out', join(this.folder, 'keys')];
    const keys = ['keys', '--data', this.gateways[0]!.data, '--hosts', HOSTS.join(), ...out];
    const made = await this.system.nbos(keys);
    if (made.status !== 0) throw new Error(made.stderr);
    this.gateway(0);
    for (const id of HOSTS) this.host(id);
    await this.untilServes(0);
    this.gateway(1);
  }

  gateway(at: number): ChildProcess {
    const { url, link, data } = this.gateways[at]!;
    const other = this.gateways[1 - at]!.url;
    const pair = ['--voters', 'h1,h2,h3', '--other-gateway', other, '--trust-users'];
    const keys = ['--keys', join(this.folder, 'keys', 'gateway.keys')];
    const place = ['--listen', link, '--port', new URL(url).port, '--gpus-per-host', '2'];
    const all = ['gateway', '--data', data, ...keys, ...place, ...pair];
    return this.system.spawn([...all, '--workspace', join(this.folder, 'work')]);
  }

  host(id: string): ChildProcess {
    const links = this.gateways.map(({ link }) => `tcp://${link}`).join();
    const keys = ['--keys', join(this.folder, 'keys', `${id}.keys`), '--gpus-per-host', '2'];
    const place = ['--data', join(this.folder, id), '--workspace', join(this.folder, 'work')];
    return this.system.spawn(['agent', '--join', links, ...keys, ...place, '--trust-network']);
  }

  untilWaits(one: Place, other: Place): Promise<true> {
    return this.system.untilAvailable(`${one.data} stands by`, async () => {
      const answer = await fetch(`${one.url}/healthz`);
      return answer.status === 503 && (await answer.text()).includes(`serves at ${other.url}`);
    });
  }

  async untilServes(at: number): Promise<void> {
    this.system.url = this.gateways[at]!.url;
    await this.system.untilAvailable(`gateway ${at} serves`, async () => {
      const { hosts } = await this.system.status();
      return hosts.filter(({ up }) => up).length === HOSTS.length;
    });
  }

  /**
   * Kills or stops the gateway that serves, and returns a client of the kernel at the other one as
   * soon as there can be one.
   */
  async failOver(
    kernel: string,
    session: string,
    at: number,
    signal: 'SIGKILL' | 'SIGSTOP' = 'SIGKILL',
  ): Promise<NotebookClient> {
    const { gateway } = await this.system.status();
    process.kill(gateway.pid, signal);
    this.system.url = this.gateways[at]!.url;
    const connected = (): Promise<NotebookClient> => this.system.client(kernel, { session });
    return this.system.untilAvailable('a client is connected to the other gateway', connected);
  }

  /** Ends and removes everything; what was left behind. */
  async stop(): Promise<number[]> {
    const left = await this.system.stop();
    if (process.env['NBOS_KEEP'] === undefined)
      rmSync(this.folder, { recursive: true, force: true });
    return left;
  }
}
