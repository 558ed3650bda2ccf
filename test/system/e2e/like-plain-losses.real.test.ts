// time-limit: 1800 s
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import seedrandom from 'seedrandom';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { StockServer } from '../../bench/live-peers.ts';
import { TORCH_PYTHON } from '../../live/helper/python.ts';
import { ownCache } from '../../support/own-cache.ts';
import { seedCount, seedsWith } from '../../support/seeds.ts';
import { testWithPart } from '../../support/skip.ts';
import { shownBy } from '../notebooks/shown.ts';
import { type Message, NotebookClient } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

/**
 * A person and `nbos exec` share a random notebook that has losses of all three kinds, while its
 * process, the gateway and the site end. A plain ipykernel runs the same cells. The test fails for
 * a wrong result, for a stop or a note that is missing, and for one that is needless.
 */

interface Value {
  readonly kind: 'saved' | 'leftover' | 'pinned' | 'silent';
  /** What a stop or a note calls it. */
  readonly name: string;
  /** Gives the same value whatever came before. */
  readonly make: string;
  /** Prints what depends on the value. */
  readonly use: string;
  /** A cell after which the value keeps no process, where there is one. */
  readonly drop?: string;
}

const VALUES: readonly Value[] = [
  { kind: 'saved', name: 'numbers', make: 'numbers = [1]', use: 'numbers += [2]; print(numbers)' },
  { kind: 'saved', name: 'calm', make: 'import calm', use: 'print(calm.double(2))' },
  {
    kind: 'leftover',
    name: 'loss',
    make: 'loss = (w * w).sum()',
    use: 'print(torch.autograd.grad(loss + w.sum(), w, retain_graph=True))',
    drop: 'loss = None',
  },
  {
    kind: 'leftover',
    name: 'batches',
    make: 'batches = iter(loader); next(batches);',
    use: 'print(next(batches)); batches = None',
    drop: 'batches = None',
  },
  {
    kind: 'pinned',
    name: 'rows',
    make: 'rows = (n for n in range(99))',
    use: 'try: print(next(rows))\nexcept RuntimeError: pass',
    drop: 'rows = None',
  },
  {
    kind: 'pinned',
    name: 'links',
    make: 'links = [socket.socket()]',
    use: 'print(links[0] == 1)',
    drop: 'links = None',
  },
  {
    kind: 'silent',
    name: 'tickets',
    make: 'import tickets; tickets.begin()',
    use: 'print(tickets.draw())',
  },
  {
    kind: 'silent',
    name: 'store.pending',
    make: 'store.pending = (n for n in range(99))',
    use: 'print(store.pending and next(store.pending))',
    drop: 'store.pending = None',
  },
];

const FILES = {
  'site-packages/calm.py': `import itertools
class Options: pass
_ids, default = itertools.count(), Options()
default.factor = 2
def double(n): return default.factor * n`,
  'site-packages/tickets.py': `_drawn = []
def begin(): _drawn[:] = [0]
def draw(): return _drawn.append(0) or len(_drawn)`,
  'store.py': 'pending = None',
  'kernels/python3/kernel.json': JSON.stringify({
    argv: [TORCH_PYTHON, '-m', 'ipykernel_launcher', '-f', '{connection_file}'],
    display_name: 'plain',
    language: 'python',
  }),
};
const FIRST_CELL = `import os, socket, sys, torch
sys.path.append(os.path.abspath('site-packages'))
import store
w, loader = torch.ones(2, requires_grad=True), torch.utils.data.DataLoader(range(9))`;
const CLIENTS = ['person', 'exec'] as const;
const ENDINGS = ['hibernate', 'force', 'crash', 'crash in Run All', 'restart the site'] as const;
const STEPS = 24;

type Client = (typeof CLIENTS)[number];
type Ending = (typeof ENDINGS)[number];

function printedIn(outputs: readonly Message[]): string {
  return outputs
    .map(({ content }) => (content['name'] === 'stdout' ? content['text'] : ''))
    .join('');
}

