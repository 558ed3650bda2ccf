import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../skip.ts';
import { TIERS, tierMistakes } from './tiers.ts';

test('every slow and real test has one tier', () => {
  const files = (readdirSync(join(PROJECT_ROOT, 'test'), { recursive: true }) as string[])
    .filter((file) => file.endsWith('.test.ts'))
    .map((file) => file.replace(/\.test\.ts$/, ''));
  assert.equal(tierMistakes(TIERS, files), []);
});

test('a test without a tier, with two tiers or without a file is named', () => {
  const tiers = { gate: { tests: ['twice.slow', 'gone.real'] }, gpu: { tests: ['twice.slow'] } };
  assert.equal(
    tierMistakes(tiers, ['quick', 'new.real', 'twice.slow']).map((text) => text.split(' ')[0]),
    ['new.real', 'gone.real', 'twice.slow'],
  );
});

test.run();
