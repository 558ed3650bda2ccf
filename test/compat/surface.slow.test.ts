import { test } from 'uvu';
import { inFolder } from '../cli/nbos.ts';
import { assertOnlyGrows } from './snapshot.ts';
import { SLOW_SURFACES, THIS_BUILD } from './surface.ts';

for (const [name, entriesOf] of Object.entries(SLOW_SURFACES))
  test(`nothing of the snapshot "${name}" is gone, and nothing new is missing from it`, () =>
    inFolder(async (scratch) => assertOnlyGrows(name, await entriesOf(THIS_BUILD, scratch))));

test.run();
