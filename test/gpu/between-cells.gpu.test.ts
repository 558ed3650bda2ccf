// time-limit: 900 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { UserUsage } from '../../live/protocol/api/admin-types.ts';
import { type Running, textOf } from '../system/e2e/notebook-client.ts';
import { Lab } from './lab.ts';
import { IS_PRETEND, type Notebook, onPretend } from './one-host.ts';

const test = suite('GPU work between cells');
let lab: Lab;

const WHOLE = '%%gpus 1';
const THREAD = `import threading, time
def serve():
    for count in range(1, 10 ** 6):
        tiny.step(); print('served', count, flush=True); time.sleep(0.2)
threading.Thread(target=serve, daemon=True).start()`;

if (IS_PRETEND) {
  test.before(async () => {
    lab = await Lab.up(1, ['timeSliceMs=1h', 'gpuLookMs=500']);
  });
  test.after.each(() => lab.clear());
  test.after(() => lab.stop());
}

/** Makes a button whose callback evaluates `code`, and returns the function that clicks it. */
async function button(notebook: Notebook, code: string): Promise<() => Running> {
  const id = await notebook.printed(`import ipywidgets
button = ipywidgets.Button()
button.on_click(lambda _: print('clicked', ${code}))
print(button.model_id)`);
  const click = { comm_id: id, data: { method: 'custom', content: { event: 'click' } } };
  return () => notebook.client.follow(notebook.client.send('shell', 'comm_msg', click), 600_000);
}

onPretend(test, 'a widget callback shares the GPU, and gets it back after parking', async () => {
  const ann = await lab.notebook(100);
  const bob = await lab.notebook(100);
  const click = await button(ann, 'tiny.step()');
  const stop = await lab.train(bob);
  await lab.untilShown(click(), /clicked/);
  await stop();
  await bob.printed(`${WHOLE}\ntiny.step()`);
  await lab.untilState(ann, 'parked');
  await lab.untilShown(click(), /clicked/);
  assert.is(await ann.printed('1 + 1'), '2');
});

onPretend(
  test,
  'a callback that waits says so, holds up no cell, and can be cancelled',
  async () => {
    const ann = await lab.notebook(100);
    const click = await button(ann, 'tiny.step()');
    const stop = await lab.train(await lab.notebook(), WHOLE);
    const first = click();
    await lab.untilShown(first, /waits for the notebook's GPU/);
    assert.is(await ann.printed('1 + 1'), '2');
    await lab.interrupt(ann);
    await lab.untilShown(first, /cancelled/);
    const second = click();
    await stop();
    await lab.untilShown(second, /clicked/);
    assert.not.match(textOf(first.outputs), 'clicked');
  },
);

onPretend(
  test,
  'a callback that is parked while it runs goes on, and can be interrupted',
  async () => {
    const ann = await lab.notebook(100);
    const click = await button(ann, "tiny.train_until('never')");
    const bob = await lab.notebook();
    const clicked = click();
    await lab.untilShown(clicked, /training/);
    const stop = await lab.train(bob, WHOLE);
    await lab.untilShown({ outputs: ann.client.received }, /a callback waits/);
    await stop();
    await lab.untilState(ann, 'resident');
    await lab.interrupt(ann);
    assert.is(await ann.printed('1 + 1'), '2');
  },
);

onPretend(
  test,
  'a widget callback without a GPU reports that instead of falling back to the CPU',
  async () => {
    const ann = await lab.notebook();
    await ann.printed('import torch');
    const click = await button(ann, 'torch.cuda.is_available()');
    await lab.untilShown(click(), /^NotebookOS: this callback had no GPU. Use the widget again/);
    await lab.untilShown(click(), /clicked True/);
    assert.is(await ann.printed('torch.cuda.is_available()'), 'True');
  },
);

onPretend(test, 'a thread says that it waits, and continues when there is room', async () => {
  const ann = await lab.notebook(100);
  await ann.printed(THREAD);
  const stop = await lab.train(await lab.notebook(), WHOLE);
  await lab.untilShown({ outputs: ann.client.received }, /a thread or child waits/);
  await ann.printed('!ls');
  const served = () => textOf(ann.client.received).split('served').length;
  const before = served();
  await stop();
  await lab.until('it serves again', async () => served() > before + 2);
});

onPretend(test, 'a detached training is charged to its user', async () => {
  const hours = async () => (await lab.host.system.json<UserUsage[]>('/nbos/users'))[0]!.gpuHours;
  const ann = await lab.notebook(100);
  await ann.printed(`import os, sys
os.system(f"""nohup {sys.executable} -c "import tiny, time; time.sleep(1); tiny.step(10 ** 6)" >/dev/null 2>&1 &""")`);
  await lab.until('it is seen', async () => (await lab.kept(ann))?.isWorking);
  const { used } = await hours();
  await lab.until('it is charged', async () => (await hours()).used > used);
});

test.run();
