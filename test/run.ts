import { type ChildProcess, fork } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { whyNoGpu } from './gpu/device.ts';
import { withoutDebugger } from './support/debugger.ts';
import { inOwnNetwork } from './support/runner/own-network.ts';
import type { FileResult } from './support/runner/run-file.ts';
import { spareCpu } from './support/runner/spare-cpu.ts';
import { TIERS, tierMistakes } from './support/runner/tiers.ts';
import type { EarlyFailure } from './support/runner/watched-uvu.ts';
import type { Skip } from './support/skip.ts';

const USAGE = `node dist/test/run.js [--slow] [--real] [--gpu] [OPTION …] [PART OF A FILE'S NAME …]

Runs test files, each in a process of its own, and ends with the line "N passed, N failed".
Without a kind it runs the quick files; with part of a name, the slow files of that name too.
  --slow      the files of whole systems and long runs (*.slow.test)
  --real      the files that need real parts (*.real.test)
  --gpu       the files that need an NVIDIA card (*.gpu.test); without one it fails at once
  --tier NAME the slow and real files of that tier in test/tiers.json; may be repeated
  --file NAME exactly that file, of whatever kind
  --few-seeds fewer seeds in random tests, as in CI's gate
  --jobs N    files at once (default 4, since many wait more than they work); with --real, more
              files than cores start only while CPU time is spare
  --dir DIR   run the built files below DIR instead of this project's
  --scale N   N times the seeds in random tests, and N times every time limit
  --record    write the seconds of each file that passed to test/times.json
A file raises its time limit with a comment of its own line: // time-limit: 600 s
One that overloads the machine, or whose parts leave ports to chance, runs after the others, with
at most one such file beside it: // runs-last
One that downloads packages keeps NODE_EXTRA_CA_CERTS: // needs-registry
One whose kernels should load debugpy, which slows their start: // needs-debugger`;

const DEFAULT_LIMIT_S = 300;
const LAST_JOBS = 2;
const HERE = dirname(fileURLToPath(import.meta.url));
const TIMES_FILE = resolve(HERE, '..', '..', 'test', 'times.json');

const KINDS = {
  quick: { script: 'npm test', needs: '', jobs: 4 },
  slow: { script: 'npm test', needs: 'take long, npm run test:slow', jobs: 4 },
  real: { script: 'npm run test:real', needs: 'need real parts, npm run test:real', jobs: 4 },
  gpu: { script: 'npm run test:gpu', needs: 'need an NVIDIA card, npm run test:gpu', jobs: 1 },
} as const;
type Kind = keyof typeof KINDS;

interface Options {
  kinds: Kind[];
  tiers: string[];
  fewSeeds: boolean;
  jobs: number | undefined;
  dir: string;
  scale: number;
  record: boolean;
  filters: string[];
  file?: string;
}

interface Outcome {
  readonly name: string;
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
  readonly skips: readonly Skip[];
  /** '' when the file came to an end with a result */
  readonly problem: string;
  readonly output: string;
  readonly seconds: number;
}

function readOptions(words: readonly string[]): Options {
  const options: Options = {
    kinds: [],
    tiers: [],
    fewSeeds: false,
    jobs: undefined,
    dir: HERE,
    scale: 1,
    record: false,
    filters: [],
  };
  const queue = [...words];
  for (let word = queue.shift(); word !== undefined; word = queue.shift()) {
    if (['--slow', '--real', '--gpu'].includes(word)) options.kinds.push(word.slice(2) as Kind);
    else if (word === '--tier') options.tiers.push(queue.shift() ?? '');
    else if (word === '--file') options.file = queue.shift() ?? '';
    else if (word === '--few-seeds') options.fewSeeds = true;
    else if (word === '--jobs') options.jobs = Number(queue.shift());
    else if (word === '--scale') options.scale = Number(queue.shift());
    else if (word === '--record') options.record = true;
    else if (word === '--dir') options.dir = resolve(queue.shift() ?? '');
    else if (word.startsWith('-')) throw new Error(`unknown option ${word}\n\n${USAGE}`);
    else options.filters.push(word);
  }
  if (options.jobs !== undefined && !(Number.isInteger(options.jobs) && options.jobs >= 1))
    throw new Error(`--jobs wants a whole number from 1\n\n${USAGE}`);
  if (!(options.scale >= 1)) throw new Error(`--scale wants a number from 1\n\n${USAGE}`);
  if (!options.tiers.every((tier) => Object.hasOwn(TIERS, tier)))
    throw new Error(`--tier wants one of ${Object.keys(TIERS).join(', ')}`);
  if (options.file !== undefined) options.kinds = [kindOf(`${options.file}.test.js`)];
  if (options.kinds.length === 0 && options.tiers.length > 0) options.kinds = ['slow', 'real'];
  if (options.kinds.length === 0)
    options.kinds = options.filters.length > 0 ? ['quick', 'slow'] : ['quick'];
  return options;
}

