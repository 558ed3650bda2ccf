import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import {
  writeRecordedJournal,
  writeSimulatedJournal,
} from '../../cli/simulate/view/write-journal.ts';
import { START_SLACK_MS } from '../../core/record/legacy-cell-run-matcher.ts';
import { CELL_STEP_INDEX, startDelayMs } from '../../core/state/execution.ts';
import { readHistoryFromReports } from '../../experiments/fidelity/run-history.ts';
import { writeRecordedRun } from '../../experiments/fidelity/write-run.ts';
import { listJournalFiles } from '../../live/gateway/record/journal-files.ts';
import { OldJournalParts } from '../../live/gateway/record/old-journal-parts.ts';
import { readReport } from '../../traces/runs/run-folder.ts';
import { dataFile } from '../traces/scratch.ts';
import { followed, followedFolder, linesIn } from '../web/followed.ts';
import { nbosHere, works } from './here.ts';
import { inFolder } from './nbos.ts';

/**
 * Runs that releases have written (test/data/releases/make-recorded.sh). Nothing here may depend on
 * whether the present scheduler still decides as theirs did.
 */

/** The journals of these releases hold events, but not what the scheduler decided. */
const WITHOUT_DECISIONS = ['0d53d31', '9af94fa'];
const RELEASES = [
  ...WITHOUT_DECISIONS,
  'accab8b4',
  '916ed3fd',
  '1d5c794e',
  '19b1e0f4',
  '06108c82',
  'd17c6638',
  '3dbb4ef8',
  '64d6b1c2',
];
const OTHERWISE =
  /^From the record alone, because this version's scheduler does not reproduce the run\./m;

function copied(dir: string, release: string, name: string): string {
  const run = join(dir, `${release}-${name}`);
  cpSync(dataFile(`releases/${release}/recorded-${name}`), run, { recursive: true });
  return run;
}

function edit(file: string, pattern: RegExp, replacement: string): void {
  const text = readFileSync(file, 'utf8');
  assert.match(text, pattern);
  writeFileSync(file, text.replace(pattern, replacement));
}

/** Names another placement than the one that decided, as a change of the scheduler would act. */
function estrange(file: string): void {
  edit(file, /"placement": ?"[\w-]+"/, '"placement":"most-loaded"');
}

/** The cell that waited longest, by cells.csv. */
async function slowest(run: string) {
  const table = await readReport(run, 'cells.csv');
  const delays = table.numbers('delay_ms');
  const row = delays.indexOf(Math.max(...delays));
  const [session, cell] = [table.texts('session_id')[row]!, table.numbers('cell_index')[row]!];
  return {
    words: ['explain', run, '--session', session, '--cell', String(cell)],
    session,
    cell,
    startedAt: table.numbers('submit_ms')[row]! + delays[row]!,
    delayMs: delays[row]!,
    reason: table.texts('reason')[row]!,
    host: table.numbers('host')[row]!,
  };
}

async function explainsAsRecorded(run: string, ...more: string[]) {
  const { words, delayMs, reason, host } = await slowest(run);
  const json = JSON.parse(await works([...words, ...more, '--json']));
  assert.is(json.outcome.delay_ms, delayMs);
  assert.is(json.outcome.reason, reason);
  assert.is(json.hops.find(({ hop }: { hop: string }) => hop === 'bind').host, host);
  return { source: json.source, text: await works([...words, ...more]) };
}

/** The page, given what `nbos view` would serve. */
async function viewed(run: string, isLive: boolean, trace?: string) {
  let page: Awaited<ReturnType<typeof followed>> | undefined;
  await inFolder(async (folder) => {
    await (isLive
      ? writeRecordedJournal(folder, run)
      : writeSimulatedJournal({ quiet: true, trace }, folder, run));
    page = await followedFolder(folder);
  });
  return page!;
}

