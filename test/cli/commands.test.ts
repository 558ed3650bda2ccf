// time-limit: 600 s

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { CELL_COLUMNS, REPORTS } from '../../core/record/columns.ts';
import { INTERNAL_OPTIONS } from '../../live/site/internal-options.ts';
import { dataFile } from '../traces/scratch.ts';
import { works } from './here.ts';
import { ended, filesBelow, inFolder, nbos, start, TIRESIAS, works as worksAlone } from './nbos.ts';

test('nbos --help --all lists every command, and --version prints the version', async () => {
  const help = await works(['--help', '--all']);
  for (const name of ['simulate', 'compare', 'trace', 'experiment', 'policy', 'report', 'explain'])
    assert.match(help, new RegExp(`nbos ${name}\\b`));
  const ungrouped = help.split('For everybody:')[1]!.match(/^ {2}nbos \w+/gm);
  assert.equal(ungrouped, ['  nbos completion', '  nbos config']);
  assert.match(await works(['--version']), /^\d+\.\d+\.\d+\n$/);
  assert.match(await works(['trace', '--help']), 'nbos trace synthesize');
  assert.match(await works(['simulate', '--help']), '--gpus-per-host');
});

test('nbos --help lists twelve main commands, and numeric flags are typed as numbers', async () => {
  const all = await works(['--help', '--all']);
  const first = (await works(['--help'])).match(/^ {2}nbos \w+ /gm)!;
  assert.is(first.length, 12);
  for (const command of first) assert.match(all, command);
  assert.match(await works(['run', '--help']), /--retries[^[]+\[number\]/);
  assert.match(await works(['quota', '--help']), /--weight[^[]+\[number\]/);
});

test('shell completion offers subcommands and options', async () => {
  assert.match(await works(['completion']), 'nbos completion');
  const offered = await works(['--get-yargs-completions', 'nbos', 'trace', '']);
  for (const name of ['import', 'check', 'describe', 'synthesize', 'sample'])
    assert.match(offered, name);
  assert.match(
    await works(['--get-yargs-completions', 'nbos', 'simulate', '--gpus']),
    'gpus-per-host',
  );
});

test('config lists internal options only with --all and --json', async () => {
  assert.not.match(await works(['config']), /^suspectMs /m);
  assert.match(await works(['config']), /^option .*\n[- \n]*kernelsPerUser /);
  assert.match(await works(['config', '--all']), /^suspectMs .* internal: /m);
  const rows: { option: string; internal: boolean }[] = JSON.parse(
    await works(['config', '--json']),
  );
  const marked = rows.filter(({ internal }) => internal).map(({ option }) => option);
  assert.equal(marked.sort(), [...INTERNAL_OPTIONS].sort());
});

test('nbos config prints the options as a table, or as JSON', async () => {
  const table = await works(['config', '--defaults']);
  assert.match(table, /^hosts\s+hosts\s+32\s+code\s+\(nbos up: 1\)/m);
  assert.match(table, /^maxCellMs .*0: never \(a whole number\s+from\s+0 ms\)$/m);
  assert.match(table, /^Times in ms may be given as a duration such as 250ms/m);
  for (const value of ['littles-law', 'colab', 'host-loss', 'maxHosts', 'sjf'])
    assert.match(table, value);
  const rows = JSON.parse(await works(['config', '--json']));
  assert.equal(
    rows.find((row: { option: string }) => row.option === 'hosts'),
    {
      option: 'hosts',
      group: 'cluster',
      unit: 'hosts',
      default: 32,
      values: 'a whole number from 1 to 1000000',
      source: 'code',
      meaning: 'most hosts at once',
      internal: false,
    },
  );
});

test('a published trace can be imported, checked, simulated, reported and explained', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    await works(['trace', 'import', 'mine.csv', '--sessions', 'gaps', '--out', 'native'], dir);
    assert.match(
      await works(['trace', 'check', 'native'], dir),
      'native: usable; 3 sessions, 6 cells',
    );
    assert.match(
      await works(['trace', 'describe', 'native', '--hosts', '4'], dir),
      'cell duration',
    );
    const words = ['simulate', '--trace', 'native', '--policy', 'batch-fcfs', '--hosts', '2'];
    const table = await works([...words, '--out', 'run', '--events', '--check'], dir);
    assert.match(table, /^cells\s+6$/m);
    const files = ['cells', 'events', 'gpus', 'hosts', 'sessions', 'summary', 'timeline'];
    assert.equal(filesBelow(join(dir, 'run')), [
      ...files.slice(0, 4).map((name) => `${name}.csv`),
      'run.json',
      ...files.slice(4).map((name) => `${name}.csv`),
    ]);
    const [header, ...rows] = readFileSync(join(dir, 'run', 'cells.csv'), 'utf8')
      .trimEnd()
      .split('\n');
    assert.is(header, CELL_COLUMNS.map(({ name }) => name).join(','));
    assert.is(rows.length, 6);
    const [session, cell] = rows[0]!.split(',') as [string, string];
    const text = await works(['explain', 'run', '--session', session, '--cell', cell], dir);
    assert.match(text, `session ${session}, cell ${cell}, policy batch-fcfs`);
    assert.match(text, /GPUs? (is|are) bound on host \d/);
    assert.match(text, /completed after .* of delay/);
  }));

