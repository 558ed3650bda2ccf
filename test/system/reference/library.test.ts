import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { SHAPES } from '../../../core/policies/policy.ts';
import * as library from '../../../experiments/index.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';

const page = (name: string): string => readFileSync(join(PROJECT_ROOT, 'docs', name), 'utf8');

test('the manual has every export, and the values of every trait', () => {
  for (const name of Object.keys(library))
    assert.match(page('reference/simulator.md'), new RegExp(`\`(await )?${name}[(\`]`));
  const lines = page('reference/policy-api.md').replaceAll('`', '').split('\n');
  for (const trait of Object.keys(SHAPES.kernel) as (keyof typeof SHAPES.kernel)[]) {
    const values = Object.values(SHAPES).map((shape) => shape[trait].join(', '));
    assert.match(lines.find((line) => line.startsWith(`| ${trait} |`)) ?? '', values.join(' | '));
  }
});

test.run();
