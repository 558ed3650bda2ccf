import { once } from 'node:events';
import { WebSocket } from 'ws';
import type { System } from './system.ts';

interface Model {
  name: string;
  job: string;
}

/** A page's connection to one of JupyterLab's terminals. */
export class TerminalClient {
  readonly name: string;
  readonly job: string;
  text = '';
  isDisconnected = false;
  readonly #system: System;
  readonly #socket: WebSocket;

  private constructor(system: System, token: string, model: Model) {
    this.name = model.name;
    this.job = model.job;
    this.#system = system;
    const url = `${system.url.replace('http', 'ws')}/terminals/websocket/${model.name}`;
    this.#socket = new WebSocket(url, { headers: { authorization: `token ${token}` } });
    this.#socket.on('error', () => undefined);
    this.#socket.on('message', (message) => {
      const [kind, data] = JSON.parse(String(message));
      if (kind === 'stdout') this.text += data;
      if (kind === 'disconnect') this.isDisconnected = true;
    });
  }

  static async open(system: System, gpus = 0, token = system.token): Promise<TerminalClient> {
    const response = await fetch(`${system.url}/api/terminals`, {
      method: 'POST',
      headers: { authorization: `token ${token}` },
      body: JSON.stringify({ gpus }),
      signal: AbortSignal.timeout(30_000),
    });
    if (!response.ok) throw new Error(await response.text());
    const terminal = new TerminalClient(system, token, (await response.json()) as Model);
    await once(terminal.#socket, 'open');
    return terminal;
  }

  type(line: string): void {
    this.#socket.send(JSON.stringify(['stdin', `${line}\r`]));
  }

  /** Returns what the terminal shows until the command has ended. */
  async run(line: string): Promise<string> {
    const from = this.text.length;
    this.type(`${line}; echo DONE$((6*7))`);
    await this.#system.until(line, async () => this.text.includes('DONE42', from));
    return this.text.slice(from);
  }

  close(): void {
    this.#socket.close();
  }
}