/**
 * Built test files in order of name; those whose source is gone are leftovers of an older build.
 */
function testFiles(dir: string): string[] {
  const sources = dir === HERE ? resolve(HERE, '..', '..', 'test') : undefined;
  return (readdirSync(dir, { recursive: true }) as string[])
    .filter((file) => file.endsWith('.test.js'))
    .filter((file) => !sources || existsSync(join(sources, file.replace(/\.js$/, '.ts'))))
    .map((file) => join(dir, file))
    .sort();
}

function limitSeconds(file: string): number {
  const marked = /^\/\/ time-limit: (\d+) s$/m.exec(readFileSync(file, 'utf8'));
  return marked ? Number(marked[1]) : DEFAULT_LIMIT_S;
}

type Mark = 'runs-last' | 'needs-registry' | 'needs-debugger' | 'own-network';

function isMarked(file: string, mark: Mark): boolean {
  return readFileSync(file, 'utf8').split('\n').includes(`// ${mark}`);
}

function kindOf(file: string): Kind {
  return (/\.(slow|real|gpu)\.test\.js$/.exec(file)?.[1] as Kind | undefined) ?? 'quick';
}

/** Name of a file → the seconds that it took when it was last recorded. */
function recordedTimes(): Record<string, number> {
  return JSON.parse(readFileSync(TIMES_FILE, 'utf8'));
}

/** Keeps the times of the other files, unless they are gone. */
function recordTimes(outcomes: readonly Outcome[], names: readonly string[]): void {
  const times = recordedTimes();
  for (const { name, failed, seconds } of outcomes)
    if (failed === 0) times[name] = Number(seconds.toFixed(1));
  const kept = Object.fromEntries(names.map((name) => [name, times[name]]));
  writeFileSync(TIMES_FILE, `${JSON.stringify(kept, null, 2)}\n`);
}

function environmentOf(file: string, { scale, fewSeeds }: Options): NodeJS.ProcessEnv {
  const env: NodeJS.ProcessEnv = { ...process.env, NBOS_SCALE: String(scale) };
  if (fewSeeds) env['NBOS_FEW_SEEDS'] = '1';
  // Each Node process parses these certificates for 0.1 s, and few tests reach a registry.
  if (!isMarked(file, 'needs-registry')) delete env['NODE_EXTRA_CA_CERTS'];
  if (!isMarked(file, 'needs-debugger')) env['PYTHONPATH'] = withoutDebugger(env['PYTHONPATH']);
  // NumPy's idle threads spin for 2^N cycles. The default costs each import 0.1 s of CPU time.
  env['OPENBLAS_THREAD_TIMEOUT'] ??= '16';
  return env;
}

const running = new Set<ChildProcess>();
/** ms that a file may take to exit once its results are there */
const ENDING_MS = 20_000;

