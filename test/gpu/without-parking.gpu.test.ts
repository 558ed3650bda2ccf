// time-limit: 600 s
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { TerminalClient } from '../system/e2e/terminal-client.ts';
import { Lab } from './lab.ts';
import { onPretend } from './one-host.ts';

const SCRIPT = `python -c 'import tiny; tiny.load(5000); print("loaded", 6 * 7)'`;

onPretend(
  test,
  'a terminal shares a GPU, holds nothing at its prompt, and keeps its tmux',
  async () => {
    const lab = await Lab.up(1, ['timeSliceMs=1h', 'parking=false']);
    const { system } = lab.host;
    try {
      const first = await TerminalClient.open(system, 1);
      assert.match(await first.run(SCRIPT), 'loaded 42');
      const tmux = `tmux -L test-${first.job}`;
      await first.run(`${tmux} new -d -s kept`);

      const ann = await lab.notebook();
      await ann.printed('%%gpus 1\nmodel = tiny.load(100)');
      const stop = await lab.train(ann);
      assert.match(await first.run(SCRIPT), 'loaded 42');
      first.type('exit');
      await lab.until('it is closed', async () => first.isDisconnected);

      const second = await TerminalClient.open(system, 1);
      assert.match(await second.run(`${tmux} ls; ${tmux} kill-server`), 'kept: 1 windows');
      for (const each of [first, second]) each.close();
      await stop();
    } finally {
      await lab.stop();
    }
  },
);

onPretend(
  test,
  'an out-of-memory error says how much memory stuck notebooks hold, and its repeat waits',
  async () => {
    const lab = await Lab.up(1, ['parking=false']);
    try {
      const ann = await lab.notebook(3_000);
      await ann.printed('begun = (n for n in range(3)); next(begun)');
      await lab.untilState(ann, 'stuck');
      const bob = await lab.notebook();
      assert.match(await bob.failure('tiny.malloc(6000)'), '3.3 GB stay with notebooks');
      const repeat = bob.printed('tiny.malloc(6000)');
      await lab.until('the repeat waits', async () =>
        (await lab.host.system.kernel(bob.id)).why?.includes('neither parked nor restarted'),
      );
      await ann.printed('del begun');
      await repeat;
    } finally {
      await lab.stop();
    }
  },
);

onPretend(
  test,
  'a restarted notebook waits for the size at which it failed, until its user interrupts that',
  async () => {
    const lab = await Lab.up(1, ['parking=false']);
    const { system } = lab.host;
    try {
      const [ann, bob] = [await lab.notebook(3_000), await lab.notebook(100)];
      for (const each of [ann, bob]) {
        await each.printed('begun = (n for n in range(3)); next(begun)');
        await lab.untilState(each, 'stuck');
      }
      assert.match(await bob.failure('tiny.malloc(6000)'), /begun.*Delete that, or restart/);
      await system.fetch(`/api/kernels/${bob.id}/restart`, { method: 'POST' });
      const small = 'import tiny; tiny.malloc(100); print("fits")';
      const waiting = lab.start(bob, small);
      await lab.until('the first GPU cell waits', async () =>
        (await system.kernel(bob.id)).why?.includes('To try with less, interrupt it'),
      );
      await lab.interrupt(bob);
      await waiting.done;
      assert.match(await bob.printed(small), 'fits');
    } finally {
      await lab.stop();
    }
  },
);

test.run();
