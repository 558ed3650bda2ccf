import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type {
  FaultRequest,
  KernelStatus,
  SystemStatus,
} from '../../../live/protocol/api/admin-types.ts';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { PROGRAM } from '../../support/program.ts';
import { NotebookClient, WAIT_MS } from './notebook-client.ts';

/** A start may pull an image first. */
const READY_MS = 240_000;
/** Options for tests that lose no host: on a busy machine an agent may be silent for seconds. */
export const LONG_HOST_TIMEOUT = ['--set', 'patienceLeastMs=30000'];
/**
 * Options for tests that are not about kernel processes. Each host would otherwise keep one process
 * ready, which the test never uses.
 */
export const NO_POOL = ['--set', 'prewarmPool=none'];
/** Time for stopped processes to exit. An orphaned kernel exits later, and so is noticed. */
const BURIED_MS = 8_000;
/** Time for `nbos up` to stop. If it is killed, its agents do not remove their containers. */
const END_MS = 120_000;

/**
 * A whole system, started as a user starts it: `nbos up`, in processes of its own, found by its
 * `ready` line. `stop` ends all of it and says what was left behind.
 */
export class System {
  readonly token = randomBytes(16).toString('hex');
  readonly data: string;
  url = '';
  output = '';
  /** what `start` and `spawn` run: another version in tests of upgrades */
  program = PROGRAM;
  #upWords: readonly string[] = [];
  private readonly children: ChildProcess[] = [];
  private readonly clients: NotebookClient[] = [];

  private constructor(data: string) {
    this.data = data;
  }

