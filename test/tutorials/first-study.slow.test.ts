import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { inFolder, works } from '../cli/nbos.ts';
import { PROJECT_ROOT } from '../skip.ts';
import { assertPrinted, nbosArguments, readSteps } from './page.ts';

test('the commands of the first study print what the tutorial shows', () =>
  inFolder((folder) => {
    // The reader works in a checkout, where a policy file can import the package.
    mkdirSync(join(folder, 'node_modules'));
    symlinkSync(PROJECT_ROOT, join(folder, 'node_modules/notebookos'));
    for (const step of readSteps('first-study.md')) {
      if (step.kind === 'cell') throw new Error('this tutorial has no notebook');
      if (step.kind === 'file') writeFileSync(join(folder, step.name), step.text);
      else assertPrinted(works(nbosArguments(step.line), folder), step.shown);
    }
    const record = readFileSync(join(folder, 'results/third/by-load/run.json'), 'utf8');
    assert.not.match(record, 'never called');
  }));

test.run();
