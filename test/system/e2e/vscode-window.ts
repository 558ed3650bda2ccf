import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';
import { Dealer, Subscriber } from 'zeromq';
import { buildMessage, newHeader } from '../../../live/protocol/jupyter/headers.ts';
import { parseObject, readField } from '../../../live/protocol/jupyter/json-fields.ts';
import { parseZmqFrames, zmqFrames } from '../../../live/protocol/jupyter/zmq-message.ts';
import type { System } from './system.ts';

const KEY = 'key';
const PORTS = { shell_port: 1, control_port: 2, iopub_port: 3, stdin_port: 4, hb_port: 5 };
/** The extension's probe for ipywidgets has this form. */
const PROBE = 'import sys as _VSCODE_sys\nprint(_VSCODE_sys.version_info[0]); del _VSCODE_sys';
/** Its setup code also makes a module with functions, which must not keep a kernel from saving. */
const INJECT = `def inject():
    import sys
    sys.modules['vscode'] = type(sys)('vscode')
    sys.modules['vscode'].chat = type(sys)('chat')
    sys.modules['vscode'].chat.send = lambda: sys
inject()
del inject`;

interface Answer {
  text: string;
  replies: number;
  isIdle: boolean;
}

/**
 * One notebook in one window. Starts and ends a kernelspec's program, and awaits its answers, as
 * version 2026.6.1 of VS Code's Jupyter extension does in `kernel.ts`, `kernelProcess.node.ts` and
 * `rawKernelConnection.node.ts`.
 */
export class VsCodeWindow {
  relay!: ChildProcess;
  /** what the probe has printed */
  probed = '';
  readonly states: string[] = [];
  readonly #session = randomUUID();
  readonly #system: System;
  readonly #path: string;
  readonly #answers = new Map<string, Answer>();
  #sockets!: { shell: Dealer; control: Dealer; iopub: Subscriber };

  constructor(system: System, path: string) {
    this.#system = system;
    this.#path = path;
  }

  async start(): Promise<this> {
    this.#launch();
    await this.#system.until('the kernel answers', async () => {
      if (this.relay.exitCode !== null) throw new Error('the relay has ended');
      if (this.states.length > 0) return true;
      const answer = await this.#send('shell', 'kernel_info_request');
      await this.#system.until('kernel_info_reply', async () => answer.replies > 0);
      return false;
    });
    this.probed = await this.#silently(PROBE);
    await this.#silently(
      `${INJECT}\n__vsc_ipynb_file__ = "${this.#path}"\n%config Completer.use_jedi = False`,
    );
    await this.done(await this.#send('shell', 'kernel_info_request'));
    await this.#system.until('the kernel is idle', async () => this.states.at(-1) === 'idle');
    return this;
  }

  /** The extension keeps its session id, and does not wait for the old process. */
  async restart(): Promise<void> {
    await Promise.all([this.close(), this.start()]);
  }

  async close(): Promise<void> {
    for (const socket of Object.values(this.#sockets)) socket.close();
    if (this.relay.kill('SIGTERM')) await once(this.relay, 'exit');
  }

  async interrupt(): Promise<void> {
    await this.done(await this.#send('control', 'interrupt_request'));
  }

  submit(code: string): Promise<Answer> {
    const cellId = `vscode-notebook-cell://ssh-remote%2Bgpu${encodeURI(this.#path)}#W0sZmlsZQ%3D%3D`;
    return this.#execute(code, true, { cellId });
  }

  async run(code: string): Promise<string> {
    return this.done(await this.submit(code));
  }

  async done(answer: Answer): Promise<string> {
    await this.#system.until('an answer', async () => answer.replies > 0 && answer.isIdle);
    return answer.text;
  }

  async #silently(code: string): Promise<string> {
    return this.done(await this.#execute(code, false, {}));
  }

  #execute(code: string, isStored: boolean, metadata: object): Promise<Answer> {
    const flags = { silent: false, stop_on_error: false, allow_stdin: true };
    return this.#send(
      'shell',
      'execute_request',
      { code, ...flags, store_history: isStored },
      metadata,
    );
  }

  async #send(channel: 'shell' | 'control', type: string, content = {}, metadata = {}) {
    const header = newHeader(type, this.#session);
    const answer: Answer = { text: '', replies: 0, isIdle: false };
    this.#answers.set(header.msg_id, answer);
    await this.#sockets[channel].send(
      zmqFrames(buildMessage({ header, content, metadata }), KEY) as Buffer[],
    );
    return answer;
  }

  #launch(): void {
    const { data, program, url, token } = this.#system;
    const ip = join(data, `kernel-v3${randomBytes(4).toString('hex')}`);
    writeFileSync(`${ip}.json`, JSON.stringify({ transport: 'ipc', ip, key: KEY, ...PORTS }));
    this.relay = spawn(process.execPath, [program, 'kernelspec', 'run', `${ip}.json`, '--'], {
      cwd: isAbsolute(this.#path) ? dirname(this.#path) : data,
      env: { ...process.env, NBOS_URL: url, NBOS_TOKEN: token, XDG_STATE_HOME: data },
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    const options = { linger: 0 };
    this.states.length = 0;
    this.#sockets = {
      shell: new Dealer(options),
      control: new Dealer(options),
      iopub: new Subscriber(options),
    };
    this.#sockets.iopub.subscribe();
    for (const name of ['shell', 'control', 'iopub'] as const) {
      this.#sockets[name].connect(`ipc://${ip}-${PORTS[`${name}_port`]}`);
      void this.#read(this.#sockets[name]);
    }
  }

  async #read(socket: Dealer | Subscriber): Promise<void> {
    for await (const frames of socket) {
      const { parent, content } = parseZmqFrames(frames, KEY)!.message;
      const { text, evalue, data, execution_state: state } = parseObject(content)!;
      if (typeof state === 'string') this.states.push(state);
      const answer = this.#answers.get(readField(parent, 'msg_id') ?? '');
      if (answer === undefined) continue;
      if (socket instanceof Dealer) answer.replies++;
      else answer.text += text ?? evalue ?? Object(data)['text/plain'] ?? '';
      answer.isIdle ||= state === 'idle';
    }
  }
}
