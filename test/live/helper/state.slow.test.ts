// time-limit: 600 s
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { TORCH_PYTHON } from './python.ts';
import { parseScenarios, runScenario, type Scenario, Side } from './state-scenario.ts';

const FOLDER = join(PROJECT_ROOT, 'test/live/helper/scenarios');
const WORKER = join(PROJECT_ROOT, 'test/live/helper/state_worker.py');
/** NBOS_PYTHON, else the first of these that has what a scenario needs */
const PYTHONS = [
  process.env['NBOS_PYTHON'] ?? 'python3',
  'python3',
  TORCH_PYTHON,
  '/usr/bin/python3',
];

const found = new Map<string, string>();

/** A Python that can run the scenario, '' for none. */
function pythonFor(scenario: Scenario): string {
  const key = [scenario.oldest, ...scenario.needs].join(' ');
  if (!found.has(key)) found.set(key, PYTHONS.find((each) => canRun(each, scenario)) ?? '');
  return found.get(key)!;
}

function canRun(python: string, { needs, oldest }: Scenario): boolean {
  const version = oldest.replace('.', ',');
  const code = `import ${['sys', ...needs]}; assert sys.version_info >= (${version},)`;
  return spawnSync(python, ['-c', code], { timeout: 60_000 }).status === 0;
}

const suites: { run(): void }[] = [];
for (const file of readdirSync(FOLDER).sort()) {
  const scenarios = parseScenarios(readFileSync(join(FOLDER, file), 'utf8'));
  const test = suite(`state/${file}`);
  let blobs: string;
  const sides = new Map<string, Side[]>();
  test.before(() => {
    blobs = mkdtempSync(join(tmpdir(), 'nbos-state-'));
  });
  test.after(() => {
    for (const side of [...sides.values()].flat()) side.stop();
    rmSync(blobs, { recursive: true, force: true });
  });
  const sidesFor = (scenario: Scenario, python: string): Side[] => {
    const key = [python, ...scenario.needs].join(' ');
    if (!sides.has(key)) {
      const argv = [WORKER, blobs, ...scenario.needs];
      sides.set(
        key,
        [0, 1, 2].map(() => new Side(python, argv)),
      );
    }
    return sides.get(key)!;
  };
  for (const scenario of scenarios) {
    const python = pythonFor(scenario);
    const missing = python === '' ? `no Python with ${scenario.needs.join(', ') || 'it'}` : '';
    testWithPart(test, missing, scenario.name, () =>
      runScenario(scenario, sidesFor(scenario, python)),
    );
  }
  suites.push(test);
}

for (const test of suites) test.run();