/** Runs one file to its end, its crash or its time limit. */
function runFile(file: string, name: string, options: Options): Promise<Outcome> {
  const limit = limitSeconds(file) * options.scale;
  const started = performance.now();
  // Its own process group, so that what a test started ends with it.
  const child = fork(join(HERE, 'support/runner/run-file.js'), [file], {
    silent: true,
    detached: true,
    env: environmentOf(file, options),
    ...(isMarked(file, 'own-network') && inOwnNetwork()),
  });
  running.add(child);
  const pieces: Buffer[] = [];
  child.stdout?.on('data', (piece: Buffer) => pieces.push(piece));
  child.stderr?.on('data', (piece: Buffer) => pieces.push(piece));
  let result: FileResult | undefined;
  let earlyFailures = '';
  let late = false;
  let timer = setTimeout(() => {
    late = true;
    endGroup(child);
  }, limit * 1000);
  child.on('message', (message: FileResult | EarlyFailure) => {
    if ('failure' in message) {
      earlyFailures += message.failure;
      return;
    }
    result = message;
    clearTimeout(timer);
    // Node can deadlock in process.exit() while V8 compiles in the background.
    timer = setTimeout(() => endGroup(child), ENDING_MS);
  });
  return new Promise((done) => {
    child.on('exit', (code, signal) => {
      clearTimeout(timer);
      running.delete(child);
      endGroup(child);
      const seconds = (performance.now() - started) / 1000;
      // Output may still be in the pipe; a grandchild that holds it open must not keep us waiting.
      setTimeout(() => {
        const problem = problemOf(result, late ? limit : 0, code, signal);
        const { passed, failed, skipped, skips } = result ?? EMPTY;
        const counts = { passed, failed: problem && failed === 0 ? 1 : failed, skipped, skips };
        const output = Buffer.concat(pieces).toString() + (result ? '' : earlyFailures);
        done({ name, ...counts, problem, output, seconds });
      }, 20);
    });
  });
}

const EMPTY: FileResult = { passed: 0, failed: 0, skipped: 0, skips: [] };

function problemOf(
  result: FileResult | undefined,
  lateAfter: number,
  code: number | null,
  signal: NodeJS.Signals | null,
): string {
  if (result) {
    if (result.passed + result.failed + result.skipped > 0) return '';
    return 'no tests: is test.run() missing at the end?';
  }
  if (lateAfter > 0) return `not done after ${lateAfter} s, its time limit`;
  return `ended without a result: ${signal ? `signal ${signal}` : `exit code ${code}`}`;
}

function endGroup(child: ChildProcess): void {
  try {
    if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
  } catch {
    // The group is gone already.
  }
}

function report(outcome: Outcome, kind: Kind): void {
  const { name, passed, failed, skipped, problem, output, seconds } = outcome;
  const left = skipped > 0 ? `, ${skipped} skipped` : '';
  const took = `${seconds.toFixed(1)} s`;
  if (failed === 0) {
    process.stdout.write(`ok    ${name}  ${passed} passed${left}  ${took}\n`);
    return;
  }
  process.stdout.write(
    `FAIL  ${name}  ${passed} passed, ${failed} failed${left}  ${took}\n${problem && `  ${problem}\n`}` +
      `${output.trimEnd()}\n  repeat with: ${KINDS[kind].script} -- ${name}\n`,
  );
}

/** What of a file's output says which test failed and why: a log is often kept from its end only. */
function failuresOf({ output, problem }: Outcome): string {
  const lines = output.split('\n');
  const first = lines.findIndex((line) => /^\s*FAIL\s/.test(line.replace(ANSI, '')));
  return first < 0 ? `  ${problem}\n` : `${lines.slice(first, first + FAILURE_LINES).join('\n')}\n`;
}

/** One line for each reason, the most frequent first. A reason says what to install. */
function skipsByReason(outcomes: readonly Outcome[]): string {
  const counts = new Map<string, number>();
  for (const { reason } of outcomes.flatMap(({ skips }) => skips))
    counts.set(reason, (counts.get(reason) ?? 0) + 1);
  return [...counts]
    .sort(([, a], [, b]) => b - a)
    .map(([reason, count]) => `${String(count).padStart(5)}  ${reason}\n`)
    .join('');
}

