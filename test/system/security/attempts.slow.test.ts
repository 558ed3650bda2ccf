import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { REPLICA_LIMITS } from '../../../live/agent/replica/options.ts';
import { decisionOf, nextEpoch, notices, started } from '../../live/agent/replica/driver.ts';
import { startOf, submitOf } from '../../live/agent/replica/world.ts';
import { ownCache } from '../../support/own-cache.ts';
import { testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { NO_POOL, System } from '../e2e/system.ts';

ownCache();

test('a cell that always claims not to have begun ends all the same', async () => {
  const world = await started();
  for (const host of world.hosts) {
    // As when user code puts the mark back that says so.
    host.makePython = (python) => Object.assign(python, { begun: false });
    host.python!.die('made anew');
  }
  await world.run(2_000);
  const [first] = world.hosts;
  first!.replica!.propose([submitOf(0, 'x=1;die')]).catch(assert.unreachable);
  // A gateway that starts it again for ever, and elsewhere each time.
  for (let attempt = 1; attempt <= 20 && decisionOf(world, 0) === undefined; attempt++) {
    const executor = 1 + (attempt % world.hosts.length);
    const yielded = notices(world, 'yielded').length;
    const start = startOf(0, attempt, nextEpoch(), executor);
    first!.replica!.propose([start]).catch(() => undefined);
    await world.run(
      10_000,
      () =>
        decisionOf(world, 0) !== undefined ||
        notices(world, 'yielded').length >= yielded + world.hosts.length,
    );
  }
  assert.is(decisionOf(world, 0)?.type, 'abort');
  assert.is(world.witness.length, 1 + REPLICA_LIMITS.maxYields);
  await world.close();
});

/** Puts back the mark that says that its cell has not begun, and ends its process. */
const LIES = `
import gc, os, signal
with open(witness, 'a') as file: file.write('ran\\n')
helper = [each for each in gc.get_objects() if type(each).__name__ == 'HelperState'][0]
mark = os.path.join(helper.directory, 'spool', helper.cell['record'] + '.waiting')
open(mark, 'x').close()
os.kill(os.getpid(), signal.SIGKILL)`;

testWithPart(
  test,
  missingKernel,
  'a cell that denies having begun is not run for ever',
  async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nba-'));
    const witness = join(folder, 'witness');
    const system = await System.up(NO_POOL);
    try {
      const { client } = await system.notebook();
      await client.run(`witness = ${JSON.stringify(witness)}`);
      const reply = await client.execute(LIES, { limitMs: 120_000 }).done;
      assert.is(reply['status'], 'error', JSON.stringify(reply));
      const runs = readFileSync(witness, 'utf8').trim().split('\n').length;
      assert.is(runs, 1 + REPLICA_LIMITS.maxYields);
      assert.is((await client.run('print("on")')).text, 'on\n');
    } finally {
      assert.equal(await system.stop(), []);
      rmSync(folder, { recursive: true, force: true });
    }
  },
);

test.run();
