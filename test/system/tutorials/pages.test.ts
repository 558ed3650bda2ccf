import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../../support/skip.ts';
import { readSteps } from './page.ts';

for (const page of readdirSync(join(PROJECT_ROOT, 'docs/tutorials')))
  if (page.endsWith('.md'))
    test(`the slow tests can follow every code block of ${page}`, () =>
      assert.ok(readSteps(page).length > 0));

test.run();