async function showsAsRecorded(run: string, isLive: boolean, trace?: string): Promise<string> {
  const { chart, at } = await viewed(run, isLive, trace);
  const { summary, epochMs } = await readHistoryFromReports(run);
  assert.is(chart.totals.cells, summary!['completed']);
  assert.ok(Math.abs(chart.totals.delay * 1000 - Number(summary!['delay_mean_ms'])) < 0.01);
  const { session, cell, startedAt, host } = await slowest(run);
  const view = await at(epochMs + startedAt + 1_000);
  const notebook = view.notebooks.find(({ path }) => path.match(`\\b${session}\\b`))!;
  assert.is(notebook.state.is, 'running');
  assert.is(notebook.cell!.cell, cell);
  const held = view.gpuUsage.gpus
    .filter((gpu) => gpu.host === view.hosts[host]!.id)
    .map((gpu) => gpu.holders[0]?.kernel);
  assert.equal(held, [notebook.id, notebook.id]);
  return view.note;
}

for (const release of RELEASES) {
  const trace = dataFile(`releases/${release}/recorded-trace`);

  test(`${release}: a simulated run is explained and shown, with or without its trace`, () =>
    inFolder(async (dir) => {
      const run = copied(dir, release, 'simulated');
      await explainsAsRecorded(run, '--trace', trace);
      await showsAsRecorded(run, false, trace);
      const { source, text } = await explainsAsRecorded(run);
      assert.is(source, 'record');
      assert.match(text, /^From the record alone, because its trace cannot be read/m);
      assert.match(text, 'waits for 2 GPUs: no host in service had enough GPUs or GPU memory free');
      assert.is(text.match(/host \d: running cells hold 2 GPUs of 2/g)!.length, 4);
      assert.match(await showsAsRecorded(run, false), 'its trace cannot be read');
      rmSync(join(run, 'events.csv'));
      await explainsAsRecorded(run);
      const plan = ['plan', '--from', run, '--target', 'delay.p95<10min', '--seeds', '1'];
      assert.match(await works([...plan, '--policies', 'notebookos']), '5 notebooks, 15 cells');
    }));

  test(`${release}: a run that re-simulates differently is shown from its stored record`, () =>
    inFolder(async (dir) => {
      const run = copied(dir, release, 'simulated');
      edit(join(run, 'run.json'), /^ {4}"hosts": 4/m, '    "hosts": 5');
      assert.match((await explainsAsRecorded(run, '--trace', trace)).text, OTHERWISE);
      assert.match(await showsAsRecorded(run, false, trace), OTHERWISE);

      const { words } = await slowest(run);
      rmSync(join(run, 'cells.csv'));
      assert.match(await works([...words, '--trace', trace]), /^A new simulation, not the record/m);
      assert.match((await nbosHere(words)).stderr, /^run-incomplete: .* kept no cells\.csv/);
      const { chart, at } = await viewed(run, false, trace);
      assert.is(Math.round(Math.max(...chart.provisioned)), 8);
      assert.is(Math.round(Math.max(...chart.bound)), 8);
      assert.ok(Math.max(...chart.oracle) > 8);
      const { note, unrecorded } = await at(0);
      assert.match(note, 'kept no cells.csv');
      assert.equal(unrecorded, ['hosts', 'notebooks']);
    }));

  test(`${release}: a live run opens whether or not replaying its journal gives the same result`, () =>
    inFolder(async (dir) => {
      const run = copied(dir, release, 'live');
      const { summary } = await readHistoryFromReports(run);
      for (const isEstranged of [false, true]) {
        if (isEstranged) estrange(join(run, 'journal.ndjson'));
        const { text } = await explainsAsRecorded(run);
        const note = await showsAsRecorded(run, true);
        const fidelity = JSON.parse(await works(['fidelity', run, '--seeds', '1', '--json']));
        assert.is(fidelity.live.delay_p95_ms, summary!['delay_p95_ms']);
        assert.is(fidelity.simulated.completed, 15);
        const tct = fidelity.simulated.tct_p50_ms / fidelity.live.tct_p50_ms;
        assert.ok(Math.abs(tct - 1) < 0.1, `${tct}`);
        if (!isEstranged) continue;
        assert.match(text, OTHERWISE);
        assert.match(note, OTHERWISE);
        assert.is(fidelity.isSame, false);
        assert.match(fidelity.note, 'from the record alone');
      }
    }));

  test(`${release}: a live run whose policy file is gone is explained and shown`, () =>
    inFolder(async (dir) => {
      const run = copied(dir, release, 'live');
      edit(join(run, 'journal.ndjson'), /"policy":"notebookos"/, '"policy":"/gone/mine.ts"');
      assert.match((await explainsAsRecorded(run)).text, 'its policy cannot be loaded');
      assert.match(await showsAsRecorded(run, true), 'its policy cannot be loaded');
      assert.match((await nbosHere(['fidelity', run])).stderr, /^file-not-found: .*mine\.ts/);
    }));

  test(`${release}: the journal alone gives the times of cells.csv, and a plan`, () =>
    inFolder(async (dir) => {
      const run = copied(dir, release, 'live');
      const file = join(run, 'journal.ndjson');
      estrange(file);
      const [folder, journal] = [join(dir, 'again'), readFileSync(file, 'utf8')];
      const written = { folder, journal, replace: false, name: 'again', provenance: {} };
      assert.match((await writeRecordedRun(written)).warnings[0]!, OTHERWISE);
      const again = [...(await readHistoryFromReports(folder)).cells];
      assert.is(again.length, 15);
      for (const cell of (await readHistoryFromReports(run)).cells) {
        const found = again.find(({ submittedAt }) => submittedAt === cell.submittedAt)!;
        assert.is(found.steps[CELL_STEP_INDEX.run], cell.steps[CELL_STEP_INDEX.run]);
        assert.ok(Math.abs(startDelayMs(found) - startDelayMs(cell)) <= START_SLACK_MS);
      }
      const { words, delayMs } = await slowest(folder);
      assert.is(JSON.parse(await works([...words, '--json'])).outcome.delay_ms, delayMs);
      const lacksReason = (await works(words)).includes('the reason was not recorded');
      assert.is(lacksReason, WITHOUT_DECISIONS.includes(release));
      const plan = ['plan', '--from', file, '--target', 'delay.p95<10min', '--seeds', '1'];
      assert.match(await works([...plan, '--policies', 'notebookos']), '5 notebooks, 15 cells');
    }));
}

