import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { PROJECT_ROOT } from '../support/skip.ts';
import { type BenchResult, median, RELEASE_LIMIT } from './bench.ts';
import { commandCost } from './processes.ts';

const PAIRS = 3;

/**
 * CPU time of the command and of the warm engine alone, against the last release. A comparison with
 * the build in NBOS_OTHER_BUILD has no goal.
 */
export async function run(): Promise<BenchResult[] | string> {
  const folder = process.env['NBOS_TRACES'] ?? join(PROJECT_ROOT, '..', 'shared', 'traces');
  const trace = join(folder, 'tiresias.csv.gz');
  const other = process.env['NBOS_OTHER_BUILD'] ?? join(PROJECT_ROOT, '.cache', 'release');
  if (!existsSync(trace))
    return 'tiresias.csv.gz is not here; NBOS_TRACES names the folder that has it';
  if (!existsSync(join(other, 'dist')))
    return `${other} is not built; run .ci/install release, or name a built checkout in NBOS_OTHER_BUILD`;
  const goal = process.env['NBOS_OTHER_BUILD'] === undefined && { target: RELEASE_LIMIT };
  const child = fileURLToPath(new URL('./cpu-child.js', import.meta.url));
  const time = (root: string, options: object): number => {
    const words = [child, root, trace, JSON.stringify({ hosts: 80, ...options })];
    return Number(execFileSync(process.execPath, words, { encoding: 'utf8' }));
  };
  const rounds = Array.from({ length: PAIRS }, () => ({
    theirs: time(other, {}),
    kept: time(PROJECT_ROOT, {}),
    reloaded: time(PROJECT_ROOT, { gpuMemory: 'reloaded', idleBufferHosts: 0 }),
  }));
  const note = `the other build: ${median(rounds.map(({ theirs }) => theirs)).toFixed(1)} µs`;
  const command = (root: string): number =>
    commandCost(['simulate', '--trace', trace, '--hosts', '80'], { root }).cpuSeconds;
  const whole = {
    name: 'CPU time of the whole command / that of the other build',
    value: median(Array.from({ length: PAIRS }, () => command(PROJECT_ROOT) / command(other))),
    unit: 'times',
    ...goal,
    less: true,
  };
  const engine = (['kept', 'reloaded'] as const).map((model) => ({
    name: `CPU time for a cell / that of the other build, gpuMemory=${model}`,
    value: median(rounds.map((round) => round[model] / round.theirs)),
    unit: 'times',
    ...goal,
    less: true,
    note,
  }));
  return [whole, ...engine];
}
