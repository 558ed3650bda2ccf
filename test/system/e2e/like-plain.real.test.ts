// time-limit: 1800 s
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { StockServer } from '../../bench/live-peers.ts';
import { ownCache } from '../../support/own-cache.ts';
import { seedCount, seedsWith } from '../../support/seeds.ts';
import { testWithPart } from '../../support/skip.ts';
import { shownBy } from '../notebooks/shown.ts';
import {
  busyStepsOf,
  endingStepsOf,
  FIRST_CELL,
  PROBES,
  repairCode,
  type Step,
  stepsOf,
  tightDayOf,
  writeFiles,
} from './like-plain.ts';
import { DAY_MS, MovableClock } from './movable-clock.ts';
import { Neighbour } from './neighbour.ts';
import { NotebookClient } from './notebook-client.ts';
import { missingKernel } from './parts.ts';
import { missingCgroup, onSmallMachine } from './small-machine.ts';
import { LONG_HOST_TIMEOUT, System } from './system.ts';

/**
 * Runs a random notebook on a plain ipykernel and on one server, while its modules, packages and
 * files change. Only the second kernel hibernates and crashes. Each cell gives the plain kernel's
 * result, unless an error has stopped a cell and named the cause, or the user asked for the loss.
 */

const PROBE_CELL = `import json as _json
def _shown(text):
    try: return repr(eval(text))
    except Exception as error: return type(error).__name__
print(_json.dumps([_shown(text) for text in ${JSON.stringify(PROBES.map(({ code }) => code))}]))`;

const PIN_WAIT_MS = 300;

const NOTEBOOK = JSON.stringify({
  nbformat: 4,
  nbformat_minor: 5,
  metadata: {},
  cells: [{ cell_type: 'raw', source: 'x', metadata: {} }],
});

/** Whether a sentence is about a pinned value, whose loss must get a note and no stop. */
function isOfPlaceholder(text: string): boolean {
  return text.includes('Using what is missing raises an error');
}

interface Site {
  readonly system: System;
  readonly server: StockServer;
  readonly workspace: string;
  /** Only where days pass. There the notebook also uses a GPU. */
  readonly clock?: MovableClock | undefined;
  readonly neighbour?: Neighbour;
}

class Pair {
  /** The errors that have stopped a cell, and the notes on losses that the user has asked for. */
  readonly notes: string[] = [];
  /** Whether a crash, an edit or a shortage since the last cell allows the next one to stop. */
  mayStop = false;
  /** Whether the user has asked for a loss since the last cell. */
  #hasAsked = false;
  readonly #gpus: string;
  /** Whether a cell has changed `nets.best` after the warning that such changes are not kept. */
  #ignoredWarning = false;
  readonly #system: System;
  #name: string;
  #id = '';
  #shutdowns = 0;
  readonly #clients: [ours: NotebookClient, plain: NotebookClient];

  private constructor(system: System, name: string, plain: NotebookClient, gpus: string) {
    this.#system = system;
    this.#gpus = gpus;
    this.#name = name;
    this.#clients = [plain, plain];
  }

  static async open({ system, workspace, clock }: Site, name: string, plain: NotebookClient) {
    const pair = new Pair(system, name, plain, clock ? '1' : '0');
    writeFileSync(join(workspace, name), NOTEBOOK);
    await pair.#open();
    return pair;
  }

