/**
 * Notebooks of a system that is damaged all the time: `npm run soak -- MINUTES [NOTEBOOKS]`. Kills
 * processes, hosts and the gateway, fills disks, cuts links. Exits with 1 when a cell was lost or
 * ran twice, or when something is left at the end that was not there at the start.
 */
import { readdirSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { CellRecord } from '../../live/admin-types.ts';
import type { NotebookClient, Running } from '../live/e2e/notebook-client.ts';
import { System } from '../live/e2e/system.ts';
import { Witness } from '../live/e2e/witness.ts';

/** No cell here works for longer than seconds: what has no reply by then is stuck. */
const LIMIT_MS = 600_000;
const HOSTS = 4;
const REPLICAS = 3;
const RECOVERY_MS = 600_000;

/** What its cells do beside adding their number to a list. */
const WORK = [
  'pass',
  'for i in range(300): print(i)',
  'big = os.urandom(3_000_000)',
  'import time; time.sleep(2)',
  'table = {i: str(i) for i in range(20_000)}',
];

function pick<T>(list: readonly T[]): T {
  return list[Math.floor(Math.random() * list.length)]!;
}

class Notebook {
  readonly wrong: string[] = [];
  cells = 0;
  failed = 0;
  readonly #system: System;
  readonly #id: string;
  readonly #witness: Witness;
  /** numbers of cells whose reply was ok, in order */
  readonly #done: number[] = [];
  #client: NotebookClient;

  constructor(system: System, id: string, client: NotebookClient) {
    this.#system = system;
    this.#id = id;
    this.#client = client;
    this.#witness = new Witness(system.data);
  }

  /** A notebook that is stuck says so at the end; the others go on. */
  async workOrStop(until: number): Promise<void> {
    try {
      await this.#work(until);
    } catch (error) {
      const cells = await this.#system.json(`/nbos/kernels/${this.#id}/cells`);
      const now = JSON.stringify((cells as unknown[]).slice(-2));
      this.wrong.push(`${this.#id}: ${(error as Error).message} ${now}`);
      console.log(this.wrong.at(-1));
    }
  }

  async #work(until: number): Promise<void> {
    await this.#reply(this.#client.execute('import os\ndone = []'));
    while (Date.now() < until) {
      const number = this.cells++;
      const { code } = this.#witness.mark(number);
      const running = this.#client.execute(`${code}done.append(${number})\n${pick(WORK)}`, {
        limitMs: LIMIT_MS,
      });
      const { status } = await this.#reply(running);
      if (status === 'ok') this.#done.push(number);
      else this.failed++;
      await sleep(Math.random() * 4_000);
    }
  }

  /** Compares what the user was told with the variables, and with the file outside. */
  async check(): Promise<void> {
    const running = this.#client.execute('print(*done)', { limitMs: LIMIT_MS });
    const { text, status } = await this.#reply(running);
    const kept = text.split('\n')[0]!.split(' ').filter(Boolean).map(Number);
    // The gateway was killed before its answer was whole.
    if (status === 'lost' || (status === 'ok' && text === '')) return this.check();
    if (status !== 'ok' || kept.join() !== this.#done.join())
      this.wrong.push(`${this.#id}: replies ${this.#done.join()}, variables ${kept.join()}`);
    const marks = this.#witness.marks();
    if (new Set(marks).size < marks.length) this.wrong.push(`${this.#id}: a cell ran twice`);
    const lost = this.#done.filter((number) => !marks.includes(number));
    if (lost.length > 0) this.wrong.push(`${this.#id}: never ran, and answered: ${lost.join()}`);
    this.#client.close();
  }

  /** Of a gateway that was killed, the next one tells it. */
  async #reply(running: Running): Promise<{ status: string; text: string }> {
    for (let current = running; ; ) {
      const reply = await current.done.catch((error: Error) => error);
      const printed = current.outputs.filter(({ header }) => header.msg_type === 'stream');
      const text = printed.map(({ content }) => String(content['text'])).join('');
      if (!(reply instanceof Error)) return { status: String(reply['status']), text };
      if (this.#client.closed === undefined) throw reply;
      const { session } = this.#client;
      const again = () => this.#system.client(this.#id, { session });
      this.#client = await this.#system.until('a gateway', again);
      const cells = await this.#system.json<CellRecord[]>(`/nbos/kernels/${this.#id}/cells`);
      // It was on its way when the gateway was killed: nobody has accepted it.
      const cell = cells.find(({ msgId }) => msgId === running.msgId);
      if (cell === undefined) return { status: 'lost', text };
      // Its reply had left, and was lost with the connection.
      if (cell.state !== 'waiting' && cell.state !== 'running') return { status: cell.state, text };
      current = this.#client.follow(running.msgId, LIMIT_MS);
    }
  }
}

async function isWhole(system: System): Promise<boolean> {
  const { hosts, kernels } = await system.status();
  const replicas = kernels.flatMap((kernel) => kernel.replicas);
  return (
    hosts.length === HOSTS &&
    hosts.every(({ up }) => up) &&
    kernels.every((kernel) => kernel.replicas.length === REPLICAS) &&
    replicas.every(({ process }) => process !== 'dead' && process !== 'starting')
  );
}

/** False when the process had ended by itself just before. */
function killed(system: System, pid: number): boolean {
  try {
    system.kill(pid);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
    throw error;
  }
}

