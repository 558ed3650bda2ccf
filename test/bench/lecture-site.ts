import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import pLimit from 'p-limit';
import { findFreePort } from '../../live/protocol/wire/free-port.ts';
import { notebookOf } from '../system/clients/served-site.ts';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import { System } from '../system/e2e/system.ts';

export const STUDENTS = Number(process.env['NBOS_USERS'] ?? 300);
/** Time for a cell, or for the site to become ready. */
export const PATIENCE_MS = 900_000;
const AT_ONCE = 8;
/** All agents share one process, which can therefore be silent for long. */
const SETTINGS = ['suspectMs=60000', 'hostGoneMs=60000', 'patienceLeastMs=90000'];

/** A user with one open notebook. */
export interface Student {
  readonly name: string;
  readonly token: string;
  /** the headers of her browser's requests */
  readonly headers: Record<string, string>;
  readonly path: string;
  readonly kernel: string;
  client: NotebookClient;
}

/** A real gateway under `shared`, and real agents with eight simulated GPUs and stub kernels. */
export class LectureSite {
  readonly system: System;
  readonly students: Student[] = [];
  readonly #folder = mkdtempSync(join(tmpdir(), 'nbos-lecture-'));
  readonly #workspace = join(this.#folder, 'workspace');
  readonly #hosts: number;
  #words: string[] = [];
  #gateway: ChildProcess | undefined;
  #agents: ChildProcess | undefined;

  constructor(hosts: number) {
    this.#hosts = hosts;
    this.system = System.on(join(this.#folder, 'data'));
  }

  get gatewayPid(): number {
    return this.#gateway!.pid!;
  }

  get agentsPid(): number {
    return this.#agents!.pid!;
  }

  async start(): Promise<void> {
    mkdirSync(this.#workspace);
    this.#words = [
      ...['gateway', '--port', String(await findFreePort()), '--workspace', this.#workspace],
      ...['--hosts', String(this.#hosts), '--gpus-per-host', '8', '--policy', 'shared'],
      ...['--trust-users', '--set', ...SETTINGS],
    ];
    this.#gateway = await this.system.start(this.#words);
    const child = fileURLToPath(new URL('./lecture-hosts-child.js', import.meta.url));
    this.#agents = spawn(process.execPath, [child, this.system.data], { stdio: 'inherit' });
    await this.#untilReady();
  }

  /** Kills the gateway, starts another, and waits until that serves all kernels. */
  async restartGateway(): Promise<void> {
    await kill(this.#gateway);
    this.#gateway = await this.system.start(this.#words);
    await this.#untilReady();
  }

  async #untilReady(): Promise<void> {
    const isReady = async (): Promise<boolean> => {
      await sleep(250);
      if (!(await this.system.fetch('/healthz')).ok) return false;
      const { hosts, kernels } = await this.system.status();
      return hosts.every(({ state }) => state !== 'down') && kernels.length >= this.students.length;
    };
    await this.system.untilAvailable('all hosts have reported', isReady, PATIENCE_MS);
  }

  /** Returns the new user's token. */
  async addUser(name: string): Promise<string> {
    const request = { method: 'POST', body: JSON.stringify({ name }) };
    return (await this.system.json<{ token: string }>('/nbos/tokens', request)).token;
  }

  /** The headers of a browser that has signed in with this token. */
  async signIn(token: string): Promise<Record<string, string>> {
    const { url } = this.system;
    const body = new URLSearchParams({ token });
    const form = { method: 'POST', body, redirect: 'manual', headers: { origin: url } } as const;
    const answer = await fetch(`${url}/`, form);
    await answer.arrayBuffer();
    return { origin: url, cookie: answer.headers.get('set-cookie')!.split(';')[0]! };
  }

  /** Each student opens a notebook, and runs a cell. */
  async addStudents(count: number): Promise<void> {
    const names = Array.from({ length: count }, (_, at) => `s${at}`);
    this.students.push(...(await pLimit(AT_ONCE).map(names, (name) => this.#student(name))));
  }

  async #student(name: string): Promise<Student> {
    const { url } = this.system;
    const token = await this.addUser(name);
    const headers = await this.signIn(token);
    const path = `${name}/a.ipynb`;
    writeFileSync(join(this.#workspace, path), notebookOf(['x = 1']));
    const body = JSON.stringify({ path, name: path, type: 'notebook', kernel: {} });
    const answer = await fetch(`${url}/api/sessions`, { method: 'POST', headers, body });
    if (!answer.ok) throw new Error(`${path} did not open: ${await answer.text()}`);
    const kernel = ((await answer.json()) as { kernel: { id: string } }).kernel.id;
    const client = await NotebookClient.open(url, token, kernel);
    const student = { name, token, headers, path, kernel, client };
    await runAll(student, 'x = 1', 1);
    return student;
  }

  async stop(): Promise<void> {
    for (const { client } of this.students) client.close(true);
    await Promise.all([kill(this.#agents), kill(this.#gateway)]);
    if (process.env['NBOS_KEEP'] === undefined) rmSync(this.#folder, { recursive: true });
    else console.error(`kept: ${this.#folder}`);
  }
}

/** Sends so many cells at once, and waits for all of them. */
export async function runAll({ client }: Student, code: string, cells: number): Promise<void> {
  const sent = Array.from({ length: cells }, () => client.run(code, { limitMs: PATIENCE_MS }));
  const failed = (await Promise.all(sent)).find(({ reply }) => reply['status'] !== 'ok');
  if (failed !== undefined) throw new Error(`a cell failed: ${failed.text}`);
  client.received.length = 0;
}

async function kill(child: ChildProcess | undefined): Promise<void> {
  if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
  child.kill('SIGKILL');
  await once(child, 'exit');
}
