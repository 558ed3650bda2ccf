import { cpSync, existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { REPORTS, type ReportName } from '../../core/record/columns.ts';
import { loadTrace, readExperiment, readReport } from '../../experiments/index.ts';
import { sourceCodeHash } from '../../experiments/matrix/source-code-hash.ts';
import { FolderStore } from '../../experiments/store/result-store.ts';
import { NATIVE_VERSION } from '../../traces/native/header.ts';
import { readRun } from '../../traces/runs/run-folder.ts';
import { isRemovedOption } from '../../util/config/removed-options.ts';
import { refuses, works } from '../cli/here.ts';
import { filesBelow } from '../cli/nbos.ts';
import { dataFile, put, refuses as rejects, scratchFolder } from '../traces/scratch.ts';
import { rowsIn } from './csv.ts';

/** No release before 0.7.0 wrote gpus.csv. */
const STORED_REPORTS = (Object.keys(REPORTS) as ReportName[]).filter((name) => name !== 'gpus.csv');

const SCRATCH = scratchFolder();
/**
 * The numbers that each release stored: the cells and GPU-hours of its run, and the bound GPU-hours
 * of its comparison. Since accab8b4, a window also keeps a cell that began before it.
 */
const RELEASES = {
  '0d53d31': {
    cells: 23,
    provisioned: 59.93,
    bound: 10.87,
    atEnd: 59.93,
    compared: [15.35, 21.37],
  },
  // This release stored the comparison as text, rounded to one decimal.
  '9af94fa': { cells: 23, provisioned: 59.97, bound: 10.87, atEnd: 59.93, compared: [15.4, 21.4] },
  accab8b4: { cells: 24, provisioned: 60.21, bound: 11.49, atEnd: 59.85, compared: [15.37, 21.37] },
  '916ed3fd': {
    cells: 24,
    provisioned: 60.21,
    bound: 11.49,
    atEnd: 59.85,
    compared: [15.37, 21.37],
  },
  '1d5c794e': {
    cells: 24,
    provisioned: 50.38,
    bound: 11.49,
    atEnd: 50.09,
    compared: [15.37, 21.37],
  },
  '19b1e0f4': {
    cells: 24,
    provisioned: 50.38,
    bound: 11.49,
    atEnd: 50.09,
    compared: [15.37, 21.37],
  },
  '06108c82': {
    cells: 24,
    provisioned: 50.38,
    bound: 11.49,
    atEnd: 50.09,
    compared: [15.37, 21.37],
  },
  d17c6638: {
    cells: 24,
    provisioned: 50.38,
    bound: 11.49,
    atEnd: 50.09,
    compared: [15.37, 21.37],
  },
  '3dbb4ef8': {
    cells: 24,
    provisioned: 50.38,
    bound: 11.49,
    atEnd: 50.09,
    compared: [15.37, 21.37],
  },
  '64d6b1c2': {
    cells: 24,
    provisioned: 50.38,
    bound: 11.49,
    atEnd: 50.09,
    compared: [15.37, 21.37],
  },
};

/** A copy of what `record-simulator.ts` had a release write. */
function storedBy(release: string, part = 'simulator'): string {
  const folder = mkdtempSync(join(SCRATCH, `${release}-`));
  cpSync(dataFile(`releases/${release}/${part}`), folder, { recursive: true });
  return folder;
}

const textOf = (...path: string[]) => readFileSync(join(...path), 'utf8');
const jsonOf = (...path: string[]) => JSON.parse(textOf(...path));
const nbos = (line: string, cwd: string) => works(line.split(' '), cwd);
const COMPARE = 'compare --trace trace --config config.json --out comparison';

async function pageOf(folder: string, cwd: string): Promise<string> {
  await nbos(`report ${folder}`, cwd);
  return textOf(cwd, folder, 'report.html');
}

/** The numbers in one row of a page's tables. */
function shownRow(page: string, label: string): number[] {
  const [, cells = ''] = new RegExp(`<th scope="row">${label}</th>(.*?)</tr>`).exec(page) ?? [];
  return [...cells.matchAll(/>([^<]+)<\/td>/g)].map(([, text]) => Number(text));
}

for (const [release, expected] of Object.entries(RELEASES)) {
  test(`${release}: a trace opens, from its binary columns and from its CSV files`, async () => {
    const folder = join(storedBy(release), 'trace');
    const { hash } = jsonOf(folder, 'trace.json');
    const { trace } = await loadTrace(folder);
    assert.equal([trace.sessions.count, trace.cells.count, trace.hash], [4, 25, hash]);
    const bare = `${folder}-bare`;
    cpSync(folder, bare, { recursive: true, filter: (path) => !path.endsWith('columns.bin') });
    assert.is((await loadTrace(bare)).trace.hash, hash);
  });

  test(`${release}: readReport reads every stored value and every current column of a run`, async () => {
    const run = join(storedBy(release), 'run');
    for (const report of STORED_REPORTS) {
      const [table, stored] = [await readReport(run, report), rowsIn(join(run, report))];
      assert.ok(stored.length > 0, report);
      const texts = REPORTS[report].filter(({ kind }) => kind === 'text').map(({ name }) => name);
      const read = (name: string) =>
        texts.includes(name)
          ? table.texts(name)
          : Array.from(table.numbers(name), (value) => (Number.isNaN(value) ? '' : String(value)));
      for (const name of Object.keys(stored[0]!))
        assert.equal(
          read(name),
          stored.map((row) => row[name]),
          `${report}: ${name}`,
        );
      for (const { name } of REPORTS[report]) assert.is(read(name).length, stored.length, name);
    }
    const { trace, seed, resample } = readRun(run)['source'] as Record<string, unknown>;
    const path = '/tmp/nbos-release/trace';
    const window = { windowHours: 1.5, fromHours: 1 / 6, windowSeed: 1 };
    assert.equal(
      [trace, seed, resample],
      [{ path, format: 'auto', import: {}, ...window }, 1, false],
    );
    assert.is((await loadTrace(run)).trace.cells.count, expected.cells);
  });

  test(`${release}: reports show the stored numbers, and change no stored file`, async () => {
    const cwd = storedBy(release);
    const stored = filesBelow(cwd).filter((name) => /\.(csv|json|bin|svg)$/.test(name));
    const before = stored.map((name) => textOf(cwd, name));
    const isFirst = release === '0d53d31';
    const run = await pageOf('run', cwd);
    assert.equal(shownRow(run, 'GPU-hours provisioned'), [expected.provisioned]);
    assert.equal(shownRow(run, 'GPU-hours bound to running cells'), [expected.bound]);
    assert.equal(shownRow(run, 'when the trace ends: GPU-hours provisioned'), [expected.atEnd]);
    const comparison = await pageOf('comparison', cwd);
    assert.match(comparison, '<h1>lcp, reservation on ');
    assert.equal(shownRow(comparison, 'GPU-hours bound to running cells'), expected.compared);
    assert.is(comparison.includes('count until the trace ends'), isFirst);
    assert.is(
      /money count until (every cell is answered|all work is done)/.test(comparison),
      !isFirst,
    );
    const experiment = await pageOf('experiment', cwd);
    const { figures, tables } = jsonOf(cwd, 'experiment', 'report.json');
    for (const { name } of figures) {
      const svg = textOf(cwd, 'experiment', 'figures', `${name}.svg`).trim();
      assert.ok(experiment.includes(svg.slice(-400)), name);
    }
    for (const { title } of tables) assert.ok(experiment.includes(title), title);
    // From 916ed3fd on, releases have the corrections that the warning is about.
    const isCorrected = [
      '916ed3fd',
      '1d5c794e',
      '19b1e0f4',
      '06108c82',
      'd17c6638',
      '3dbb4ef8',
      '64d6b1c2',
    ].includes(release);
    for (const page of [run, comparison, experiment])
      assert.is(page.includes('An earlier release'), !isCorrected);
    assert.not.match(run + comparison + experiment, /undefined|NaN/);
    assert.equal(
      stored.map((name) => textOf(cwd, name)),
      before,
    );
  });

  test(`${release}: the report of a recorded live run shows its numbers`, async () => {
    const cwd = storedBy(release, 'recorded-live');
    const [summary] = rowsIn(join(cwd, 'summary.csv'));
    const page = await pageOf('.', cwd);
    assert.match(page, `<h1>${summary!['policy']} on ${summary!['trace']}</h1>`);
    assert.equal(shownRow(page, 'cold starts'), [Number(summary!['cold_starts'])]);
    assert.not.match(page, /undefined|NaN/);
  });

  test(`${release}: stored option files and experiment files still load`, async () => {
    const cwd = storedBy(release);
    await nbos('simulate --trace trace --config every-option.json --out all', cwd);
    const { config } = jsonOf(cwd, 'all', 'run.json');
    for (const [name, value] of Object.entries(jsonOf(cwd, 'every-option.json')))
      assert.equal(config[name], isRemovedOption(name) ? undefined : value, name);
    await nbos('simulate --trace trace --config config.json --out some', cwd);
    assert.is(jsonOf(cwd, 'some', 'run.json').config.scaleInHoldMs, 300_000);
    const { policies, seeds, clusters } = readExperiment(join(cwd, 'experiment-file.json'));
    assert.equal(
      policies.map(({ label }) => label),
      ['reservation', 'notebookos'],
    );
    assert.equal([seeds, clusters[0]!.config], [[1, 2], { hosts: 8, timelineMs: 1_200_000 }]);
  });

  test(`${release}: a resumed experiment runs again, says so, and keeps its results`, async () => {
    const cwd = storedBy(release);
    const line = 'experiment run experiment-file.json --out experiment';
    // Until the simulator's code changes, the last release does not count as another version.
    const mark = jsonOf(cwd, 'experiment', 'experiment.json');
    const isSameCode = mark.code === sourceCodeHash();
    if (isSameCode)
      put(join(cwd, 'experiment', 'experiment.json'), JSON.stringify({ ...mark, code: 'other' }));
    const rows = rowsIn(join(cwd, 'experiment', 'results.csv'));
    const { performed, remarks } = JSON.parse(await nbos(`${line} --resume --json`, cwd));
    assert.is(performed, isSameCode ? 0 : 4);
    assert.match(remarks[0], /^Another version .* performed again/);
    assert.not.match(await pageOf('experiment', cwd), 'An earlier release');
    const store = new FolderStore(join(cwd, 'experiment'));
    assert.equal(
      rows.map((row) => store.read(row['run']!).summary['cost']),
      rows.map((row) => Number(row['cost'])),
    );
  });

  test(`${release}: --replace removes all earlier results, and no file of the user`, async () => {
    const cwd = storedBy(release);
    await nbos('report comparison', cwd);
    const lcp = filesBelow(join(cwd, 'comparison')).find((name) => /lcp[^/]*$/.test(name))!;
    const mine = ['notes.csv', 'figures/mine.svg', 'runs/mine/notes.txt', `${lcp}/notes.txt`];
    for (const name of mine) put(join(cwd, 'comparison', name), 'mine');
    const line = `${COMPARE} --policies notebookos --reports summary`;
    await refuses(line.split(' '), /^file-exists: .*--replace/, cwd);
    await nbos(`${line} --replace`, cwd);
    await nbos(line.replace('--out comparison', '--out fresh'), cwd);
    const filesOf = (folder: string) =>
      filesBelow(join(cwd, folder)).filter((name) => /\.[a-z]+$/.test(name));
    assert.equal(filesOf('comparison'), [...filesOf('fresh'), ...mine].sort());
  });
}

test('0d53d31: readReport reads the columns of an old run under their current names', async () => {
  const cwd = storedBy('0d53d31');
  const read = async (run: string, report: ReportName, name: string) => [
    ...(await readReport(join(cwd, run), report, [name])).numbers(name),
  ];
  const reserved = 'comparison/reservation';
  assert.equal(await read(reserved, 'summary.csv', 'allocated_gpu_hours'), [41.92053444444444]);
  assert.equal(await read(reserved, 'summary.csv', 'bound_gpu_hours'), [21.36558]);
  assert.equal(await read('run', 'summary.csv', 'allocated_gpu_hours'), [10.865748611111112]);
  assert.equal(await read('run', 'summary.csv', 'trace_end_ms'), [5_400_000]);
  assert.equal(await read('run', 'summary.csv', 'done_ms'), [Number.NaN]);
  assert.equal((await read('run', 'timeline.csv', 'allocated_gpus')).slice(0, 3), [9, 0, 9]);
});

for (const release of [
  '9af94fa',
  'accab8b4',
  '916ed3fd',
  '1d5c794e',
  '19b1e0f4',
  '06108c82',
  'd17c6638',
  '3dbb4ef8',
  '64d6b1c2',
])
  test(`${release}: the columns of every CSV file keep their order`, async () => {
    const cwd = storedBy(release);
    await nbos('simulate --trace trace --config config.json --events --out new/run', cwd);
    await nbos(COMPARE.replace('comparison', 'new/comparison --policies lcp'), cwd);
    const reports = STORED_REPORTS.map((name) => `run/${name}`);
    for (const file of [...reports, 'comparison/results.csv', 'comparison/intervals.csv']) {
      const [then, now] = ['.', 'new'].map((at) => Object.keys(rowsIn(join(cwd, at, file))[0]!));
      const kept = then!.filter((name) => now!.includes(name));
      assert.equal(now!.slice(0, kept.length), kept, file);
    }
  });

test('replacing a run or a trace keeps the files of the user', async () => {
  const cwd = storedBy('0d53d31');
  await nbos('report run', cwd);
  put(join(cwd, 'run', 'figures', 'mine.svg'), 'mine');
  await nbos('report run', cwd);
  await nbos('simulate --trace trace --reports summary --out run --replace', cwd);
  assert.equal(filesBelow(join(cwd, 'run')), [
    'figures',
    'figures/mine.svg',
    'run.json',
    'summary.csv',
  ]);
  put(join(cwd, 'trace', 'notes', 'origin.txt'), 'mine');
  await nbos('trace synthesize --sessions 2 --hours 1 --out trace --replace', cwd);
  assert.is(textOf(cwd, 'trace', 'notes', 'origin.txt'), 'mine');
  assert.is((await loadTrace(join(cwd, 'trace'))).trace.sessions.count, 2);
});

test('compare and experiment run never overwrite a user file named like a result file', async () => {
  const cwd = storedBy('9af94fa');
  const line = `${COMPARE} --policies lcp --replace`;
  const mine = put(join(cwd, 'comparison', 'compare.json'), '{"runs":[]}');
  await nbos(line, cwd);
  assert.is(textOf(mine), '{"runs":[]}');
  cpSync(join(cwd, 'experiment-file.json'), join(cwd, 'experiment.json'));
  await refuses('experiment run experiment.json --out .'.split(' '), /would overwrite it/, cwd);
  assert.not(existsSync(join(cwd, 'runs')));
});

test('a file of a newer release is refused, whatever its format', async () => {
  const cwd = storedBy('9af94fa');
  const compare = `${COMPARE} --policies lcp --replace`;
  await nbos(compare, cwd);
  const [key] = jsonOf(cwd, 'comparison', 'experiment.json').runs;
  const readers = [
    ['trace/trace.json', 'trace describe trace'],
    ['run/run.json', 'report run'],
    ['comparison/report.json', 'report comparison'],
    ['comparison/report.json', compare],
    ['comparison/experiment.json', compare],
    [`comparison/runs/${key}/result.json`, compare],
  ] as const;
  for (const [file, line] of readers) {
    const text = textOf(cwd, file);
    const stored = JSON.parse(text);
    const version = (file === 'trace/trace.json' ? NATIVE_VERSION : stored.version) + 1;
    writeFileSync(join(cwd, file), JSON.stringify({ ...stored, version }));
    const said = new RegExp(`^format-version: .*${file}: version ${version}; .*Update`);
    await refuses(line.split(' '), said, cwd);
    if (file === 'run/run.json')
      await rejects(() => readReport(join(cwd, 'run'), 'cells.csv'), 'format-version', /version 3/);
    writeFileSync(join(cwd, file), text);
  }
});

test.run();