class Notebook {
  readonly story: string[] = [];
  /** The values that have been made, and whether the present process has them. */
  readonly values = new Map<Value, 'here' | 'lost'>();
  /** The losses that a client has not heard of, and whether each must stop its cell. */
  readonly #untold = { person: new Map<Value, boolean>(), exec: new Map<Value, boolean>() };
  readonly #system: System;
  readonly #id: string;
  readonly #plain: NotebookClient;
  #client: NotebookClient;

  constructor(system: System, id: string, client: NotebookClient, plain: NotebookClient) {
    this.#system = system;
    this.#id = id;
    this.#client = client;
    this.#plain = plain;
  }

  async #send(by: Client, code: string) {
    const metadata = by === 'exec' ? { nbos: { guest: true, notices: true } } : { cellId: 'a' };
    const { outputs, reply } = await this.#client.run(code, { metadata });
    this.story.push(`${by}: ${code} → ${reply['evalue'] ?? reply['status']}`);
    return { printed: printedIn(outputs), notes: shownBy(outputs, reply).notes, reply };
  }

  /** Runs a cell, and checks what the client is told before it. */
  async #run(by: Client, code: string) {
    const untold = [...this.#untold[by]];
    this.#untold[by].clear();
    const first = await this.#send(by, code);
    const stops = untold.some(([, stopsCell]) => stopsCell);
    assert.is(first.reply['ename'] === 'StateChanged', stops, 'whether the cell is stopped');
    const notes = first.notes.filter((note) => !note.includes('has caught this error'));
    const told = stops ? String(first.reply['evalue']) : notes.join('\n');
    for (const value of VALUES) {
      const isDue = untold.some(([each]) => each === value);
      assert.is(told.includes(`\`${value.name}\``), isDue, `whether ${value.name} is in: ${told}`);
    }
    return stops ? this.#send(by, code) : first;
  }

  async cell(by: Client, code: string): Promise<void> {
    const { printed, reply } = await this.#run(by, code);
    assert.is(reply['status'], 'ok');
    assert.is(printed, printedIn((await this.#plain.run(code)).outputs), code);
  }

  /** `state` undefined drops the value. */
  async set(by: Client, value: Value, state: 'here' | undefined): Promise<void> {
    await this.cell(by, state ? value.make : value.drop!);
    this.#mark(value, state);
  }

  #mark(value: Value, state: 'here' | undefined): void {
    if (state) this.values.set(value, state);
    else this.values.delete(value);
    if (value.kind === 'pinned') for (const by of CLIENTS) this.#untold[by].delete(value);
  }

  async use(by: Client, value: Value): Promise<void> {
    if (this.values.get(value) === 'here') {
      await this.cell(by, value.use);
      if (value.use.endsWith(value.drop ?? '\0')) this.#mark(value, undefined);
    } else if (value.kind === 'silent') await this.set(by, value, 'here');
    else {
      const { reply, notes } = await this.#run(by, value.use);
      const shown = [reply['ename'] === 'NotCarriedError' && reply['evalue'], ...notes].join('\n');
      assert.match(shown, value.kind === 'leftover' ? /Run cell \[\d+\] again/ : /Make it again/);
    }
  }

  get #held(): Value[] {
    return [...this.values].flatMap(([value, state]) =>
      state === 'here' && value.kind !== 'saved' ? value : [],
    );
  }

  async #sleep(force: boolean): Promise<boolean> {
    const request = { method: 'POST', body: JSON.stringify({ force }) };
    const answer = await this.#system.fetch(`/nbos/kernels/${this.#id}/sleep`, request);
    const isFree = force || this.#held.every(({ kind }) => kind === 'leftover');
    assert.is(answer.ok, isFree, `whether it hibernates: ${await answer.text()}`);
    return answer.ok;
  }

  async end(how: Ending, by: Client): Promise<void> {
    const system = this.#system;
    await this.cell(by, 'pass');
    this.story.push(how);
    if (how === 'restart the site') await this.reconnect(() => system.restart());
    else if (how === 'crash') await system.crashKernel(this.#id);
    else if (how !== 'crash in Run All') {
      if (!(await this.#sleep(how === 'force'))) return;
    } else assert.is((await this.#send(by, 'os._exit(1)')).reply['ename'], 'ExecutorDied');
    // The owner has asked for it, or the error has named it to one client.
    const isTold = how === 'crash in Run All';
    for (const value of this.#held) {
      this.values.set(value, 'lost');
      if (value.kind === 'leftover') continue;
      for (const client of CLIENTS.filter((each) => !(isTold && each === by)))
        if (how !== 'force') this.#untold[client].set(value, value.kind === 'silent');
        else if (client === by) this.#untold[client].set(value, this.#untold[by].get(value)!);
    }
    if (how === 'force') await this.cell(by, 'pass');
  }

  async reconnect(restart: () => Promise<void>): Promise<void> {
    await restart();
    this.#client = await this.#system.untilAvailable('the kernel is back', () =>
      this.#system.client(this.#id),
    );
  }
}

async function runSeed(system: System, server: StockServer, seed: number): Promise<void> {
  const random = seedrandom.alea(`losses ${seed} ${(await system.status()).hosts.length}`);
  const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)]!;
  const plainId = await server.kernel();
  const plain = await NotebookClient.open(server.url, server.token, plainId);
  const { id, client } = await system.notebook();
  const notebook = new Notebook(system, id, client, plain);
  const restartGateway = async (): Promise<void> => {
    notebook.story.push('restart the gateway');
    await notebook.reconnect(() => system.restartGateway());
  };
  try {
    await notebook.cell('person', FIRST_CELL);
    for (let step = 0; step < STEPS; step++) {
      const is = pick(['make', 'make', 'make', 'use', 'use', 'drop', 'end', 'end', 'gateway']);
      const [by, value] = [pick(CLIENTS), pick([...notebook.values.keys()])];
      if (is === 'end') {
        await notebook.end(pick(ENDINGS), by);
        if (random() < 0.3) await restartGateway();
      } else if (is === 'gateway') await restartGateway();
      else if (is === 'make' || value === undefined) await notebook.set(by, pick(VALUES), 'here');
      else if (is === 'drop' && value.drop) await notebook.set(by, value, undefined);
      else await notebook.use(by, value);
    }
    for (const value of [...notebook.values.keys()]) await notebook.use(pick(CLIENTS), value);
    for (const by of CLIENTS) await notebook.cell(by, 'pass');
  } catch (error) {
    const { message } = error as Error;
    (error as Error).message = `NBOS_SEED=${seed}: ${message}\n  ${notebook.story.join('\n  ')}`;
    throw error;
  } finally {
    plain.close();
    await server.remove(plainId);
    await system.fetch(`/api/kernels/${id}?final=true`, { method: 'DELETE' });
  }
}

ownCache();
const missing = existsSync(TORCH_PYTHON)
  ? missingKernel
  : 'no Python with PyTorch: .ci/install cuda';

for (const hosts of [1, 3])
  testWithPart(test, missing, `only a silent loss stops a cell, on ${hosts} hosts`, async () => {
    const workspace = mkdtempSync(join(tmpdir(), 'nbos-like-plain-'));
    for (const name of ['site-packages', 'kernels/python3'])
      mkdirSync(join(workspace, name), { recursive: true });
    for (const [name, text] of Object.entries(FILES)) writeFileSync(join(workspace, name), text);
    const server = await StockServer.start('python3', workspace, { JUPYTER_PATH: workspace });
    const system = await System.up([
      ...['--hosts', String(hosts), '--restart-gateway', '--split', '--python', TORCH_PYTHON],
      // On a busy machine saving would lag, and a crash would then lose cells too.
      ...['--workspace', workspace, '--set', 'saveWithCellMs=0', ...LONG_HOST_TIMEOUT],
    ]);
    try {
      for (const seed of seedsWith(seedCount(hosts === 1 ? 4 : 2), []))
        await runSeed(system, server, seed);
    } finally {
      server.stop();
      await system.stop();
      rmSync(workspace, { recursive: true, force: true });
    }
  });

test.run();
