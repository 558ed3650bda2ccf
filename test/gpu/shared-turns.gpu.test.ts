// time-limit: 600 s
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { textOf } from '../system/e2e/notebook-client.ts';
import { Lab } from './lab.ts';
import { CELL_MS, onPretend } from './one-host.ts';

onPretend(test, 'cells that do not fit together take turns, also under a new gateway', async () => {
  const lab = await Lab.up(1, ['timeSliceMs=0'], ['--split']);
  const { system } = lab.host;
  try {
    const small = await lab.notebook(100);
    const ann = await lab.notebook(4_000);
    const bob = await lab.notebook();
    await bob.printed('%%gpus 1\nmodel = tiny.load(4000)');
    await lab.until('it is measured', async () => (await lab.kept(bob))?.peakMb);
    const cells = [];
    for (const notebook of [small, ann, bob]) {
      const hint = notebook === ann ? '# nbos: background\n' : '';
      const cell = lab.start(notebook, `${hint}tiny.train_until('done')`);
      await lab.untilShown(cell, /training/);
      cells.push({ id: notebook.id, msgId: cell.msgId });
    }
    await lab.untilState(ann, 'parked');
    system.kill((await system.status()).gateway.pid);
    await system.start(['gateway', '--port', new URL(system.url).port]);
    const isAdopted = async () => /suspended/.test((await system.kernel(ann.id)).queue[0]!.reason);
    await system.untilAvailable('the next gateway knows the cells', isAdopted);
    const newcomer = await lab.notebook(100);
    assert.is((await lab.kept(ann))?.state, 'parked');
    const followed = [];
    for (const { id, msgId } of cells) followed.push((await system.client(id)).follow(msgId));
    await newcomer.printed("open('done', 'w').close()");
    for (const { done } of followed) assert.is((await done)['status'], 'ok');
    assert.not.match(await lab.journal(), '"rebuilt"');
  } finally {
    await lab.stop();
  }
});

onPretend(test, 'a restart saves the progress of the suspended cells too', async () => {
  const lab = await Lab.up(1, ['timeSliceMs=1h']);
  const { system } = lab.host;
  try {
    const notebooks = [await lab.notebook(), await lab.notebook()];
    for (const [at, notebook] of notebooks.entries()) {
      const code = `${at === 0 ? '# nbos: background' : '%%gpus 1'}
import torch; weights = torch.full((2,), ${at}).cuda(); tiny.train_until('never')`;
      const cell = lab.start(notebook, code);
      cell.done.catch(() => undefined);
      await lab.untilShown(cell, /training/);
    }
    await lab.untilState(notebooks[0]!, 'parked');
    await system.restart();
    for (const [at, { id }] of notebooks.entries()) {
      const client = await system.client(id);
      const { text } = await client.run('print(weights.cpu().tolist())', { limitMs: CELL_MS });
      assert.match(text, 'Your variables are as that cell left them');
      assert.match(text, `[${at}, ${at}]`);
    }
  } finally {
    await lab.stop();
  }
});

onPretend(
  test,
  'after a restart, a cell that loads its variables waits only for a time slice',
  async () => {
    const lab = await Lab.up(1, ['timeSliceMs=1h']);
    const { system } = lab.host;
    try {
      const ann = await lab.notebook();
      await ann.printed(
        "import torch; w = torch.empty(600 << 20, dtype=torch.uint8, device='cuda')",
      );
      await system.restart();
      const stop = await lab.train(await lab.notebook(7_000));
      const client = await system.client(ann.id);
      const { outputs, done } = client.execute('print(len(w) >> 20)', {
        limitMs: CELL_MS,
        metadata: { cellId: 'cell' },
      });
      await lab.untilShown({ outputs }, /time slice|cannot be parked/);
      assert.not.match(textOf(outputs), 'cannot be parked');
      await stop();
      assert.is((await done)['status'], 'ok');
      assert.match(textOf(outputs), '600\n');
    } finally {
      await lab.stop();
    }
  },
);

test.run();
