import {
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { inFolder, works } from '../../cli/nbos.ts';
import { PROJECT_ROOT } from '../../support/skip.ts';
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
    const runs = join(folder, 'results/third/runs');
    const byLoad = readdirSync(runs).find((name) => name.startsWith('by-load'))!;
    const record = readFileSync(join(runs, byLoad, 'run.json'), 'utf8');
    assert.not.match(record, 'never called');
    // The tutorial shows this figure.
    if (process.env['NBOS_RECORD'])
      copyFileSync(
        join(folder, 'results/load/figures/load.svg'),
        join(PROJECT_ROOT, 'experiments/examples/load.svg'),
      );
  }));

test.run();
