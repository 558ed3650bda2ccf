import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { runPython } from './python.ts';

const PARTS = ['jupyter', 'libraries-3.14', 'old-pythons/3.11'];
const PYTHONS = PARTS.map((part) => join(PROJECT_ROOT, '.cache', part, 'bin/python'));
const missing = PYTHONS.every(existsSync)
  ? ''
  : 'no three Pythons (.ci/install jupyter libraries-3.14 old-pythons)';

const scenario = (first: string, other: string): string => `cell
import sys; sys.path.append('/elsewhere')
n = 7
def answer(): return n * 6
class Net:
    def predict(self): return self.weight
net = Net(); net.weight = 5

wake ${other}

cell
import colorsys; print('new', n, '/elsewhere' in sys.path)
answer()

wake ${first}

cell
print('back', answer(), net.predict())
`;

testWithPart(test, missing, 'code of another Python waits, and returns with its own', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-python-'));
  const [first, other] = PYTHONS as [string, string];
  try {
    writeFileSync(join(folder, 'scenario.txt'), scenario(first, other));
    const pair = join(PROJECT_ROOT, 'test/live/helper/kernel_pair.py');
    const shown = await runPython(first, [pair, join(folder, 'scenario.txt')]);
    assert.match(shown, /^new 7 True$/m);
    assert.match(shown, /Python was 3\.\d+\.\d+ and is 3\.14\.\d+/);
    assert.match(shown, /`Net`, `answer`, `net` could not be loaded .* this is Python 3\.14/);
    assert.match(shown, /^NotCarriedError: the value of answer/m);
    assert.match(shown, /^back 42 5$/m);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

const DUMP = `import marshal
source = 'def answer(): return n * 6\\ndef show(x): print([each.name for each in x])'
codes = [each for each in compile(source, '', 'exec').co_consts if hasattr(each, 'co_code')]
print(*(marshal.dumps(each, 2).hex() for each in codes))`;
const LOAD = `import runpy, sys
code = runpy.run_path(sys.argv[1])
for text in sys.argv[2:]:
    try: print(code['load_code'](bytes.fromhex(text)).co_name)
    except code['OtherPython']: print('refused')`;

testWithPart(test, missing, 'code that release 0.4.0 saved loads only in its Python', async () => {
  const file = join(PROJECT_ROOT, 'live/helper/nbos_helper/wire/code.py');
  for (const writer of PYTHONS) {
    const codes = (await runPython(writer, ['-c', DUMP])).trim().split(' ');
    for (const reader of PYTHONS) {
      const shown = await runPython(reader, ['-c', LOAD, file, ...codes]);
      const expected = reader === writer ? 'answer\nshow\n' : 'refused\nrefused\n';
      assert.is(shown, expected, `from ${writer} to ${reader}`);
    }
  }
});

test.run();
