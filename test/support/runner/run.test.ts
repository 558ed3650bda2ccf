import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../skip.ts';

const RUNNER = join(PROJECT_ROOT, 'dist', 'test', 'run.js');
const SKIP = join(PROJECT_ROOT, 'dist', 'test', 'support', 'skip.js');

/** Runs the runner on a folder of the given files; their text starts after the import of uvu. */
function run(files: Record<string, string>, ...words: string[]) {
  const dir = mkdtempSync(join(tmpdir(), 'nbos-runner-'));
  try {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(dir, name)), { recursive: true });
      writeFileSync(join(dir, name), `import { test } from 'uvu';\n${text}\n`);
    }
    writeFileSync(join(dir, 'package.json'), '{"type":"module"}');
    const { stdout, status, signal } = spawnSync(
      process.execPath,
      [RUNNER, '--dir', dir, ...words],
      { encoding: 'utf8', timeout: 60_000 },
    );
    assert.is(signal, null);
    return { lines: stdout.trimEnd().split('\n'), text: stdout, status };
  } finally {
    rmSync(dir, { recursive: true });
  }
}

const GOOD = `test('one', () => {}); test('two', () => {}); test.run();`;

test('counts what passes and ends with the closing line', () => {
  const { lines, status } = run({ 'a.test.js': GOOD, 'deep/b.test.js': GOOD });
  assert.is(lines.at(-1), '4 passed, 0 failed');
  assert.is(status, 0);
});

test('a failing test is counted, shown, and comes with the command that repeats it', () => {
  const { lines, text, status } = run({
    'a.test.js': GOOD,
    'deep/bad.test.js': `test('wrong', () => { throw new Error('six is not nine'); }); test('right', () => {}); test.run();`,
  });
  assert.is(lines.at(-1), '3 passed, 1 failed');
  assert.match(text, 'six is not nine');
  assert.match(text, 'repeat with: npm test -- deep/bad');
  assert.is(status, 1);
});

test('without an NVIDIA GPU the GPU tests fail at once, and say so in one line', () => {
  const env = { ...process.env, PATH: '/nowhere' };
  const { stdout, stderr, status } = spawnSync(process.execPath, [RUNNER, '--gpu'], {
    env,
    encoding: 'utf8',
  });
  assert.is(stdout, '');
  assert.is(
    stderr,
    'no GPU test was run: this machine has no NVIDIA card (there is no nvidia-smi)\n',
  );
  assert.is(status, 1);
});

test('a file without tests fails', () => {
  const { lines, text, status } = run({ 'a.test.js': `test('never run', () => {});` });
  assert.is(lines.at(-1), '0 passed, 1 failed');
  assert.match(text, 'no tests');
  assert.is(status, 1);
});

test('a file that hangs is ended at its own time limit, and shows what failed before', () => {
  const { lines, text } = run({
    'a.test.js': `\n// time-limit: 2 s\n\ntest('wrong', () => { throw new Error('six is not nine'); }); test('for ever', () => new Promise((r) => setInterval(() => r, 1000))); test.run();`,
  });
  assert.is(lines.at(-1), '0 passed, 1 failed');
  assert.match(text, 'not done after 2 s');
  assert.match(text, /FAIL +"wrong"\n +Error: six is not nine/);
});

test('a file that crashes or exits early fails', () => {
  for (const body of [
    'process.exit(0)',
    `setTimeout(() => { throw new Error('late'); }); return new Promise(() => {})`,
  ]) {
    const { lines, text } = run({ 'a.test.js': `test('crash', () => { ${body} }); test.run();` });
    assert.is(lines.at(-1), '0 passed, 1 failed');
    assert.match(text, 'ended without a result');
  }
  assert.is(run({ 'a.test.js': `import './absent.js';` }).status, 1);
});

test('a hook that throws fails its suite, and its error is shown', () => {
  const { lines, text } = run({
    'a.test.js': `test.before(() => { throw new Error('no engine'); }); ${GOOD}`,
  });
  assert.match(text, /FAIL +"a before hook"\n +Error: no engine/);
  assert.is(lines.at(-1), '0 passed, 2 failed');
});

test('open handles do not hold the runner', () => {
  const { lines } = run({ 'a.test.js': `setInterval(() => {}, 1000); ${GOOD}` });
  assert.is(lines.at(-1), '2 passed, 0 failed');
});

test('names what it leaves out', () => {
  const files = {
    'a.test.js': `import { skipAloud } from '${SKIP}'; skipAloud(test, 'on Mars', 'no rocket'); ${GOOD}`,
    'slurm.real.test.js': GOOD,
    'cluster.slow.test.js': GOOD,
  };
  const { text, lines } = run(files);
  assert.match(text, 'left out: a: on Mars: no rocket');
  assert.match(text, 'left out: files that need real parts, npm run test:real: 1');
  assert.match(text, 'left out: files that take long, npm run test:slow: 1');
  assert.is(lines.at(-1), '2 passed, 0 failed');
  const real = run(files, '--real');
  assert.match(real.text, 'ok    slurm.real');
  assert.not.match(real.text, 'ok    a ');
  assert.is(run(files, '--slow', '--real').lines.at(-1), '4 passed, 0 failed');
  assert.match(run(files, 'cluster').text, 'ok    cluster.slow');
});

test('a filter selects files; one that matches nothing fails', () => {
  const files = { 'a.test.js': GOOD, 'b.test.js': GOOD };
  assert.is(run(files, 'b').lines.at(-1), '2 passed, 0 failed');
  assert.is(run(files, 'zebra').status, 1);
});

test('a missing part is skipped aloud, also with CI=true, unless parts are required', () => {
  const dir = mkdtempSync(join(tmpdir(), 'nbos-runner-'));
  writeFileSync(join(dir, 'package.json'), '{"type":"module"}');
  writeFileSync(
    join(dir, 'a.test.js'),
    `import { test } from 'uvu'; import { testWithPart } from '${SKIP}';
     testWithPart(test, 'no Slurm here', 'submits', () => {}); test('other', () => {}); test.run();`,
  );
  const last = (NBOS_REQUIRE_PARTS: string) =>
    spawnSync(process.execPath, [RUNNER, '--dir', dir], {
      encoding: 'utf8',
      env: { ...process.env, CI: 'true', NBOS_REQUIRE_PARTS },
    }).stdout.trimEnd();
  assert.match(
    last(''),
    /left out: a: submits: no Slurm here\n1 skipped:\n +1 +no Slurm here\n1 passed, 0 failed$/,
  );
  assert.match(last('1'), /1 passed, 1 failed$/);
  rmSync(dir, { recursive: true });
});

test('time limits and other marks survive the build', () => {
  const sources = readdirSync(join(PROJECT_ROOT, 'test'), { recursive: true }) as string[];
  const marked = /^\/\/ (time-limit: \d+ s|runs-last|needs-registry|needs-debugger)$/gm;
  for (const source of sources.filter((file) => file.endsWith('.test.ts'))) {
    const marks = readFileSync(join(PROJECT_ROOT, 'test', source), 'utf8').match(marked);
    const built = join(PROJECT_ROOT, 'dist', 'test', source.replace(/\.ts$/, '.js'));
    if (marks) assert.equal(readFileSync(built, 'utf8').match(marked), marks, source);
  }
});

test.run();
