import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { StockServer } from '../../bench/live-peers.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { NotebookClient } from '../e2e/notebook-client.ts';
import { System } from '../e2e/system.ts';
import { type Difference, differences, firstLines, type Known, knownIn } from './compare.ts';
import { endingsText, measureEndings } from './endings.ts';
import { CELL_MS, FOLDER, type Notebook, notebooks, resetWorkspace } from './notebook.ts';
import { type Shown, shownBy } from './shown.ts';

/**
 * `npm run test:notebooks [-- WORDS]`: runs notebooks on a plain ipykernel and on a system that
 * runs each cell on another host than the one before, and says which cells show something else.
 * `--training` takes the notebooks of training/, and `--from=DIR` the .ipynb files of a folder.
 * With `--from` alone, the comparison follows the figures of endings.ts.
 * With `--stay` no kernel moves, for comparing times. With `--hibernate` the system has one host,
 * and each kernel tries to hibernate after every cell, or with `--hibernate=N` after every Nth cell
 * and the last.
 */

const WORDS = process.argv.slice(2);
const IS_TRAINING = WORDS.includes('--training');
const FROM = WORDS.find((word) => word.startsWith('--from='))?.slice('--from='.length);
const HIBERNATE = WORDS.find((word) => /^--hibernate(=[1-9]\d*)?$/.test(word));
const HIBERNATES = HIBERNATE !== undefined;
const SLEEP_EVERY = Number(HIBERNATE?.split('=')[1] ?? 1);
const MOVES = !HIBERNATES && !WORDS.includes('--stay');
const ENVIRONMENT = IS_TRAINING ? 'training' : 'notebooks';
const PYTHON =
  process.env['NBOS_NOTEBOOKS_PYTHON'] ?? join(PROJECT_ROOT, '.cache', ENVIRONMENT, 'bin/python');

/** A kernel on one of the two sides. */
interface Kernel {
  readonly client: NotebookClient;
  /** after each cell */
  ran(count: number, isLast: boolean): Promise<void>;
  close(): Promise<void>;
}

class Side {
  seconds = 0;
  readonly #workspace: string;
  readonly #open: (name: string) => Promise<Kernel>;

  constructor(workspace: string, open: (name: string) => Promise<Kernel>) {
    this.#workspace = workspace;
    this.#open = open;
  }

