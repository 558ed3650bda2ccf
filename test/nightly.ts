// `npm run nightly -- MINUTES [NAME…]`: fresh seeds of the random tests, on a budget of time.
import { execFile } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { delimiter, join } from 'node:path';
import { missingMachine } from './gpu/pretend-machine.ts';
import {
  type Batch,
  failingSeeds,
  type RandomTest,
  SeedBudget,
} from './support/runner/seed-budget.ts';
import { PROJECT_ROOT } from './support/skip.ts';

/** Random lives of whole systems find most faults, and a file with one seed per run the fewest. */
const WEIGHTS = { wholeSystem: 20, manySeeds: 4, oneSeed: 1 };
const WHOLE_SYSTEM = /swarm|storm|like-plain|day/;
/** Leaves room above for a night's seeds, within the 31 bits that the simulator takes. */
const MAX_FIRST_SEED = 2 ** 30;
const MAX_OUTPUT_BYTES = 2 ** 28;

function randomTests(): RandomTest[] {
  const folder = join(PROJECT_ROOT, 'test');
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.test.ts'))
    .sort()
    .flatMap((file) => {
      const text = readFileSync(join(folder, file), 'utf8');
      if (!/from '[\w./]+\/seeds\.ts'/.test(text)) return [];
      const takesCount = text.includes('seedCount(');
      const kind = !takesCount ? 'oneSeed' : WHOLE_SYSTEM.test(file) ? 'wholeSystem' : 'manySeeds';
      return [{ name: file.replace(/\.test\.ts$/, ''), weight: WEIGHTS[kind], takesCount }];
    });
}

/** The arguments with which Node runs this one file. */
function wordsOf(name: string): string[] {
  const program = name.endsWith('.gpu') ? 'gpu/pretend-run.js' : 'run.js';
  return [`dist/test/${program}`, '--file', name];
}

function run({ name, firstSeed, count }: Batch): Promise<{ hasFailed: boolean; output: string }> {
  const env = {
    ...process.env,
    PATH: join(PROJECT_ROOT, '.cache/jupyter/bin') + delimiter + process.env['PATH'],
    NBOS_SEED: String(firstSeed),
    NBOS_SEEDS: String(count),
  };
  const options = { env, cwd: PROJECT_ROOT, maxBuffer: MAX_OUTPUT_BYTES };
  return new Promise((resolve) =>
    execFile(process.execPath, wordsOf(name), options, (error, stdout, stderr) =>
      resolve({ hasFailed: error !== null, output: stdout + stderr }),
    ),
  );
}

const [minutes, ...names] = process.argv.slice(2);
const tests = randomTests().filter(
  ({ name }) => names.length === 0 || names.some((part) => name.includes(part)),
);
if (!(Number(minutes) > 0) || tests.length === 0) {
  console.error("usage: npm run nightly -- MINUTES [PART OF A RANDOM TEST'S NAME …]");
  console.error(`The random tests: ${randomTests().map(({ name }) => ` ${name}`)}`);
  process.exit(2);
}
const endsAt = performance.now() + Number(minutes) * 60_000;
const firstSeed = randomInt(1, MAX_FIRST_SEED);
const budget = new SeedBudget(tests, firstSeed);
const skipped = new Map<string, string>();
const commands: string[] = [];

async function work(): Promise<void> {
  for (;;) {
    const from = performance.now();
    const batch = budget.take(endsAt - from);
    if (batch === undefined) return;
    const { name } = batch;
    if (name.endsWith('.gpu') && missingMachine !== '') {
      skipped.set(name, missingMachine);
      budget.settle(batch, 0, false);
      continue;
    }
    const { hasFailed, output } = await run(batch);
    if (hasFailed) {
      console.log(output);
      for (const seed of failingSeeds(batch, output))
        commands.push(`${seed} node ${wordsOf(name).join(' ')}`);
    } else if (/^0 passed/m.test(output))
      skipped.set(name, /skipped:\n *\d+ +(.*)/.exec(output)?.[1] ?? 'no test ran');
    else console.log(`ok    ${name}  ${batch.count} from seed ${batch.firstSeed}`);
    budget.settle(batch, performance.now() - from, !hasFailed && !skipped.has(name));
  }
}

await Promise.all(Array.from({ length: availableParallelism() }, work));
console.log(`\n  seeds  seconds  (from seed ${firstSeed})`);
for (const { name, seeds, usedMs } of budget.accounts) {
  const note = skipped.get(name) ?? (seeds === 0 ? 'no time was left' : '');
  const cells = [note ? 0 : seeds, Math.round(usedMs / 1000)].map((n) => String(n).padStart(7));
  console.log(`${cells.join('  ')}  ${name}${note && `: skipped, ${note}`}`);
}
console.log(commands.length === 0 ? 'no seed failed' : `repeat with:\n${commands.join('\n')}`);
process.exitCode = Number(commands.length > 0);