  static async up(
    args: readonly string[] = [],
    data?: string,
    prefix: readonly string[] = [],
  ): Promise<System> {
    const system = new System(data ?? mkdtempSync(join(tmpdir(), 'nbos-test-')));
    // A gateway that is started again must get the same port.
    const port = args.includes('--restart-gateway') ? await findFreePort() : 0;
    system.#upWords = ['up', '--port', String(port), '--enable-faults', ...args];
    await system.start(system.#upWords, prefix);
    return system;
  }

  /** One of which nothing runs yet. */
  static on(data: string): System {
    return new System(data);
  }

  /**
   * Starts a command of nbos on this data and waits until it serves. `prefix` are words before it,
   * such as those that bring it into another network.
   */
  async start(words: readonly string[], prefix: readonly string[] = []): Promise<ChildProcess> {
    const child = this.spawn([...words, '--data', this.data], prefix);
    await new Promise<void>((resolve, reject) => {
      const late = setTimeout(() => {
        child.kill('SIGTERM');
        reject(new Error(`not ready in ${READY_MS} ms:\n${this.output}`));
      }, READY_MS);
      let seen = '';
      child.stdout!.on('data', (text: Buffer) => {
        seen += text.toString();
        const ready = /^ready (http:\S+)$/m.exec(seen);
        if (ready === null) return;
        this.url = ready[1]!;
        clearTimeout(late);
        resolve();
      });
      child.on('exit', (code) => {
        clearTimeout(late);
        reject(new Error(`nbos ${words[0]} ended with ${code}:\n${this.output}`));
      });
    });
    return child;
  }

  /** Starts a command that does not say when it is ready. */
  spawn(words: readonly string[], prefix: readonly string[] = []): ChildProcess {
    const program = [...prefix, process.execPath, this.program, ...words];
    const child = spawn(program[0]!, program.slice(1), {
      env: { ...process.env, NBOS_TOKEN: this.token, NBOS_URL: this.url },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [child.stdout!, child.stderr!]) {
      stream.on('data', (text: Buffer) => {
        this.output = (this.output + text.toString()).slice(-20_000);
      });
    }
    this.children.push(child);
    return child;
  }

  /** Runs a command to its end: exit status and everything it printed. */
  async nbos(words: readonly string[], limitMs = WAIT_MS) {
    const child = this.spawn(words);
    let stdout = '';
    let stderr = '';
    child.stdout!.on('data', (text: Buffer) => {
      stdout += text.toString();
    });
    child.stderr!.on('data', (text: Buffer) => {
      stderr += text.toString();
    });
    const timer = setTimeout(() => child.kill('SIGKILL'), limitMs);
    const status = await new Promise<number>((resolve) => {
      child.on('close', (code) => resolve(code ?? -1));
    });
    clearTimeout(timer);
    return { status, stdout, stderr };
  }

  async fetch(path: string, init: RequestInit = {}): Promise<Response> {
    return fetch(`${this.url}${path}`, {
      signal: AbortSignal.timeout(WAIT_MS),
      ...init,
      headers: { authorization: `token ${this.token}`, 'content-type': 'application/json' },
    });
  }

  async json<T>(path: string, init: RequestInit = {}): Promise<T> {
    const response = await this.fetch(path, init);
    const text = await response.text();
    if (!response.ok) throw new Error(`${path}: ${response.status} ${text}`);
    return (text === '' ? undefined : JSON.parse(text)) as T;
  }

  status(): Promise<SystemStatus> {
    return this.json<SystemStatus>('/nbos/status');
  }

  async kernel(id: string): Promise<KernelStatus> {
    const { kernels } = await this.status();
    const found = kernels.find((each) => each.id === id);
    if (found === undefined) throw new Error(`kernel ${id} is not listed`);
    return found;
  }

  fault(request: FaultRequest): Promise<void> {
    return this.json('/nbos/faults', { method: 'POST', body: JSON.stringify(request) });
  }

  /** Gives up a kernel's cell, which otherwise waits for its silent host. */
  async interruptOnceSilent(kernel: string, host: string): Promise<void> {
    await this.until(`${host} is silent`, async () =>
      (await this.status()).hosts.some(({ id, isSuspect }) => id === host && isSuspect),
    );
    await this.fetch(`/api/kernels/${kernel}/interrupt`, { method: 'POST' });
  }

  /** A new kernel with a client on it. `gpus` 0 by default, so that tests do not queue. */
  async notebook(env: Record<string, string> = { KERNEL_GPUS: '0' }) {
    const { id } = await this.json<{ id: string }>('/api/kernels', {
      method: 'POST',
      body: JSON.stringify({ name: 'python3', env }),
    });
    return { id, client: await this.client(id) };
  }

  async client(kernel: string, options: Parameters<typeof NotebookClient.open>[3] = {}) {
    const client = await NotebookClient.open(this.url, this.token, kernel, options);
    this.clients.push(client);
    return client;
  }

  /** SIGKILL, to one process: 0 and below would be this test's own group. */
  kill(pid: number | undefined): void {
    if (pid === undefined || pid <= 1) throw new Error(`no process to kill: ${pid}`);
    process.kill(pid, 'SIGKILL');
  }

  /** Kills the kernel's idle process, and waits until another has taken its place. */
  async crashKernel(id: string): Promise<void> {
    const pidOf = async (): Promise<number> => {
      const { replicas, executor } = await this.kernel(id);
      const replica = replicas.find((each) => each.id === executor);
      return replica?.process === 'ready' ? replica.pid : 0;
    };
    const pid = await this.until('it has a process', async () => (await pidOf()) || undefined);
    this.kill(pid);
    await this.until('it has a new process', async () => ![0, pid].includes(await pidOf()));
  }

  /** Kills the gateway of a site with `--restart-gateway`, and waits for its successor. */
  async restartGateway(): Promise<void> {
    const { pid } = (await this.status()).gateway;
    this.kill(pid);
    await this.untilAvailable('a new gateway answers', async () => {
      return (await this.status()).gateway.pid !== pid;
    });
  }

  /** Polls until the condition holds, and returns its value. An error of `ask` fails the test. */
  async until<T>(what: string, ask: () => Promise<T | undefined | false>, limitMs = WAIT_MS) {
    const end = Date.now() + limitMs;
    for (;;) {
      const value = await ask();
      if (value) return value as T;
      if (Date.now() > end) throw new Error(`not within ${limitMs} ms: ${what}\n${this.output}`);
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }

  /** As `until`, for something that is starting or being replaced, and may not answer yet. */
  untilAvailable<T>(what: string, ask: () => Promise<T | undefined | false>, limitMs = WAIT_MS) {
    let last: unknown;
    const tolerant = () => ask().catch((error: unknown) => void (last = error));
    return this.until<T>(what, tolerant, limitMs).catch(({ message }: Error) => {
      throw new Error(`${message}\nlast error: ${last}`);
    });
  }

  /** Ends it and starts it again as `up`, without these folders of its data. */
  async again(
    folders: readonly string[],
    words: readonly string[] = ['up', '--port', '0', '--enable-faults', '--split'],
  ): Promise<void> {
    for (const client of this.clients) client.close(true);
    for (const child of this.children) if (child.exitCode === null) child.kill('SIGTERM');
    await Promise.all(this.children.map((child) => ended(child)));
    for (const folder of folders) rmSync(join(this.data, folder), { recursive: true });
    await this.start(words);
  }

  /** Stops it in the orderly way, and starts it again as `up` did. */
  restart(): Promise<void> {
    return this.again([], this.#upWords);
  }

  /** Ends everything; the pids of kernels and hosts that were still there after it. */
  async stop(): Promise<number[]> {
    const known = this.url === '' ? undefined : await this.status().catch(() => undefined);
    const pids = known === undefined ? [] : pidsOf(known);
    for (const client of this.clients) client.close(true);
    for (const child of this.children) if (child.exitCode === null) child.kill('SIGTERM');
    await Promise.all(this.children.map((child) => ended(child)));
    const end = Date.now() + BURIED_MS;
    let left = pids.filter(isAlive);
    while (left.length > 0 && Date.now() < end) {
      await new Promise((resolve) => setTimeout(resolve, 20));
      left = left.filter(isAlive);
    }
    for (const pid of left) process.kill(pid, 'SIGKILL');
    // With NBOS_KEEP its logs are left to be read.
    if (process.env['NBOS_KEEP'] === undefined)
      rmSync(this.data, { recursive: true, force: true, maxRetries: 5 });
    else process.stderr.write(`kept: ${this.data}\n`);
    return left;
  }
}

function pidsOf(status: SystemStatus): number[] {
  const hosts = status.hosts.map(({ pid }) => pid);
  const kernels = status.kernels.flatMap(({ replicas }) => replicas.map(({ pid }) => pid));
  return [...new Set([status.gateway.pid, ...hosts, ...kernels])].filter((pid) => pid > 0);
}

async function ended(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const timer = setTimeout(() => child.kill('SIGKILL'), END_MS);
  await new Promise((resolve) => child.once('close', resolve));
  clearTimeout(timer);
}

export function isAlive(pid: number): boolean {
  return existsSync(`/proc/${pid}`);
}
