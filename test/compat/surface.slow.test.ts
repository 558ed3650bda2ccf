import { test } from 'uvu';
import { inFolder } from '../cli/nbos.ts';
import { assertOnlyGrows } from './snapshot.ts';
import { SLOW_SURFACES, THIS_BUILD } from './surface.ts';

for (const [name, entriesOf] of Object.entries(SLOW_SURFACES))
  test(`the public surface matches the snapshot "${name}"`, () =>
    inFolder(async (scratch) => assertOnlyGrows(name, await entriesOf(THIS_BUILD, scratch))));

test.run();
