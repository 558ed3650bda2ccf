import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { inFolder } from '../cli/nbos.ts';
import { PROJECT_ROOT } from '../support/skip.ts';
import { addToSnapshot } from './snapshot.ts';
import { type Build, SLOW_SURFACES, SURFACES } from './surface.ts';

const USAGE = `node dist/test/compat/record-simulator.js CHECKOUT COMMIT

Has the built checkout of a release write one of each of the simulator's stored formats to
test/data/releases/COMMIT/simulator, and adds its commands, options, exports and results to the
snapshots. Run it once for each release.`;

/** A fixed place, because run.json keeps the absolute path of its trace. */
const WORK = '/tmp/nbos-release';

/** Few samples in timeline.csv keep the files small. */
const CONFIG = { hosts: 8, timelineMs: 1_200_000, scaleInHoldMs: '5min' };
const EXPERIMENT = {
  name: 'stored',
  traces: [{ path: 'trace' }],
  policies: ['reservation', 'notebookos'],
  clusters: [{ hosts: 8, timelineMs: CONFIG.timelineMs }],
  seeds: 2,
};

function buildAt(root: string): Build {
  const program = join(root, JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).bin.nbos);
  const nbos = async (line: string, cwd: string) =>
    execFileSync(process.execPath, [program, ...line.split(' ')], { cwd, encoding: 'utf8' });
  return { root, nbos };
}

async function writeData({ nbos }: Build, target: string): Promise<void> {
  const save = (name: string, value: unknown) =>
    writeFileSync(join(WORK, name), `${JSON.stringify(value, null, 2)}\n`);
  mkdirSync(WORK);
  try {
    save('config.json', CONFIG);
    save('experiment-file.json', EXPERIMENT);
    const common = '--trace trace --config config.json --quiet';
    await nbos('trace synthesize --sessions 4 --hours 2 --out trace --quiet', WORK);
    await nbos(`simulate ${common} --window 90min --from 10min --events --out run`, WORK);
    await nbos(`compare ${common} --policies lcp,reservation --out comparison`, WORK);
    await nbos('experiment run experiment-file.json --out experiment --quiet', WORK);
    save('every-option.json', JSON.parse(readFileSync(join(WORK, 'run/run.json'), 'utf8')).config);
    rmSync(target, { recursive: true, force: true });
    // No program reads report.html, and it repeats every figure.
    cpSync(WORK, target, { recursive: true, filter: (path) => !path.endsWith('report.html') });
  } finally {
    rmSync(WORK, { recursive: true });
  }
}

const [checkout, commit] = process.argv.slice(2);
if (checkout === undefined || commit === undefined) {
  process.stderr.write(`${USAGE}\n`);
  process.exit(2);
}
const build = buildAt(resolve(checkout));
await writeData(build, join(PROJECT_ROOT, 'test', 'data', 'releases', commit, 'simulator'));
for (const [name, entriesOf] of Object.entries({ ...SURFACES, ...SLOW_SURFACES }))
  await inFolder(async (scratch) => addToSnapshot(name, await entriesOf(build, scratch)));