/** Does one kind of damage, and sees that the system can get over it. */
async function damage(system: System): Promise<string> {
  const { gateway, hosts, kernels } = await system.status();
  const host = pick(hosts);
  const kind = pick(['process', 'process', 'host', 'gateway', 'disk', 'link'] as const);
  if (kind === 'process') {
    const pids = kernels.flatMap(({ replicas }) => replicas.map(({ pid }) => pid));
    const running = pids.filter((pid) => pid > 0);
    if (running.length === 0 || !killed(system, pick(running))) return 'process gone by itself';
  } else if (kind === 'host') {
    system.kill(host.pid);
    system.spawn(['agent', '--host', host.id, '--data', system.data]);
  } else if (kind === 'gateway') {
    const { port } = new URL(system.url);
    system.kill(gateway.pid);
    await system.start(['gateway', '--port', port, '--enable-faults']);
  } else {
    const forMs = kind === 'disk' ? 4_000 : pick([500, 5_000]);
    const fault = kind === 'disk' ? 'disk-full' : 'disconnect-host';
    // A busy machine may have cut the host's link by itself just now.
    const isDone = await system.fault({ fault, host: host.id, forMs }).then(
      () => true,
      () => false,
    );
    if (!isDone) return 'link lost by itself';
  }
  // What is damaged next would be more than replicas can bear otherwise.
  await system.until('all hosts and kernels are whole again', () => isWhole(system), RECOVERY_MS);
  return kind;
}

/** What the open files of a process are, and how many of each kind. */
function openFiles(pid: number): string {
  const kinds = new Map<string, number>();
  for (const fd of readdirSync(`/proc/${pid}/fd`)) {
    let kind = 'closed meanwhile';
    try {
      kind = readlinkSync(`/proc/${pid}/fd/${fd}`).replace(/\[\d+\]|[0-9a-f-]{8,}/g, '');
    } catch {}
    kinds.set(kind, (kinds.get(kind) ?? 0) + 1);
  }
  return [...kinds].map(([kind, count]) => `${count} ${kind}`).join(', ');
}

/** Open files and sockets of gateway and agents, and files of kernels on disk. */
async function held(system: System): Promise<Record<string, number>> {
  const { gateway, hosts, kernels } = await system.status();
  const open = (pid: number): number => readdirSync(`/proc/${pid}/fd`).length;
  for (const { pid } of [gateway, ...hosts]) console.log(`open files of ${pid}: ${openFiles(pid)}`);
  const blobs = hosts.map(
    ({ id }) => readdirSync(join(system.data, 'hosts', id, 'blobs'), { recursive: true }).length,
  );
  return {
    kernels: kernels.length,
    'open files of the gateway': open(gateway.pid),
    'open files of an agent': Math.max(...hosts.map(({ pid }) => open(pid))),
    'files of kernels': blobs.reduce((sum, count) => sum + count, 0),
  };
}

async function removeAll(system: System): Promise<Record<string, number>> {
  for (const { id } of (await system.status()).kernels)
    await system.fetch(`/api/kernels/${id}`, { method: 'DELETE' });
  // Connections that are kept for a next request end after some seconds.
  await sleep(30_000);
  return held(system);
}

const [minutes = 60, count = 30] = process.argv.slice(2).map(Number);
const room = ['--set', 'maxSubscriptionRatio=1000'];
const system = await System.up(['--split', '--hosts', String(HOSTS), ...room]);
const damages: Record<string, number> = {};
let wrong: string[] = [];
try {
  const { client } = await system.notebook();
  // What gateway and agents open once, on first need, is there from now on.
  await client.run('import os');
  for (const work of WORK) await client.run(work);
  client.close();
  const before = await removeAll(system);
  const until = Date.now() + minutes * 60_000;
  const notebooks: Notebook[] = [];
  for (let at = 0; at < count; at++) {
    const made = await system.notebook();
    notebooks.push(new Notebook(system, made.id, made.client));
  }
  const work = Promise.all(notebooks.map((notebook) => notebook.workOrStop(until)));
  while (Date.now() < until) {
    await sleep(3_000 + Math.random() * 10_000);
    const kind = await damage(system);
    damages[kind] = (damages[kind] ?? 0) + 1;
    console.log(`${new Date().toISOString()} ${kind}, and whole again`);
  }
  await work;
  for (const notebook of notebooks) if (notebook.wrong.length === 0) await notebook.check();
  wrong = notebooks.flatMap((notebook) => notebook.wrong);
  const after = await removeAll(system);
  const sum = (value: (notebook: Notebook) => number): number =>
    notebooks.reduce((total, notebook) => total + value(notebook), 0);
  console.log(`${sum(({ cells }) => cells)} cells, ${sum(({ failed }) => failed)} ended by damage`);
  console.log(`damage: ${JSON.stringify(damages)}`);
  for (const [what, value] of Object.entries(after)) {
    console.log(`${what}: ${before[what]} at the start, ${value} at the end`);
    // A connection or two of this program's own come and go.
    if (value > before[what]! + 3) wrong.push(`more ${what} than at the start`);
  }
} finally {
  const left = await system.stop();
  if (left.length > 0) wrong.push(`processes left behind: ${left.join(' ')}`);
}
for (const each of wrong) console.log(`WRONG ${each}`);
console.log(wrong.length === 0 ? 'nothing lost, nothing twice' : `${wrong.length} faults`);
process.exit(wrong.length === 0 ? 0 : 1);
