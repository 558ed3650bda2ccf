// needs-debugger
// time-limit: 2700 s
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { assertScenario } from '../../support/scenario-files.ts';
import { PROJECT_ROOT, skipAloud, testWithPart } from '../../support/skip.ts';
import { type Python, pythons, runPython, TORCH_PYTHON } from './python.ts';

const FOLDER = join(PROJECT_ROOT, 'test', 'live', 'helper');
const SCENARIOS = join(FOLDER, 'kernel-scenarios');

const found = await pythons();
const [withTorch] = await pythons([TORCH_PYTHON]);

testWithPart(test, found.length > 0 ? '' : 'no Python with ipykernel', 'a Python is here', () => {
  assert.ok(found.length > 0);
});

for (const usual of found)
  for (const name of readdirSync(SCENARIOS).sort()) {
    const path = join(SCENARIOS, name);
    const scenario = readFileSync(path, 'utf8');
    const lacksTorch = missingFor(scenario, usual).includes('torch');
    const python = lacksTorch ? (withTorch ?? usual) : usual;
    // Its code is a syntax error, or lacks a built-in name, in an earlier Python.
    if (python.minor < Number(/^# from Python 3\.(\d+)$/m.exec(scenario)?.[1])) continue;
    const title = `${name.slice(0, -'.txt'.length)} on ipykernel ${python.ipykernel}`;
    const missing = missingFor(scenario, python);
    if (missing.length > 0) skipAloud(test, title, `${missing.join(' and ')} not installed`);
    else
      test(title, async () => {
        assertScenario(path, await runPython(python.path, [join(FOLDER, 'kernel_pair.py'), path]));
      });
  }

const missingLazy = found.some(({ minor }) => minor >= 15) ? '' : 'no Python 3.15 with ipykernel';

testWithPart(test, missingLazy, 'the helper works where every import is lazy', async () => {
  const path = join(SCENARIOS, 'sentinels.txt');
  const python = found.find(({ minor }) => minor >= 15)!;
  const words = ['PYTHON_LAZY_IMPORTS=all', python.path, join(FOLDER, 'kernel_pair.py'), path];
  assertScenario(path, await runPython('env', words));
});

/** A first line `# needs numpy pandas` names packages that a scenario imports. */
function missingFor(scenario: string, python: Python): string[] {
  const needs = /^# needs (.*)$/m.exec(scenario)?.[1]?.split(' ') ?? [];
  return needs.filter((name) => !python.packages.includes(name));
}

test.run();
