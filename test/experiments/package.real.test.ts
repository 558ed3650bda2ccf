// time-limit: 1800 s
// needs-registry
import { execFileSync } from 'node:child_process';
import {
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../support/skip.ts';
import { dataFile, put, scratchFolder } from '../traces/scratch.ts';

const SCRATCH = scratchFolder();
const PREFIX = join(SCRATCH, 'prefix');
const PROJECT = join(SCRATCH, 'project');

function call(program: string, words: readonly string[], cwd: string): string {
  // npm's own settings of an outer `npm test` would point the inner npm at this project.
  const outer = Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name));
  const env = Object.fromEntries(outer);
  return execFileSync(program, words, { cwd, env, encoding: 'utf8', timeout: 540_000 });
}

/** A Git repository with the files of this checkout as they are now. */
function repository(): string {
  const folder = join(SCRATCH, 'repository');
  const listed = call('git', ['ls-files', '-z', '-co', '--exclude-standard'], PROJECT_ROOT);
  for (const file of listed.split('\0'))
    if (file !== '' && existsSync(join(PROJECT_ROOT, file)))
      cpSync(join(PROJECT_ROOT, file), join(folder, file), { verbatimSymlinks: true });
  call('git', ['init', '--quiet'], folder);
  call('git', ['add', '.'], folder);
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@example.org'];
  call('git', [...author, 'commit', '--quiet', '--no-gpg-sign', '-m', 'All'], folder);
  return folder;
}

/** Runs the manual's commands as printed, but without sudo and into PREFIX. */
function installWith(npm: string): void {
  const manual = readFileSync(join(PROJECT_ROOT, 'docs/deploying.md'), 'utf8');
  const printed = /```sh\n(.*?)```/s.exec(manual)![1]!;
  for (const name of readdirSync(SCRATCH)) rmSync(join(SCRATCH, name), { recursive: true });
  const script = `
    export PATH=${PREFIX}/bin:${INSTALLERS}/npm@${npm}/node_modules/.bin:$PATH
    export CC=/nonexistent CXX=/nonexistent npm_config_nodedir=/nonexistent
    export npm_config_prefix=${PREFIX} npm_config_prefer_offline=true
    export npm_config_audit=false npm_config_loglevel=error
    npm --version
    ${printed.replace('URL', repository()).replace('sudo ', '')}
    nbos doctor --python /nonexistent --data ${SCRATCH}/data || true`;
  const output = call('bash', ['-ec', script], SCRATCH);
  assert.ok(output.startsWith(`${npm}.`), output);
  assert.match(output, /ok +node +Node/, 'the native add-ons load');
}

const INSTALLERS = join(PROJECT_ROOT, '.cache/installers');
const missing = existsSync(INSTALLERS) ? '' : '.ci/install installers';

for (const npm of ['11', '12'])
  testWithPart(
    test,
    missing,
    `npm ${npm} installs a script's library, its types and the command`,
    async () => {
      installWith(npm);
      checkPackage();
    },
  );

function checkPackage(): void {
  const installed = join(PREFIX, 'lib', 'node_modules', 'notebookos');
  const shipped = (readdirSync(installed, { recursive: true }) as string[]).filter(
    (path) => !path.startsWith('node_modules'),
  );
  for (const needed of [
    'dist/cli/main.js',
    'dist/bundle/program.js',
    'dist/bundle/program.js.map',
    'dist/experiments/index.d.ts',
    'dist/experiments/run/worker.js',
    'dist/chart/Chart.yaml',
    'dist/chart/rules.yml',
    'experiments/run/slurm-array.sh',
    'experiments/run/kubernetes-indexed-job.yaml',
    'docs/operating.md',
    'CHANGELOG.md',
    'README.md',
    'LICENSE',
  ])
    assert.ok(shipped.includes(needed), `${needed} is in the package`);
  assert.ok(shipped.some((path) => /^dist\/chart\/dashboards\/.*\.json$/.test(path)));
  assert.equal(
    shipped.filter((path) => /\.(csv|csv\.gz|tsbuildinfo)$/.test(path)),
    [],
    'no data of others and no state of the compiler is in the package',
  );

  put(join(PROJECT, 'package.json'), '{ "name": "elsewhere", "private": true, "type": "module" }');
  mkdirSync(join(PROJECT, 'node_modules'));
  symlinkSync(installed, join(PROJECT, 'node_modules', 'notebookos'));
  const example = join(installed, 'dist', 'experiments', 'examples', 'policy-report.js');
  copyFileSync(example, join(PROJECT, 'report.js'));
  const imported = [...readFileSync(join(PROJECT, 'report.js'), 'utf8').matchAll(/from '(.*)'/g)];
  assert.equal(
    imported.map(([, name]) => name),
    ['node:fs', 'notebookos'],
  );
  const trace = dataFile('tiresias-small.csv');
  call(process.execPath, ['report.js', trace, 'report.csv', 'reservation', 'notebookos'], PROJECT);
  const lines = readFileSync(join(PROJECT, 'report.csv'), 'utf8').trimEnd().split('\n');
  assert.match(lines[0]!, /^policy,hosts,gpu_hours,gpu_hours_difference/);
  assert.equal(
    lines.slice(1).map((line) => line.split(',')[0]),
    ['reservation', 'notebookos'],
  );
  assert.is(Number(lines[1]!.split(',')[3]), 0, 'the first differs from itself by nothing');

  checkTypes();
  checkWorkers();
}

function checkTypes(): void {
  put(
    join(PROJECT, 'typed.ts'),
    `import { compare, loadTrace, simulate, type RunResult } from 'notebookos';
import type { Policy } from 'notebookos/policy';
const { trace } = await loadTrace('x');
const run: RunResult = await simulate({ trace, policy: 'lcp', config: { hosts: 3 } });
const policies: (string | Policy)[] = ['lcp'];
const compared = await compare({ trace, policies });
export const value: number = compared.policies[0]!.measures[0]!.value.mean;
export const summary: string | number | undefined = run.summary['cost'];
`,
  );
  const compiler = join(PROJECT_ROOT, 'node_modules', '.bin', 'tsc');
  const options = ['--noEmit', '--strict', '--module', 'nodenext'];
  call(
    compiler,
    [...options, '--target', 'es2025', '--lib', 'es2025', '--types', '', 'typed.ts'],
    PROJECT,
  );
}

/** Workers and a policy in TypeScript are found where the package is installed. */
function checkWorkers(): void {
  const policies = ['lcp', './mine.ts'];
  mkdirSync(join(PROJECT, 'sub'));
  put(
    join(PROJECT, 'sub', 'mine.ts'),
    `import type { Policy } from 'notebookos/policy';
export default { name: 'mine', summary: 'Never moves.', defaults: {}, container: 'session',
  commit: 'placement', replicated: false, stateRead: 'never', stateWrite: 'none',
  deviceLoad: 'once', migrates: false, dynamicRequests: false, billing: 'reserved',
} satisfies Policy;
`,
  );
  put(
    join(PROJECT, 'sub', 'experiment.json'),
    JSON.stringify({ name: 'there', traces: [{ path: dataFile('tiresias-small.csv') }], policies }),
  );
  call(
    join(PREFIX, 'bin', 'nbos'),
    ['experiment', 'run', 'sub/experiment.json', '--out', 'out', '--quiet'],
    PROJECT,
  );
  const rows = readFileSync(join(PROJECT, 'out', 'results.csv'), 'utf8')
    .trimEnd()
    .split('\n');
  assert.is(rows.length, 3);
  assert.ok(existsSync(join(PROJECT, 'out', 'report.html')));
}

test.run();