test('simulate with --json or --quiet runs without an output folder and writes no files', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    const words = ['simulate', '--trace', 'mine.csv', '--set', 'replicas=1', 'hosts=3'];
    const { summary, out } = JSON.parse(await works([...words, '--json'], dir));
    assert.is(out, null);
    assert.equal(
      Object.keys(summary).sort(),
      REPORTS['summary.csv'].map(({ name }) => name).sort(),
    );
    assert.is(summary.hosts_max, 3);
    assert.is(await works([...words, '--quiet'], dir), '');
    assert.equal(filesBelow(dir), ['mine.csv']);
  }));

test('simulate writes identical reports for the same seed, and different ones for another', () =>
  inFolder(async (dir) => {
    await works(['trace', 'synthesize', '--sessions', '20', '--hours', '4', '--out', 't'], dir);
    const run = async (out: string, seed: string): Promise<string> => {
      const words = ['simulate', '--trace', 't', '--hosts', '20', '--seed', seed, '--out', out];
      await works(words, dir);
      return ['cells', 'sessions', 'hosts', 'timeline', 'summary']
        .map((name) => readFileSync(join(dir, out, `${name}.csv`), 'utf8'))
        .join('\n');
    };
    assert.is(await run('a', '7'), await run('b', '7'));
    assert.is.not(await run('c', '8'), await run('d', '7'));
  }));

test('simulate prefers flags to --set, and --set to the --config file', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    writeFileSync(join(dir, 'c.json'), '{"replicas": 5, "hosts": 9, "seed": 3}');
    const words = ['simulate', '--trace', 'mine.csv', '--config', 'c.json', '--json'];
    const { summary } = JSON.parse(await works([...words, '--set', 'hosts=8', '--seed', '4'], dir));
    assert.equal([summary.replicas, summary.hosts_max, summary.seed], [5, 8, 4]);
  }));

test('simulate --nodes uses every host in the node list, unless --hosts is given', async () => {
  const words = ['simulate', '--trace', dataFile('openb-pods.csv'), '--json', '--quiet'];
  words.push('--nodes', dataFile('openb-nodes.csv'));
  const hostsMax = async (more: string[]): Promise<number> =>
    JSON.parse(await works([...words, ...more])).summary.hosts_max;
  assert.is(
    await hostsMax([]),
    readFileSync(dataFile('openb-nodes.csv'), 'utf8').trim().split('\n').length - 1,
  );
  assert.is(await hostsMax(['--hosts', '5']), 5);
});

