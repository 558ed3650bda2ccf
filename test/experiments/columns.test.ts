import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { REPORTS, unitOf } from '../../core/record/columns.ts';
import { readExperiment } from '../../experiments/matrix/matrix.ts';
import { planMatrices } from '../../experiments/matrix/plan.ts';
import { PROJECT_ROOT } from '../support/skip.ts';

test('numeric columns have a unit in their name, and a name has one type in all reports', () => {
  const kinds = new Map<string, string>();
  for (const [report, columns] of Object.entries(REPORTS))
    for (const { name, kind } of columns) {
      const place = `${report}: ${name}`;
      assert.is(kinds.get(name) ?? kind, kind, place);
      kinds.set(name, kind);
      const isPlain = kind !== 'number' || /ratio|slowdown|_limit$/.test(name);
      assert.ok(unitOf(name) !== '' || isPlain, `${place} has no unit`);
    }
  assert.is(unitOf('delay_p50_ms'), 'ms');
  assert.is(unitOf('trace_end_provisioned_gpu_hours'), 'GPU-hours');
});

test('the example file is a valid experiment', async () => {
  const example = readExperiment(join(PROJECT_ROOT, 'experiments', 'matrix', 'example.json'));
  assert.is((await planMatrices([example])).length, 3 * 2 * 2 * 3);
});

test.run();
