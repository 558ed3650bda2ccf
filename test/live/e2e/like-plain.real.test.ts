// time-limit: 1200 s
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { StockServer } from '../../bench/live-peers.ts';
import { shownBy } from '../../notebooks/shown.ts';
import { seedCount, seedsWith } from '../../seeds.ts';
import { testWithPart } from '../../skip.ts';
import { ownCache } from '../own-cache.ts';
import {
  endingStepsOf,
  FIRST_CELL,
  PROBES,
  repairCode,
  type Step,
  stepsOf,
  tightDayOf,
  writeFiles,
} from './like-plain.ts';
import { Neighbour } from './neighbour.ts';
import { NotebookClient } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { missingCgroup, onSmallMachine } from './small-machine.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

/**
 * Runs a random notebook on a plain ipykernel and on one server, while its modules, packages and
 * files change. Only the second kernel hibernates and crashes. In the second test it has three
 * replicas, and in the third its process ends in every way. In the last, its server has little
 * memory, a small disk, and a neighbour that fills either.
 */

const PROBE_CELL = `import json as _json
def _shown(text):
    try: return repr(eval(text))
    except Exception as error: return type(error).__name__
print(_json.dumps([_shown(text) for text in ${JSON.stringify(PROBES.map(({ code }) => code))}]))`;

const NOTEBOOK = JSON.stringify({
  nbformat: 4,
  nbformat_minor: 5,
  metadata: {},
  cells: [{ cell_type: 'raw', source: 'x', metadata: {} }],
});

class Pair {
  readonly notes: string[] = [];
  /** Whether a cell has changed `nets.best` after the warning that such changes are not kept. */
  #ignoredWarning = false;
  readonly #system: System;
  #name: string;
  #id = '';
  #shutdowns = 0;
  readonly #clients: [ours: NotebookClient, plain: NotebookClient];

  private constructor(system: System, name: string, plain: NotebookClient) {
    this.#system = system;
    this.#name = name;
    this.#clients = [plain, plain];
  }

  static async open(system: System, workspace: string, name: string, plain: NotebookClient) {
    const pair = new Pair(system, name, plain);
    writeFileSync(join(workspace, name), NOTEBOOK);
    await pair.#open();
    return pair;
  }

  async #open(): Promise<void> {
    const env = { KERNEL_GPUS: '0', JPY_SESSION_NAME: this.#name };
    const { id, client } = await this.#system.notebook(env);
    this.#id = id;
    this.#clients[0] = client;
  }

  get id(): string {
    return this.#id;
  }

