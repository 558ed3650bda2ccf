import { cpSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { NbosError } from '../../core/errors.ts';
import { type LoadOptions, loadTrace } from '../../traces/formats/load.ts';
import { validateTrace } from '../../traces/native/validate.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { readConfigFile } from '../../util/config/config.ts';
import { Dice } from '../core/random-run.ts';
import { FIRST_SEED, seedCount } from '../support/seeds.ts';
import { dataFile, put, refuses, scratchFolder } from './scratch.ts';

const COUNT = seedCount(1_000);
const folder = scratchFolder();
const TOKENS = [
  ...['', '"', '""', ',', ';', '|', '\t', ' ', '\n', '\r', '\0', '\xff', '\xef\xbb\xbf', '\\'],
  ...[
    '{',
    '}',
    '[',
    ']',
    ':',
    'null',
    'true',
    '{}',
    '[]',
    '[[]]',
    '[null]',
    '"__proto__"',
    'constructor',
  ],
  ...['-1', '0', '0.5', '1e308', '1e999', '9007199254740993', '4294967296', 'NaN', 'Infinity'],
  ...['0000-00-00', '9999-12-31T23:59:59Z', '1969-12-31T00:00:00Z', '99:99:99', 'gres/gpu=1e99'],
];

/** Changes a few places: a byte, a word, a line, or the end. */
function mutated(dice: Dice, bytes: Buffer): Buffer {
  let text = bytes.toString('latin1');
  for (let left = dice.between(1, 3); left > 0; left--) {
    const at = dice.between(0, text.length);
    const [before, after] = [text.slice(0, at), text.slice(at)];
    const token = dice.of(TOKENS);
    text = dice.of([
      () => before + token + after,
      () => before + String.fromCharCode(dice.between(0, 255)) + after.slice(1),
      () => before + after.slice(dice.between(1, 40)),
      () => before + after.replace(/[\w.:-]+/, () => token),
      () =>
        before +
        after.replace(/(?<=: ?)("[^"]*"|[\d.]+|\{[^{}]*\}|\[[^[\]]*\])/, () => token || '""'),
      () => before + after.replace(/\d+(\.\d+)?/, () => token),
      () => before + after.replace(/\n.*/, '$&$&'),
      () => before,
    ])();
  }
  return Buffer.from(text, 'latin1');
}

const inFolder = (name: string) =>
  readdirSync(dataFile(name)).map((each) => dataFile(join(name, each)));
const isSmall = (path: string) => statSync(path).isFile() && statSync(path).size < 20_000;
const SAMPLES = ['jobs', 'sites', '.'].flatMap(inFolder).filter(isSmall);
const HUB = dataFile('sites/jupyterhub-events.jsonl');
const METRICS = JSON.stringify({
  data: {
    result: [
      {
        metric: { pod: 'jupyter-u1' },
        values: [
          [1709542800, '5'],
          [1709542860, '0'],
        ],
      },
    ],
  },
});

/** Damages one input of one of the parsers; returns how to read it. */
function damaged(dice: Dice, native: string): () => Promise<unknown> {
  const load = (path: string, options: LoadOptions) => async () =>
    validateTrace((await loadTrace(path, options)).trace);
  const options: LoadOptions = { badRows: dice.of(['error', 'drop'] as const), gpuTres: '1002' };
  const path = join(folder, 'input');
  if (dice.chance(5))
    return load(HUB, { gpuMetrics: put(path, mutated(dice, Buffer.from(METRICS))) });
  if (dice.chance(5)) {
    put(
      path,
      mutated(dice, readFileSync(dataFile('releases/9af94fa/simulator/every-option.json'))),
    );
    return async () => readConfigFile(path);
  }
  if (dice.chance(10)) {
    const copy = join(folder, 'copy');
    cpSync(native, copy, { recursive: true });
    const part = join(copy, dice.of(readdirSync(native).sort()));
    put(part, mutated(dice, readFileSync(part)));
    return load(copy, options);
  }
  const bytes = readFileSync(dice.of(SAMPLES));
  put(path, mutated(dice, dice.chance(5) ? gzipSync(bytes) : bytes));
  const columns = dice.chance(15)
    ? dice.of(['submit=2,duration=3,gpus=4', 'submit=Submit,end=End'])
    : '';
  return load(path, { ...options, columns });
}

test(`${COUNT} damaged inputs from seed ${FIRST_SEED} give a trace or a clear error`, async () => {
  const native = join(folder, 'native');
  writeNativeTrace((await loadTrace(dataFile('sites/sacct.json'))).trace, native);
  const failures: string[] = [];
  let accepted = 0;
  for (let seed = FIRST_SEED; seed < FIRST_SEED + COUNT && failures.length < 10; seed++) {
    try {
      await damaged(new Dice(seed), native)();
      accepted++;
    } catch (error) {
      if (error instanceof NbosError && error.code !== 'invariant-violated') continue;
      const where = (error as Error).stack!.split('\n').slice(0, 3).join(' ');
      failures.push(`NBOS_SEED=${seed} npm test -- traces/fuzz  # ${where}`);
    }
  }
  assert.is(failures.join('\n'), '');
  assert.ok(COUNT < 100 || accepted > COUNT / 20, 'hardly any input got past the header');
});

test('JSON that nests too deep is refused, wherever it is read', async () => {
  const deep = `${'{"a":'.repeat(100_000)}1${'}'.repeat(100_000)}`;
  for (const text of [deep, `[${deep}]`, `{"a":1}\n${deep}\n`, `{"sessions":[${deep}]}`])
    await refuses(
      () => loadTrace(put(join(folder, 'deep'), text)),
      'file-corrupt',
      /more than 200 levels/,
    );
  put(join(folder, 'deep-trace', 'trace.json'), `{"format":${deep}}`);
  await refuses(
    () => loadTrace(join(folder, 'deep-trace')),
    'file-corrupt',
    /more than 200 levels/,
  );
  assert.throws(
    () => readConfigFile(put(join(folder, 'deep'), `{"hosts":${deep}}`)),
    /more than 200 levels/,
  );
});

test.run();
