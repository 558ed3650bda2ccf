import * as assert from 'uvu/assert';
import type { StartedProcess } from '../../../../live/agent/kernel/launcher.ts';
import { StallGuard } from '../../../../live/agent/kernel/pause-cells-on-agent-stall.ts';
import type { RuntimeOptions } from '../../../../live/agent/kernel/runtime.ts';
import { IsolationFence } from '../../../../live/agent/supervisor/isolation-fence.ts';
import {
  DEFAULT_GRACE_PERIOD,
  ENDLESS_GRACE,
  type GracePeriod,
} from '../../../../live/protocol/log/silent-host-grace.ts';
import { virtualSuite } from '../../../support/virtual-time.ts';
import { pause } from '../../gateway/control/control-plane-kit.ts';

const test = virtualSuite();

/** The watchdog's orders during three seconds of a cell, and after its end. */
async function ordersFor(gracePeriod: GracePeriod): Promise<number[]> {
  const orders: number[] = [];
  const watchdog = { pauseAfter: (_: unknown, ms: number) => orders.push(ms), forget: () => {} };
  const options = { orphanMs: 15_000, watchdog } as unknown as RuntimeOptions;
  const guard = new StallGuard({} as StartedProcess, options, () => false);
  guard.cellBegins(new IsolationFence({ gracePeriod, marginMs: 600, contactMs: 500 }).pauseAfterMs);
  await pause(3_000);
  guard.heartbeat(false);
  await pause(3_000);
  guard.stop();
  return orders;
}

test('a stalled agent has a cell paused before the gateway may give it up', async () => {
  assert.match((await ordersFor(DEFAULT_GRACE_PERIOD)).join(), /^(2400,){4,5}0$/);
});

test('a cell that is never given up is paused after orphanMs', async () => {
  assert.equal(await ordersFor(ENDLESS_GRACE), [15_000, 0]);
});

test.run();