  async #open(): Promise<void> {
    const env = { KERNEL_GPUS: this.#gpus, JPY_SESSION_NAME: this.#name };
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
    this.mayStop = false;
    assert.match((await this.#ours("print('numbers' in dir())")).text, /^False/);
    this.#hasAsked = true;
    const undo = `%undo shutdown-${++this.#shutdowns}`;
    let ran = await this.#clients[0].run(undo);
    if (String(ran.reply['evalue']).includes(`To undo anyway: ${undo} --force`)) {
      this.notes.push(String(ran.reply['evalue']));
      ran = await this.#clients[0].run(`${undo} --force`);
    }
    assert.is(ran.reply['status'], 'ok', String(ran.reply['evalue']));
    this.notes.push(...ran.text.split('\n').filter((line) => !/^(Restored|Open again)/.test(line)));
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
      ...(`${made.stdout}${made.stderr}`.match(
        /(Not saved, and so not|May differ) in the fork.*/g,
      ) ?? []),
    );
    await this.close();
    this.#hasAsked = true;
    this.#name = name;
    await this.#open();
  }

  async close(): Promise<void> {
    this.#clients[0].close();
    await this.#system.fetch(`/api/kernels/${this.#id}?final=true`, { method: 'DELETE' });
  }

  /** Runs a cell again if a loss has stopped it. */
  async #ours(code: string) {
    const run = () => this.#clients[0].run(code, { metadata: { cellId: 'a' } });
    let ran = await run();
    if (ran.reply['ename'] === 'StateChanged') {
      assert.ok(this.mayStop, `nothing excuses this error: ${ran.reply['evalue']}`);
      const stop = String(ran.reply['evalue']);
      const causes = stop.split('\n').filter((line) => line.startsWith('- '));
      assert.not.ok(causes.every(isOfPlaceholder), `this stop is needless: ${stop}`);
      this.notes.push(stop);
      ran = await run();
      assert.is.not(ran.reply['ename'], 'StateChanged', `stopped twice: ${ran.reply['evalue']}`);
    }
    const { text, notes } = shownBy(ran.outputs, ran.reply);
    this.notes.push(...notes.filter((note) => this.#hasAsked || isOfPlaceholder(note)));
    this.mayStop = false;
    this.#hasAsked = false;
    return { text, reply: ran.reply };
  }

  /** Waits until the site has hibernated the kernel, or knows why it must not. */
  async idleDays(clock: MovableClock): Promise<void> {
    clock.pass(4);
    await this.#system.until('the idle hour has been applied', async () => {
      const { state, pinned, idleMs = 0 } = await this.#system.kernel(this.#id);
      return state === 'asleep' || (idleMs > 3 * DAY_MS && pinned.length > 0);
    });
  }