  async run({ name, cells }: Notebook): Promise<Shown[]> {
    resetWorkspace(this.#workspace, FROM);
    const kernel = await this.#open(name);
    const shown: Shown[] = [];
    const from = performance.now();
    for (const code of cells) {
      const { reply, outputs } = await kernel.client.run(code, {
        limitMs: CELL_MS,
        // As pages do: else nothing is said under cells.
        metadata: { cellId: 'a' },
      });
      shown.push(shownBy(outputs, reply));
      await kernel.ran(shown.length, shown.length === cells.length);
    }
    this.seconds += (performance.now() - from) / 1000;
    await kernel.close();
    return shown;
  }
}

async function openPlain(server: StockServer): Promise<Kernel> {
  const id = await server.kernel();
  const client = await NotebookClient.open(server.url, server.token, id);
  const close = async (): Promise<void> => {
    client.close();
    await server.remove(id);
  };
  return { client, close, ran: async () => undefined };
}

/** How many cells ran on another host than the one before, and how many stayed with a pin. */
interface Moves {
  moved: number;
  pinned: number;
  /** For each notebook that could not move before some cell: the first reason. */
  readonly tied: Map<string, string>;
}

async function openMoving(system: System, moves: Moves, name: string): Promise<Kernel> {
  const { client, id } = await system.notebook();
  await system.until('all replicas are ready', async () => {
    const { replicas } = await system.kernel(id);
    return replicas.length === 3 && replicas.every(({ process }) => process === 'ready');
  });
  let last = '';
  let lastPins: string[] = [];
  const ran = async (): Promise<void> => {
    const { executor, pinned } = await system.kernel(id);
    // The check before a move may find a pin that the status did not show yet.
    const pin = lastPins[0] ?? pinned[0];
    if (last !== '' && executor !== last) moves.moved++;
    else if (last !== '' && pin !== undefined) {
      moves.pinned++;
      if (!moves.tied.has(name) && !pin.includes('state lags')) moves.tied.set(name, pin);
    }
    last = executor;
    lastPins = pinned;
  };
  const close = async (): Promise<void> => {
    client.close();
    await system.fetch(`/api/kernels/${id}`, { method: 'DELETE' });
  };
  return { client, close, ran };
}

/** What came of the attempts to hibernate one notebook. */
interface Sleeps {
  /** The reason of each refusal, or '' if the kernel hibernated. */
  readonly refusals: string[];
}

async function openHibernating(system: System, sleeps: Sleeps): Promise<Kernel> {
  const { client, id } = await system.notebook();
  const ran = async (count: number, isLast: boolean): Promise<void> => {
    if (count % SLEEP_EVERY !== 0 && !isLast) return;
    const signal = AbortSignal.timeout(CELL_MS);
    const request = { method: 'POST', body: '{}', signal };
    const answer = await system.fetch(`/nbos/kernels/${id}/sleep`, request);
    sleeps.refusals.push(answer.ok ? '' : await answer.text());
  };
  const close = async (): Promise<void> => {
    client.close();
    await system.fetch(`/api/kernels/${id}`, { method: 'DELETE' });
  };
  return { client, close, ran };
}

function sleepsText(all: readonly Sleeps[]): string {
  const cells = all.flatMap(({ refusals }) => refusals);
  const atEnd = all.filter(({ refusals }) => refusals.at(-1) === '');
  const always = all.filter(({ refusals }) => refusals.every((each) => each === ''));
  const share = ((100 * atEnd.length) / all.length).toFixed(0);
  const slept = cells.filter((each) => each === '').length;
  return [
    `${atEnd.length} of ${all.length} notebooks (${share} %) can hibernate at their end`,
    `${always.length} could at every attempt`,
    `${slept} of ${cells.length} attempts to hibernate succeeded`,
  ].join('\n');
}

function told(difference: Difference): string {
  const { cell, note, reason } = difference;
  const why = note !== '' ? `announced: ${note}` : reason !== '' ? `known: ${reason}` : 'SILENT';
  return `  cell ${cell}: ${why}\n${firstLines(difference)}`;
}

interface Result {
  readonly found: readonly Difference[];
  readonly notes: readonly string[];
  readonly moves: Moves;
  readonly sleeps: readonly Sleeps[];
  /** on plain kernels, and on those that move */
  readonly seconds: readonly [number, number];
}

async function compared(all: readonly Notebook[], known: readonly Known[]): Promise<Result> {
  const workspace = mkdtempSync(join(tmpdir(), 'nbos-notebooks-'));
  const server = await StockServer.start(PYTHON, workspace);
  const words = HIBERNATES
    ? ['--hosts', '1']
    : ['--hosts', '3', '--replicas', '3', '--store', 'none'];
  if (MOVES) words.push('--move-every-cell');
  const system = await System.up([...words, '--python', PYTHON, '--workspace', workspace]);
  const moves: Moves = { moved: 0, pinned: 0, tied: new Map() };
  const plain = new Side(workspace, () => openPlain(server));
  const sleeps: Sleeps[] = [];
  const moving = new Side(workspace, (name) =>
    HIBERNATES ? openHibernating(system, sleeps.at(-1)!) : openMoving(system, moves, name),
  );
  const found: Difference[] = [];
  const notes: string[] = [];
  try {
    for (const notebook of all) {
      sleeps.push({ refusals: [] });
      const [expected, shown] = [await plain.run(notebook), await moving.run(notebook)];
      notes.push(...shown.flatMap((each) => each.notes));
      const different = differences(notebook, expected, shown, known);
      const { length } = notebook.cells;
      console.log(`${notebook.name}: ${length - different.length} of ${length} cells`);
      for (const difference of different) console.log(told(difference));
      if (moves.tied.has(notebook.name)) console.log(`  stayed: ${moves.tied.get(notebook.name)}`);
      for (const refusal of new Set(sleeps.at(-1)!.refusals))
        if (refusal !== '') console.log(`  stayed awake: ${refusal}`);
      found.push(...different);
    }
  } finally {
    server.stop();
    await system.stop();
    rmSync(workspace, { recursive: true, force: true });
  }
  return { found, notes, moves, sleeps, seconds: [plain.seconds, moving.seconds] };
}

async function run(words: readonly string[]): Promise<boolean> {
  if (!existsSync(PYTHON)) {
    console.error(`There is no ${PYTHON}: .ci/install ${ENVIRONMENT} makes it.`);
    return false;
  }
  const all = FROM
    ? notebooks(words, FROM, '.ipynb')
    : notebooks(words, join(FOLDER, IS_TRAINING ? 'training' : 'cells'));
  if (all.length === 0) {
    console.error(`No notebook was found${words.length > 0 ? ` for ${words.join(', ')}` : ''}.`);
    return false;
  }
  if (FROM && MOVES) {
    console.log(`\n${endingsText(await measureEndings(all, FROM, PYTHON))}\n`);
    console.log('Comparing with a plain ipykernel, with a move before every cell:');
  }
  const known = knownIn(readFileSync(join(FOLDER, 'README.md'), 'utf8'));
  const { found, notes, moves, sleeps, seconds } = await compared(all, known);
  const cells = all.reduce((sum, each) => sum + each.cells.length, 0);
  const silent = found.filter(({ note }) => note === '');
  const unknown = silent.filter(({ reason }) => reason === '');
  const over = known.filter(
    ({ notebook, cell }) =>
      all.some(({ name }) => name === notebook) &&
      !silent.some((each) => each.notebook === notebook && each.cell === cell),
  );
  if (notes.length > 0) console.log(`\nnotes under cells:\n  ${notes.join('\n  ')}`);
  for (const { notebook, cell } of MOVES ? over : [])
    console.log(`\n${notebook}, cell ${cell} differs no more: take it out of the README.`);
  const share = ((100 * (cells - found.length)) / cells).toFixed(1);
  const quiet = `${silent.length} in silence (${unknown.length} of them unknown)`;
  const [still, moved] = seconds.map((each) => `${each.toFixed(0)} s`);
  const free = all.length - moves.tied.size;
  const freeShare = ((100 * free) / all.length).toFixed(0);
  const movesText = [
    `${moves.moved} ran on another host than the one before`,
    `${moves.pinned} stayed with what cannot move`,
    `${free} of ${all.length} notebooks (${freeShare} %) can move before every cell`,
  ].join('\n');
  const ratio = (seconds[1] / seconds[0]).toFixed(2);
  const other = HIBERNATES ? 'hibernate' : MOVES ? 'move' : 'stay';
  console.log(`
${all.length} notebooks, ${cells} cells
${HIBERNATES ? sleepsText(sleeps) : movesText}
${share} % of the cells show the same as on a plain ipykernel
${found.length - silent.length} differ as announced, ${quiet}
${still} on plain kernels, ${moved} on kernels that ${other}: ${ratio} times as long`);
  return unknown.length === 0 && (!MOVES || (moves.moved > 0 && over.length === 0));
}

process.exitCode = (await run(WORDS.filter((word) => !word.startsWith('--')))) ? 0 : 1;
