// time-limit: 1200 s
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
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
 * files change. Only the second kernel hibernates and crashes. In the second test it has
 * three replicas. In the third, its server has
 * little memory, a small disk, and a neighbour that fills either.
 */

const PROBE_CELL = `import json as _json
def _shown(text):
    try: return repr(eval(text))
    except Exception as error: return type(error).__name__
print(_json.dumps([_shown(text) for text in ${JSON.stringify(PROBES.map(({ code }) => code))}]))`;

class Pair {
  readonly notes: string[] = [];
  /** Whether a cell has changed `nets.best` after the warning that such changes are not kept. */
  #ignoredWarning = false;
  readonly #system: System;
  readonly #id: string;
  readonly #clients: readonly [ours: NotebookClient, plain: NotebookClient];

  constructor(system: System, id: string, clients: readonly [NotebookClient, NotebookClient]) {
    this.#system = system;
    this.#id = id;
    this.#clients = clients;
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
    const pid = Number(
      /^pid (\d+)$/m.exec((await this.#ours('print("pid", os.getpid())')).text)![1],
    );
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
  if (step.is === 'cell') await pair.cell(step.code);
  else if (step.is === 'change') for (const folder of folders) step.make(folder);
  else if (step.is === 'hibernate') await pair.hibernate(false);
  else if (step.is === 'crash') await pair.crash();
  else if (step.is === 'fill disk') neighbour!.fillDisk();
  else if (step.is === 'fill memory') await neighbour!.fillMemory();
  else if (step.is === 'make room') await neighbour!.leave();
  else if (step.is === 'checkpoint') {
    const hasFitted = await pair.checkpoint(neighbour!.disk, step.mb);
    if (!neighbour!.hasFilledDisk) assert.is(hasFitted, step.fits, `whether ${step.mb} MB fit`);
  } else await pair.compare(false);
  assert.equal(filesIn(folders[0]!), filesIn(folders[1]!), `the files after ${step.name}`);
}

async function runSeed(
  system: System,
  server: StockServer,
  workspace: string,
  seed: number,
  neighbour?: Neighbour,
) {
  const folders = ['ours', 'plain'].map((side) => join(workspace, `${side}-${seed}`));
  const { id, client } = await system.notebook();
  const plainId = await server.kernel();
  const plain = await NotebookClient.open(server.url, server.token, plainId);
  const pair = new Pair(system, id, [client, plain]);
  const done: string[] = [];
  try {
    for (const [at, each] of [client, plain].entries()) {
      mkdirSync(folders[at]!);
      writeFiles(folders[at]!);
      await each.run(`import os; os.chdir(${JSON.stringify(folders[at])})`);
    }
    await pair.cell(FIRST_CELL);
    assert.is((await system.kernel(id)).replicas.length, (await system.status()).hosts.length);
    for (const step of neighbour ? tightDayOf(seed).steps : stepsOf(seed)) {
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
    await system.fetch(`/api/kernels/${id}?final=true`, { method: 'DELETE' });
  }
}

ownCache();
testWithPart(test, missingKernel, 'a notebook is as on a plain kernel, or is told', async () => {
  const workspace = mkdtempSync(join(tmpdir(), 'nbos-like-plain-'));
  const server = await StockServer.start('python3', workspace);
  const system = await System.up(['--hosts', '1', '--workspace', workspace, ...LONG_HOST_TIMEOUT]);
  try {
    for (const seed of seedsWith(seedCount(8), [900_005, 1_100_003]))
      await runSeed(system, server, workspace, seed);
  } finally {
    server.stop();
    await system.stop();
    rmSync(workspace, { recursive: true, force: true });
  }
});

testWithPart(test, missingKernel, 'the same with three replicas that take turns', async () => {
  const workspace = mkdtempSync(join(tmpdir(), 'nbos-like-plain-'));
  const server = await StockServer.start('python3', workspace);
  const words = ['--hosts', '3', '--move-every-cell', '--workspace', workspace];
  const system = await System.up([...words, ...LONG_HOST_TIMEOUT]);
  try {
    for (const seed of seedsWith(seedCount(4), [])) await runSeed(system, server, workspace, seed);
  } finally {
    server.stop();
    await system.stop();
    rmSync(workspace, { recursive: true, force: true });
  }
});

/** What a plain kernel with the first cell takes, and the neighbour's interpreter. */
const PLAIN_MB = 80;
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
        const { diskMb, memoryMb, valuesMb } = tightDayOf(seed);
        await onSmallMachine({ diskMb, words: ['--workspace', workspace] }, async (machine) => {
          // The service's own memory comes on top, as does the disk, which is a tmpfs.
          machine.memory.limit(machine.memory.usedMb() + diskMb + memoryMb);
          const neighbour = new Neighbour(machine, 0.9 * memoryMb - PLAIN_MB - valuesMb);
          await runSeed(machine.system, server, workspace, seed, neighbour).finally(() =>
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
