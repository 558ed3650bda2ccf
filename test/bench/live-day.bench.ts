import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { BenchResult } from './bench.ts';
import type { Sample } from './live-day-child.ts';

const NOTEBOOKS = 200;
const LIMIT_MS = 3_600_000;
const IN_MEMORY = '/dev/shm';

/**
 * Whether a system grows over a simulated day.
 *
 * Resident memory grows mostly through fragmentation of V8's heap. The heap itself grows for some
 * days, until each log remembers its limit of 4,096 requests.
 */
export async function run(): Promise<BenchResult[] | string> {
  const child = fileURLToPath(new URL('live-day-child.js', import.meta.url));
  const data = mkdtempSync(join(existsSync(IN_MEMORY) ? IN_MEMORY : tmpdir(), 'nbos-day-'));
  const words = ['--expose-gc', child, data, String(NOTEBOOKS)];
  const ended = spawnSync(process.execPath, words, { encoding: 'utf8', timeout: LIMIT_MS });
  rmSync(data, { recursive: true, force: true });
  if (ended.status !== 0) throw new Error(`the day failed: ${ended.stderr.slice(-2000)}`);
  const samples = ended.stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Sample);
  const [hour, day] = [samples[0]!, samples.at(-1)!];
  const course = (key: keyof Sample): string =>
    samples.map((sample) => sample[key].toFixed(0)).join(' → ');
  const row = (what: string, key: keyof Sample, more = ''): BenchResult => ({
    name: `${NOTEBOOKS} notebooks, a day against its first hour: ${what}`,
    value: day[key] / hour[key],
    unit: 'x',
    target: 1.05,
    less: true,
    note: `${course(key)}${more}`,
  });
  return [
    row('heap and buffers', 'memoryMb', ' MB'),
    row('resident memory', 'residentMb', ` MB, of which V8 keeps free ${course('spareMb')} MB`),
    row('files', 'files', `, of ${course('diskMb')} MB`),
    row('open files', 'openFiles'),
    row('timers', 'timers', `, after ${course('cells')} cells`),
  ];
}
