// npm's `prepare` step, which runs after `npm ci`, before `npm pack`, and in the temporary clone of
// `npm install git+…`. It is JavaScript because nothing is compiled yet.
import { execSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { join } from 'node:path';

/** Unlike `npm ci`, `npm pack` ignores `engines`. Node 12 must be able to parse this file. */
function refuseOldNode() {
  const { node } = JSON.parse(readFileSync('package.json', 'utf8')).engines;
  const oldest = node.replace('>=', '');
  if (process.versions.node.localeCompare(oldest, 'en', { numeric: true }) >= 0) return;
  console.error(
    `${process.execPath} is Node ${process.versions.node}, which is too old for NotebookOS.\n` +
      `Install Node ${oldest} or later, from https://nodejs.org/en/download, and try again.`,
  );
  process.exit(1);
}

/** @param {string} command */
function run(command) {
  // `npm pack --json` owns standard output.
  execSync(command, { stdio: ['ignore', process.stderr, process.stderr] });
}

/**
 * `npm install -g git+…` hands `--global` on to the install that should fetch the build tools into
 * its temporary clone. That install fetches nothing, and replaces the package's global directory
 * by a link to the clone, which npm deletes afterwards. This puts the directory back.
 *
 * package.json bundles one small dependency for the same reason: npm unpacks a package with a
 * bundle before its other dependencies, so none of them is being written to that directory now.
 */
function undoGlobalLink() {
  const { npm_config_global, npm_config_global_prefix, _PACOTE_NO_PREPARE_ } = process.env;
  if (npm_config_global !== 'true' || !npm_config_global_prefix || !_PACOTE_NO_PREPARE_) return;
  const installed = join(npm_config_global_prefix, 'lib', 'node_modules', 'notebookos');
  if (!existsSync(installed) || realpathSync(installed) !== realpathSync('.')) return;
  rmSync(installed);
  mkdirSync(installed);
}

/** A clone that only makes the package needs neither the tests nor a type check. */
function build() {
  const isFirstPack = process.env.npm_command === 'pack' && !existsSync('dist');
  if (!process.env._PACOTE_NO_PREPARE_ && !isFirstPack) return run('npm run build --global=false');
  run('tsc -b cli web --noCheck && npm run page --global=false && node cli/bundle.mjs');
}

/** Without this link `npx nbos` in a checkout would look the name up in the registry. */
function linkCommand() {
  const link = join('node_modules', '.bin', 'nbos');
  rmSync(link, { force: true });
  symlinkSync(join('..', '..', 'dist', 'cli', 'main.js'), link);
  chmodSync(join('dist', 'cli', 'main.js'), 0o755);
}

/** The chart links to the dashboards and rules of live/monitoring, and npm packs no links. */
function copyChart() {
  const chart = join('dist', 'chart');
  rmSync(chart, { recursive: true, force: true });
  cpSync(join('live', 'kubernetes'), chart, {
    recursive: true,
    dereference: true,
    filter: (path) => !path.endsWith('README.md'),
  });
}

undoGlobalLink();
refuseOldNode();
if (!existsSync(join('node_modules', '.bin', 'tsc')))
  run('npm ci --global=false --include=dev --ignore-scripts --dry-run=false --no-audit --no-fund');
build();
linkCommand();
copyChart();