  async enter(folders: readonly string[]): Promise<void> {
    for (const [at, client] of this.#clients.entries())
      await client.run(`import os; os.chdir(${JSON.stringify(folders[at])})`);
  }

  async pid(): Promise<number> {
    return Number(/^pid (\d+)$/m.exec((await this.#ours('print("pid", os.getpid())')).text)![1]);
  }

  async reopen(): Promise<void> {
    this.#clients[0].close();
    await this.#system.json(`/api/kernels/${this.#id}`, { method: 'DELETE' });
    await this.#open();
    await this.#ours(`%undo shutdown-${++this.#shutdowns}`);
  }

  async restartSite(): Promise<void> {
    await this.#system.restart();
    this.#clients[0] = await this.#system.untilAvailable('the kernel is back', () =>
      this.#system.client(this.#id),
    );
  }

  /** A pinned kernel refuses, and keeps its process. */
  async move(): Promise<void> {
    const request = { method: 'POST', body: '{}' };
    const answer = await this.#system.fetch(`/nbos/kernels/${this.#id}/migrate`, request);
    assert.ok(answer.ok || answer.status === 409, await answer.text());
  }

  /** Goes on in the fork. It needs `--force`, because both kernels have files open for writing. */
  async fork(): Promise<void> {
    const name = `fork-${this.#name}`;
    const made = await this.#system.nbos(['fork', this.#name, '--to', name, '--force']);
    assert.is(made.status, 0, made.stderr);
    // The command itself names the values that `--force` leaves out.
    this.notes.push(
      ...(`${made.stdout}${made.stderr}`.match(/Not saved, and so not in the fork.*/g) ?? []),
    );
    await this.close();
    this.#name = name;
    await this.#open();
  }

  async close(): Promise<void> {
    this.#clients[0].close();
    await this.#system.fetch(`/api/kernels/${this.#id}?final=true`, { method: 'DELETE' });
  }

  async #ours(code: string) {
    const ran = await this.#clients[0].run(code, { metadata: { cellId: 'a' } });
    const { text, notes } = shownBy(ran.outputs, ran.reply);
    this.notes.push(...notes);
    return { text, reply: ran.reply };
  }

  /** A user whose cell meets a placeholder sees an error, so the plain kernel skips that cell. */
  async cell(code: string): Promise<void> {
    const { reply } = await this.#ours(code);
    if (reply['ename'] === 'NotCarriedError') return;
    const isWarned = this.notes.some((note) => /a new import provides .*`nets.best`/.test(note));
    this.#ignoredWarning ||= isWarned && code.includes('nets.best');
    assert.is(reply['status'], 'ok', `${code}: ${reply['evalue']}`);
    assert.is((await this.#clients[1].run(code)).reply['status'], 'ok');
  }

  /** Writes a file on the site's disk, and deletes it in the next cell. Returns whether it fitted. */
  async checkpoint(disk: string, mb: number): Promise<boolean> {
    const path = JSON.stringify(join(disk, 'work', 'checkpoint'));
    const { reply } = await this.#ours(`with open(${path}, 'wb', 0) as _file:
    for _ in range(${mb}): _file.write(b'x' * (1 << 20))`);
    assert.ok(reply['status'] === 'ok' || reply['ename'] === 'OSError', String(reply['evalue']));
    assert.is((await this.#ours(`del _file; os.remove(${path})`)).reply['status'], 'ok');
    return reply['status'] === 'ok';
  }

  async compare(isRepaired: boolean): Promise<void> {
    const both = [await this.#ours(PROBE_CELL), await this.#clients[1].run(PROBE_CELL)];
    const [ours, plain] = both.map(({ text }) => JSON.parse(/^\[.*\]$/m.exec(text)![0]));
    for (const [at, { code, cause, returns }] of PROBES.entries()) {
      if (this.#ignoredWarning && code === 'nets.best.weights') continue;
      const isTold = this.notes.some((note) => cause?.test(note));
      if (!isTold || (isRepaired && returns)) assert.is(ours[at], plain[at], code);
    }
  }

  /** A refusal is no failure: the kernel then keeps its process, as a plain one does. */
  async hibernate(force: boolean): Promise<void> {
    const request = { method: 'POST', body: JSON.stringify({ force }) };
    const answer = await this.#system.fetch(`/nbos/kernels/${this.#id}/sleep`, request);
    assert.ok(answer.ok || (!force && answer.status === 409), await answer.text());
  }

  /** Waits until the kernel is in none of the `passing` states, and returns its state. */
  saved(passing: readonly string[]): Promise<string> {
    return this.#system.until(`it is not ${passing}`, async () => {
      const { saving, pinKinds } = await this.#system.kernel(this.#id);
      // A state such as `pinned` takes precedence over `lagging`.
      const lags = saving!.state !== 'not-saved' && pinKinds?.includes('lag');
      const state = lags ? 'lagging' : saving!.state;
      return !passing.includes(state) && state;
    });
  }

  async crash(): Promise<void> {
    const system = this.#system;
    const pid = await this.pid();
    // A crash loses what has found no room, as the status says.
    if ((await this.saved(['lagging'])) === 'not-saved') return;
    const { executor } = await system.kernel(this.#id);
    system.kill(pid);
    await system.until('a new process is ready', async () => {
      const now = (await system.kernel(this.#id)).replicas.find(({ id }) => id === executor)!;
      return now.pid !== pid && now.process === 'ready';
    });
  }
}

/** The user's files, without Python's compiled copies of modules. */
function filesIn(folder: string): Record<string, string> {
  const entries = readdirSync(folder, { recursive: true, withFileTypes: true });
  const paths = entries.flatMap((each) => (each.isFile() ? join(each.parentPath, each.name) : []));
  const own = paths.filter((path) => !path.includes('__pycache__')).sort();
  return Object.fromEntries(
    own.map((path) => [path.slice(folder.length), readFileSync(path, 'latin1')]),
  );
}

async function perform(
  pair: Pair,
  folders: readonly string[],
  step: Step,
  neighbour?: Neighbour,
): Promise<void> {
  const pid = 'mustEnd' in step ? await pair.pid() : undefined;
  if (step.is === 'cell') await pair.cell(step.code);
  else if (step.is === 'change') for (const folder of folders) step.make(folder);
  else if (step.is === 'hibernate') await pair.hibernate(false);
  else if (step.is === 'crash') await pair.crash();
  else if (step.is === 'reopen') await pair.reopen();
  else if (step.is === 'restart the site') await pair.restartSite();
  else if (step.is === 'move') await pair.move();
  else if (step.is === 'fork') await pair.fork();
  else if (step.is === 'fill disk') neighbour!.fillDisk();
  else if (step.is === 'fill memory') await neighbour!.fillMemory();
  else if (step.is === 'make room') await neighbour!.leave();
  else if (step.is === 'checkpoint') {
    const hasFitted = await pair.checkpoint(neighbour!.disk, step.mb);
    if (!neighbour!.hasFilledDisk) assert.is(hasFitted, step.fits, `whether ${step.mb} MB fit`);
  } else await pair.compare(false);
  if (pid !== undefined) assert.is.not(await pair.pid(), pid, `${step.name} ends the process`);
  assert.equal(filesIn(folders[0]!), filesIn(folders[1]!), `the files after ${step.name}`);
}

async function runSeed(
  system: System,
  server: StockServer,
  workspace: string,
  seed: number,
  steps: readonly Step[],
  neighbour?: Neighbour,
) {
  const folders = ['ours', 'plain'].map((side) => join(workspace, `${side}-${seed}`));
  const plainId = await server.kernel();
  const plain = await NotebookClient.open(server.url, server.token, plainId);
  const pair = await Pair.open(system, workspace, `${seed}.ipynb`, plain);
  const done: string[] = [];
  try {
    for (const folder of folders) {
      mkdirSync(folder);
      writeFiles(folder);
    }
    await pair.enter(folders);
    await pair.cell(FIRST_CELL);
    const replicas = (await system.status()).hosts.length < 3 ? 1 : 3;
    assert.is((await system.kernel(pair.id)).replicas.length, replicas);
    for (const step of steps) {
      done.push(step.name);
      await perform(pair, folders, step, neighbour);
    }
    await pair.compare(false);
    done.push('repair');
    for (const folder of folders) repairCode(folder);
    await neighbour?.leave();
    if (neighbour) await pair.cell('table, rows = table[-9:].copy(), rows[-9:]');
    await pair.saved(['not-saved']);
    await pair.hibernate(true);
    await pair.compare(true);
    assert.equal(filesIn(folders[0]!), filesIn(folders[1]!), 'the files at the end');
  } catch (error) {
    const story = [...done, ...pair.notes].join('\n  ');
    (error as Error).message = `NBOS_SEED=${seed}: ${(error as Error).message}\n  ${story}`;
    throw error;
  } finally {
    plain.close();
    await server.remove(plainId);
    await pair.close();
  }
}

ownCache();
const SITES = [
  {
    what: 'a notebook is as on a plain kernel, or is told',
    words: ['--hosts', '1'],
    seeds: seedsWith(seedCount(8), [900_005, 1_100_003]),
    stepsOf,
  },
  {
    what: 'the same with three replicas that take turns',
    words: ['--hosts', '3', '--move-every-cell'],
    seeds: seedsWith(seedCount(4), []),
    stepsOf: (seed: number) => endingStepsOf(seed).filter(isOfStandbys),
  },
  {
    what: 'the same with library calls, however the process ends',
    words: ['--hosts', '2'],
    seeds: seedsWith(seedCount(4), []),
    stepsOf: endingStepsOf,
  },
];

/** Replicas that take turns change the process with every cell. */
function isOfStandbys(step: Step): boolean {
  return !('mustEnd' in step) && !['reopen', 'restart the site', 'move', 'fork'].includes(step.is);
}

for (const site of SITES)
  testWithPart(test, missingKernel, site.what, async () => {
    const workspace = mkdtempSync(join(tmpdir(), 'nbos-like-plain-'));
    const server = await StockServer.start('python3', workspace);
    const system = await System.up([...site.words, '--workspace', workspace, ...LONG_HOST_TIMEOUT]);
    try {
      for (const seed of site.seeds)
        await runSeed(system, server, workspace, seed, site.stepsOf(seed));
    } finally {
      server.stop();
      await system.stop();
      rmSync(workspace, { recursive: true, force: true });
    }
  });

/** What a plain kernel with the first cell takes, and the neighbour's interpreter. */
const PLAIN_MB = 80;
/** After a slow save, the next one would wait for an idle minute, as long as `Pair.saved`. */
const SHORT_IDLE = ['--set', 'saveIdleMs=2000'];
const WAKES_ON_FULL_DISK = 432_859_322;

testWithPart(
  test,
  missingKernel || missingCgroup,
  'the same with a tenth of the memory to spare',
  async () => {
    const workspace = mkdtempSync(join(tmpdir(), 'nbos-like-plain-'));
    const server = await StockServer.start('python3', workspace);
    try {
      for (const seed of seedsWith(seedCount(4), [WAKES_ON_FULL_DISK])) {
        const { diskMb, memoryMb, valuesMb, steps } = tightDayOf(seed);
        const words = ['--workspace', workspace, ...SHORT_IDLE];
        await onSmallMachine({ diskMb, words }, async (machine) => {
          // The service's own memory comes on top, as does the disk, which is a tmpfs.
          machine.memory.limit(machine.memory.usedMb() + diskMb + memoryMb);
          const neighbour = new Neighbour(machine, 0.9 * memoryMb - PLAIN_MB - valuesMb);
          await runSeed(machine.system, server, workspace, seed, steps, neighbour).finally(() =>
            neighbour.leave(),
          );
        });
      }
    } finally {
      server.stop();
      rmSync(workspace, { recursive: true, force: true });
    }
  },
);

test.run();