test('compare shows policies side by side, with intervals over seeds', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    const words = [
      'compare',
      '--trace',
      'mine.csv',
      '--policies',
      'reservation,lcp',
      '--hosts',
      '4',
    ];
    const one = await works([...words, '--out', 'cmp'], dir);
    assert.match(one, /^measure\s+reservation\s+lcp$/m);
    assert.match(one, /^option that differs\s+reservation\s+lcp\n[-\s]+placement\s+random/m);
    for (const file of ['results.csv', 'intervals.csv', 'report.html'])
      assert.ok(existsSync(join(dir, 'cmp', file)), file);
    const [run] = readdirSync(join(dir, 'cmp', 'runs')).filter((name) => name.startsWith('lcp-1-'));
    const folder = join('cmp', 'runs', run!);
    const [session] = readFileSync(join(dir, folder, 'cells.csv'), 'utf8')
      .split('\n')[1]!
      .split(',');
    const why = ['explain', folder, '--session', session!, '--cell', '0'];
    assert.match(await works(why, dir), 'policy lcp');
    const many = await works([...words, '--seeds', '3', '--resample'], dir);
    assert.match(many, 'difference to reservation');
    assert.match(
      many,
      "Means over 3 seeds with Student's 95 % intervals. Each seed draws its own sessions",
    );
    assert.match(await works(['report', 'cmp'], dir), 'report.html');
  }));

test('nbos experiment validates and runs a file, and --resume repeats no finished run', () =>
  inFolder(async (dir) => {
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    const experiment = {
      name: 'small',
      traces: [{ path: 'mine.csv' }],
      policies: ['reservation', 'notebookos'],
      clusters: [{ hosts: 4 }],
      seeds: 2,
    };
    writeFileSync(join(dir, 'small.json'), JSON.stringify(experiment));
    assert.match(
      await works(['experiment', 'validate', 'small.json'], dir),
      '4 points, 4 distinct runs',
    );
    assert.match(await works(['experiment', 'show', 'small.json'], dir), '4 runs, 0 of them done');
    assert.match(
      await works(['experiment', 'run', 'small.json', '--jobs', '2'], dir),
      '4 performed, 0 found',
    );
    assert.ok(existsSync(join(dir, 'results', 'small', 'results.csv')));
    assert.match(
      await works(['experiment', 'run', 'small.json', '--resume'], dir),
      '0 performed, 4 found',
    );
  }));

test('a custom policy file can be listed, checked and simulated by its path', () =>
  inFolder((dir) => {
    const policy = `export default {
      name: 'shortest-first', summary: 'Shortest job first, a container per execution.',
      defaults: { queueOrder: 'policy' as const }, container: 'execution', commit: 'placement',
      replicated: false, stateRead: 'always', stateWrite: 'critical', deviceLoad: 'each',
      migrates: false, dynamicRequests: true, billing: 'committed',
      order: (a: { expectedMs: number }, b: { expectedMs: number }) => a.expectedMs - b.expectedMs,
    };`;
    writeFileSync(join(dir, 'mine.ts'), policy);
    writeFileSync(join(dir, 'mine.csv'), TIRESIAS);
    assert.match(worksAlone(['policy', 'list'], dir), 'notebookos');
    assert.match(
      worksAlone(['policy', 'check', './mine.ts'], dir),
      /mine\.ts: (\d+) of \1 checks passed/,
    );
    const words = ['simulate', '--trace', 'mine.csv', '--policy', './mine.ts', '--out', 'run'];
    assert.match(worksAlone(words, dir), 'shortest-first');
    const id = readFileSync(join(dir, 'run', 'cells.csv'), 'utf8')
      .split('\n')[1]!
      .split(',')[0]!;
    assert.match(
      worksAlone(['explain', 'run', '--session', id, '--cell', '0'], dir),
      'shortest-first',
    );
    writeFileSync(join(dir, 'mine.ts'), policy.replace('a.expectedMs', '2 * a.expectedMs'));
    const changed = nbos(['explain', 'run', '--session', id, '--cell', '0'], dir);
    assert.match(changed.stdout, /^From the record alone, because .*mine\.ts has changed/m);
  }));

test('nbos prints no error when the reader closes its output pipe early', async () => {
  const child = start(['config', '--json']);
  child.stdout!.once('data', () => child.stdout!.destroy());
  const { stderr } = await ended(child);
  assert.is(stderr, '');
});

test.run();