const FAILURE_LINES = 30;
// biome-ignore lint/suspicious/noControlCharactersInRegex: colours begin with the escape character
const ANSI = /\x1b\[[0-9;]*m/g;

async function runAll(options: Options): Promise<boolean> {
  const nameOf = (file: string): string =>
    relative(options.dir, file)
      .replace(/\.test\.js$/, '')
      .split(sep)
      .join('/');
  const wanted = (file: string): boolean =>
    options.filters.length === 0 || options.filters.some((part) => nameOf(file).includes(part));
  const { kinds, tiers } = options;
  const isInTier = (file: string): boolean =>
    tiers.length === 0 || tiers.some((tier) => TIERS[tier]!.tests.includes(nameOf(file)));
  const built = testFiles(options.dir);
  const mistakes = tiers.length > 0 ? tierMistakes(TIERS, built.map(nameOf)) : [];
  if (mistakes.length > 0) throw new Error(mistakes.join('\n'));
  const named = built.filter((file) => (options.file ?? nameOf(file)) === nameOf(file));
  const all = named.filter(wanted).filter(isInTier);
  const files = all.filter((file) => kinds.includes(kindOf(file)));
  // The longest files begin first, so that none is left over at the end.
  const times = recordedTimes();
  const length = (file: string): number => times[nameOf(file)] ?? DEFAULT_LIMIT_S;
  const longestFirst = files.toSorted((a, b) => length(b) - length(a));
  const outcomes: Outcome[] = [];
  const runQueue = async (queue: string[], jobs: number): Promise<void> => {
    const active = new Set<Promise<void>>();
    // Kernels run at a low priority, and miss real timeouts when other files use all the CPU time.
    const always = kinds.includes('real') ? availableParallelism() : jobs;
    for (const file of queue) {
      if (active.size >= jobs) await Promise.race(active);
      while (active.size >= always) if (await Promise.race([spareCpu(), ...active])) break;
      const run = runFile(file, nameOf(file), options).then((outcome) => {
        active.delete(run);
        outcomes.push(outcome);
        report(outcome, kindOf(file));
      });
      active.add(run);
    }
    await Promise.all(active);
  };
  const jobs = options.jobs ?? Math.min(...kinds.map((kind) => KINDS[kind].jobs));
  const last = longestFirst.filter((file) => isMarked(file, 'runs-last'));
  const first = longestFirst.filter((file) => !last.includes(file));
  await runQueue(first, jobs);
  await runQueue(last, Math.min(jobs, LAST_JOBS));
  for (const { name, skips } of outcomes)
    for (const skip of skips)
      process.stdout.write(`left out: ${name}: ${skip.name}: ${skip.reason}\n`);
  if (kinds.includes('quick'))
    for (const [kind, { needs }] of Object.entries(KINDS)) {
      const left = all.filter((file) => kindOf(file) === kind && !files.includes(file));
      if (left.length > 0) process.stdout.write(`left out: files that ${needs}: ${left.length}\n`);
    }
  if (options.record) recordTimes(outcomes, built.map(nameOf));
  if (files.length === 0) process.stdout.write('no test file matches\n');
  const passed = outcomes.reduce((sum, outcome) => sum + outcome.passed, 0);
  const failed = outcomes.reduce((sum, outcome) => sum + outcome.failed, 0);
  const skipped = outcomes.reduce((sum, outcome) => sum + outcome.skipped, 0);
  const broken = failed > 0 || files.length === 0;
  for (const outcome of outcomes.filter((each) => each.failed > 0))
    process.stdout.write(`failed: ${outcome.name}\n${failuresOf(outcome)}`);
  if (skipped > 0) process.stdout.write(`${skipped} skipped:\n${skipsByReason(outcomes)}`);
  process.stdout.write(`${passed} passed, ${files.length === 0 ? 1 : failed} failed\n`);
  return !broken;
}

for (const signal of ['SIGINT', 'SIGTERM'] as const)
  process.on(signal, () => {
    for (const child of running) endGroup(child);
    process.exit(130);
  });
try {
  const options = readOptions(process.argv.slice(2));
  const missing = options.kinds.includes('gpu') ? await whyNoGpu() : '';
  if (missing === '') process.exitCode = (await runAll(options)) ? 0 : 1;
  else {
    process.stderr.write(`no GPU test was run: ${missing}\n`);
    process.exitCode = 1;
  }
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exitCode = 2;
}