  /** Compares while a neighbour has the GPU of the kernel's host, or until the cell waits for it. */
  async crowd(workspace: string): Promise<void> {
    const system = this.#system;
    const hostOf = async (id: string): Promise<string | undefined> => {
      const { replicas, executor } = await system.kernel(id);
      return replicas.find((each) => each.id === executor)?.host;
    };
    await this.pid();
    const host = await hostOf(this.#id);
    const neighbours: string[] = [];
    const leave = (id: string) => system.fetch(`/api/kernels/${id}?final`, { method: 'DELETE' });
    do {
      const { id, client } = await system.notebook({ KERNEL_GPUS: '1' });
      const mark = join(workspace, id);
      neighbours.unshift(id);
      const holds = `import signal; open(${JSON.stringify(mark)}, 'w').close(); signal.pause()`;
      client.execute(holds).done.catch(() => undefined);
      await system.until('a neighbour runs', async () => existsSync(mark));
    } while ((await hostOf(neighbours[0]!)) !== host);
    await Promise.all(neighbours.slice(1).map(leave));
    let isOver = false;
    const compared = this.compare(false).finally(() => {
      isOver = true;
    });
    const released = system.until('the cell has run, or waits for its host', async () => {
      const { queue, pinned } = await system.kernel(this.#id);
      return isOver || (pinned.length > 0 && (queue[0]?.sinceMs ?? 0) > 2 * PIN_WAIT_MS);
    });
    await Promise.all([compared, released.then(() => leave(neighbours[0]!))]);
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
    this.#hasAsked ||= force;
    if (force) this.notes.push(...(await this.#system.kernel(this.#id)).pinned);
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
  { system, workspace, clock, neighbour }: Site,
  pair: Pair,
  folders: readonly string[],
  step: Step,
): Promise<void> {
  const pid = 'mustEnd' in step ? await pair.pid() : undefined;
  if (step.is === 'cell') await pair.cell(step.code);
  else if (step.is === 'change') for (const folder of folders) step.make(folder);
  else if (step.is === 'hibernate') await pair.hibernate(step.mustEnd === true);
  else if (step.is === 'crash') await pair.crash();
  else if (step.is === 'reopen') await pair.reopen();
  else if (step.is === 'restart the site') await pair.restartSite();
  else if (step.is === 'move') await pair.move();
  else if (step.is === 'fork') await pair.fork();
  else if (step.is === 'idle days') await pair.idleDays(clock!);
  else if (step.is === 'crowd') await pair.crowd(workspace);
  else if (step.is === 'fill disk') neighbour!.fillDisk();
  else if (step.is === 'fill memory') await neighbour!.fillMemory();
  else if (step.is === 'make room') await neighbour!.leave();
  else if (step.is === 'checkpoint') {
    const hasFitted = await pair.checkpoint(neighbour!.disk, step.mb);
    if (!neighbour!.hasFilledDisk) assert.is(hasFitted, step.fits, `whether ${step.mb} MB fit`);
  } else await pair.compare(false);
  pair.mayStop ||=
    neighbour !== undefined || ['change', 'crash', 'restart the site'].includes(step.is);
  const isTied = step.is === 'move' && (await system.kernel(pair.id)).pinned.length > 0;
  if (pid !== undefined && !isTied)
    assert.is.not(await pair.pid(), pid, `${step.name} ends the process`);
  assert.equal(filesIn(folders[0]!), filesIn(folders[1]!), `the files after ${step.name}`);
}

async function runSeed(site: Site, seed: number, steps: readonly Step[]) {
  const { system, server, workspace, neighbour } = site;
  const folders = ['ours', 'plain'].map((side) => join(workspace, `${side}-${seed}`));
  const plainId = await server.kernel();
  const plain = await NotebookClient.open(server.url, server.token, plainId);
  const pair = await Pair.open(site, `${seed}.ipynb`, plain);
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
      await perform(site, pair, folders, step);
    }
    await pair.compare(false);
    done.push('repair');
    for (const folder of folders) repairCode(folder);
    pair.mayStop = true;
    await neighbour?.leave();
    if (neighbour) await pair.cell('table, rows = table[-9:].copy(), rows[-9:]');
    await pair.saved(['not-saved']);
    // Force skips the check of what another process can load, so not every loss is known before.
    pair.mayStop = true;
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
    what: 'a cell gives the result of a plain kernel, or stops with our error',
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
  {
    what: 'the same with idle days, crowded hosts and shutdowns',
    // By default, time ends no process. The idle hour is that of a rented machine.
    words: [
      '--hosts',
      '3',
      '--gpus-per-host',
      '1',
      '--set',
      'hibernateAfterMin=60',
      '--set',
      `pinWaitMs=${PIN_WAIT_MS}`,
    ],
    seeds: seedsWith(seedCount(4), [1_060_994_906]),
    stepsOf: busyStepsOf,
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
    const clock = site.stepsOf === busyStepsOf ? new MovableClock(workspace) : undefined;
    const words = [...site.words, '--workspace', workspace, ...LONG_HOST_TIMEOUT];
    const system = await System.up(words, undefined, clock?.prefix);
    try {
      for (const seed of site.seeds)
        await runSeed({ system, server, workspace, clock }, seed, site.stepsOf(seed));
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
  'random notebooks behave as in plain Jupyter with a tenth of the memory to spare',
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
          await runSeed(
            { system: machine.system, server, workspace, neighbour },
            seed,
            steps,
          ).finally(() => neighbour.leave());
        });
      }
    } finally {
      server.stop();
      rmSync(workspace, { recursive: true, force: true });
    }
  },
);

test.run();