test('9af94fa: the dashboard reads journal parts even if a snapshot cannot be restored', () =>
  inFolder(async (dir) => {
    const folder = copied(dir, '9af94fa', 'parts');
    const files = listJournalFiles(folder);
    assert.ok(files.length > 1);
    edit(
      join(folder, `${files[1]!.name}.ndjson`),
      /"snapshot":\{"version":2/,
      '"snapshot":{"version":0',
    );
    const { summary } = await readHistoryFromReports(dataFile('releases/9af94fa/recorded-live'));
    const { chart, at } = await servedByGateway(folder);
    assert.is(chart.totals.cells, 15);
    assert.ok(
      Math.abs(chart.totals.delay * 1000 - Number(summary!['delay_mean_ms'])) < START_SLACK_MS,
    );
    const view = await at(files[1]!.fromMs);
    assert.match(view.note, OTHERWISE);
    assert.equal(view.hosts.map(({ id }) => id).sort(), ['h1', 'h2', 'h3', 'h4']);
    assert.is(view.notebooks.length, 5);
  }));

/** The page, given the parts of an earlier release as a gateway converts them. */
async function servedByGateway(folder: string) {
  const old = new OldJournalParts(folder);
  const parts = listJournalFiles(folder).map(async ({ name, fromMs }) => ({
    name,
    fromMs,
    lines: linesIn((await old.converted(name)).join('')),
  }));
  return followed(await Promise.all(parts));
}

for (const release of RELEASES.slice(2))
  test(`${release}: the dashboard shows every cell of the journal's parts`, async () => {
    const { chart, at } = await servedByGateway(dataFile(`releases/${release}/recorded-parts`));
    const run = dataFile(`releases/${release}/recorded-live`);
    const { summary, epochMs } = await readHistoryFromReports(run);
    assert.is(chart.totals.cells, summary!['completed']);
    assert.ok(Math.abs(chart.totals.delay * 1000 - Number(summary!['delay_mean_ms'])) < 0.01);
    const { session, cell, delayMs, startedAt } = await slowest(run);
    const longest = chart.waits.find(({ path }) => path.match(`\\b${session}\\b`))!;
    assert.equal([longest.cell.cell, longest.waitedMs], [cell, delayMs]);
    const stateAt = async (moment: number) =>
      (await at(moment)).notebooks.find(({ id }) => id === longest.id)!.state.is;
    assert.is(await stateAt(longest.at), 'waiting');
    assert.is(await stateAt(epochMs + startedAt + 1_000), 'running');
  });

test('explain re-simulates a run of this version, with or without cells.csv', () =>
  inFolder(async (dir) => {
    const trace = dataFile('releases/9af94fa/recorded-trace');
    const run = join(dir, 'run');
    const cluster = ['--hosts', '4', '--set', 'gpusPerHost=2', 'fixed=true'];
    await works(['simulate', '--trace', trace, '--out', run, ...cluster]);
    const { source, text } = await explainsAsRecorded(run);
    assert.is(source, 'repeated');
    assert.match(text, 'refused: too few GPUs are free');
    assert.is(await showsAsRecorded(run, false), '');
    const { words } = await slowest(run);
    rmSync(join(run, 'cells.csv'));
    assert.is(await works(words), text);
  }));

test('a long record is divided into parts, and each cell counts once', () =>
  inFolder(async (dir) => {
    const made = ['--profile', 'adobe-15s', '--sessions', '220', '--hours', '200', '--seed', '1'];
    await works(['trace', 'synthesize', ...made, '--out', 'trace'], dir);
    const words = ['simulate', '--trace', 'trace', '--hosts', '80', '--out', 'run', '--json'];
    // Then cells are all that holds GPUs, as the record takes them to be.
    words.push('--set', 'gpuMemory=reloaded');
    const { summary } = JSON.parse(await works(words, dir));
    assert.ok(summary.completed > 10_000, `${summary.completed}`);
    rmSync(join(dir, 'trace'), { recursive: true });
    const { totals } = (await viewed(join(dir, 'run'), false)).chart;
    assert.is(totals.cells, summary.completed);
    assert.ok(Math.abs(totals.provisionedGpuHours / summary.provisioned_gpu_hours - 1) < 1e-6);
    assert.ok(Math.abs(totals.reservedGpuHours / summary.demanded_gpu_hours - 1) < 1e-6);
    assert.ok(Math.abs(totals.heldGpuHours / summary.bound_gpu_hours - 1) < 0.01);
  }));

for (const release of ['19b1e0f4', '06108c82', 'd17c6638', '3dbb4ef8', '64d6b1c2'])
  test(`${release}: a run on shared GPUs, of a trace with their memory, opens as recorded`, () =>
    inFolder(async (dir) => {
      const trace = dataFile(`releases/${release}/recorded-class`);
      const run = copied(dir, release, 'shared');
      await explainsAsRecorded(run, '--trace', trace);
      const [{ at }, { epochMs, cells }] = [
        await viewed(run, false),
        await readHistoryFromReports(run),
      ];
      const inUse = [];
      for (const { endedAt } of cells) {
        const { totals } = await at(epochMs + endedAt - 500);
        inUse.push(totals.boundGpus / totals.gpus);
      }
      assert.ok(Math.max(...inUse) > 0 && Math.max(...inUse) <= 1, String(inUse));
    }));

test('explain from the record of a shared-GPU run does not say how many GPUs cells hold', () =>
  inFolder(async (dir) => {
    const trace = join(dir, 'trace');
    const run = join(dir, 'run');
    const lesson = '--profile class-lesson --users 8 --hours 24 --seed 1'.split(' ');
    await works(['trace', 'synthesize', ...lesson, '--out', trace]);
    const server = '--policy shared --scenario fixed --hosts 1 --gpus-per-host 1'.split(' ');
    await works(['simulate', '--trace', trace, ...server, '--out', run]);
    rmSync(trace, { recursive: true });
    const cells = await readReport(run, 'cells.csv', ['session_id', 'cell_index', 'queue_ms']);
    const waits = [...cells.numbers('queue_ms')];
    const row = waits.indexOf(Math.max(...waits));
    const cell = ['--cell', String(cells.numbers('cell_index')[row])];
    const text = await works([
      'explain',
      run,
      '--session',
      cells.texts('session_id')[row]!,
      ...cell,
    ]);
    assert.match(text, /From the record alone.*waits for/s);
    assert.not.match(text, /running cells hold \d/);
  }));

test.run();
