import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Notebook, OneHost, PID } from './one-host.ts';

/** Libraries that decide at their import whether there is a GPU. */
const test = suite('imports');
const FILES = {
  quantizer: `import os, random
HAS_GPU = bool(os.environ.get('CUDA_VISIBLE_DEVICES'))
random.seed(0)
class Layer: pass`,
  adapters: 'from quantizer import HAS_GPU',
  strict: "import os\nassert os.environ['CUDA_VISIBLE_DEVICES'], 'no GPU'\nclass Model: pass",
  copier: 'import os\nSIZE = len(dict(os.environ))',
};
const SEEN =
  'print(quantizer.HAS_GPU, adapters.HAS_GPU, type(layer) is Mine, type(model).__name__)';
let host: OneHost;
let notebook: Notebook;

async function hibernate(): Promise<void> {
  const { status, stderr } = await host.system.nbos(['sleep', notebook.id]);
  assert.is(status, 0, stderr);
}

test.before(async () => {
  host = await OneHost.up();
  notebook = await host.notebook();
  await notebook.printed(
    "import os, sys; os.mkdir('site-packages'); sys.path.append(os.path.abspath('site-packages'))",
  );
  await notebook.printed('%%writefile own.py\nsteps = []');
  for (const [name, text] of Object.entries(FILES))
    await notebook.printed(`%%writefile site-packages/${name}.py\n${text}`);
  await notebook.printed(`import random, sys, copier, quantizer, adapters, strict, own
own.steps.append(7)
class Mine(quantizer.Layer): pass
layer, model = Mine(), strict.Model()
random.seed(1)`);
});
test.after(() => host.stop());

test('after hibernation, imports that probe the GPU are deferred until the first GPU lease', async () => {
  const idle = "# nbos: gpus=0\nprint(copier.SIZE > 0, 'quanti' + 'zer' in sys.modules)";
  await hibernate();
  await notebook.printed('# nbos: gpus=0\nimport colorsys');
  await hibernate();
  assert.is(await notebook.printed(idle), 'True False');
  const pid = await notebook.printed(`# nbos: gpus=0\n${PID}`);
  assert.is(await notebook.printed(`# nbos: gpus=0\n${SEEN}`), 'True True True Model');
  assert.is(await notebook.printed(PID), pid);
  assert.is(await notebook.printed('print(own.steps)'), '[7]');
  assert.is(await notebook.printed('print(random.random() == random.Random(1).random())'), 'True');
});

test('a process that imported a GPU-probing module without a GPU is replaced', async () => {
  await hibernate();
  const hidden = "# nbos: gpus=0\nprint(__import__('quanti' + 'zer').HAS_GPU)";
  assert.is(await notebook.printed(hidden), 'False');
  assert.is(await notebook.printed(SEEN), 'True True True Model');
});

test('a notebook that has hidden its GPUs finds none, until it shows them again', async () => {
  const finds = 'import torch; print(torch.cuda.is_available())';
  for (const value of ['-1', '']) {
    notebook = await host.notebook();
    await notebook.printed(`import os; os.environ['CUDA_VISIBLE_DEVICES'] = '${value}'`);
    assert.is(await notebook.printed(finds), 'False');
    await hibernate();
    assert.is(await notebook.printed(finds), 'False');
    await notebook.printed("os.environ['CUDA_VISIBLE_DEVICES'] = '0'");
    assert.is(await notebook.printed(finds), 'True');
  }
});

test.run();
