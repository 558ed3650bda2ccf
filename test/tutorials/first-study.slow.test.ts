import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import { inFolder, works } from '../cli/nbos.ts';
import { assertPrinted, nbosArguments, readSteps } from './page.ts';

test('the commands of the first study print what the tutorial shows', () =>
  inFolder((folder) => {
    for (const step of readSteps('first-study.md')) {
      if (step.kind === 'cell') throw new Error('this tutorial has no notebook');
      if (step.kind === 'file') writeFileSync(join(folder, step.name), step.text);
      else assertPrinted(works(nbosArguments(step.line), folder), step.shown);
    }
  }));

test.run();
