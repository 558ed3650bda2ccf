import * as assert from 'uvu/assert';
import type { Lab } from './lab.ts';

const SHOW_LOCALS = `import sys, traceback
print(list(traceback.walk_tb(sys.last_traceback))[-1][0].f_locals.get('history'),
      type(list(traceback.walk_tb(sys.last_traceback))[-1][0].f_locals['batch']).__name__)`;

/** `setUp` defines `put(mb)`, which returns an array of the class `className` on the GPU. */
export async function assertFreedFromTraceback(
  lab: Lab,
  setUp: string,
  className: string,
): Promise<void> {
  const ann = await lab.notebook();
  await ann.failure(`${setUp}\ndef train(history, batch): 1 / 0\ntrain([0.9], put(100))`);
  await ann.printed('put(1);');
  assert.match(await ann.printed(SHOW_LOCALS), new RegExp(`^\\[0.9\\] ${className}$`, 'm'));
  await (await lab.notebook()).printed('%%gpus 1\npass');
  assert.match(await ann.printed(SHOW_LOCALS), /^\[0.9\] FreedTensor$/m);
}
