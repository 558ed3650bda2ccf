// time-limit: 900 s
// Code that people run with PyTorch beside a neighbour, mistakes included.
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { textOf } from '../system/e2e/notebook-client.ts';
import { Lab } from './lab.ts';
import { CELL_MS, IS_PRETEND, type Notebook, onPretend, PID } from './one-host.ts';

const test = suite('PyTorch beside a neighbour');
const TORCH = `import os, time, torch
def mb(size): return torch.empty(size << 20, dtype=torch.uint8, device='cuda')
def step(size):
    layers = []
    while len(layers) < size // 200: layers.append(mb(200))`;
const FREE = 'print(torch.cuda.mem_get_info()[0] >> 20)';
const ALONE_MB = 8_192 - 414;
let lab: Lab;

if (IS_PRETEND) {
  test.before(async () => {
    lab = await Lab.up(1, ['timeSliceMs=2s']);
  });
  test.after.each(() => lab.clear());
  test.after(() => lab.stop());
}

/** What `%debug` prints for `len(layers), layers[0]` in the last function but one of the traceback. */
async function debug({ client }: Notebook): Promise<string> {
  const { msgId, outputs, done } = client.execute('%debug', { allowStdin: true, limitMs: CELL_MS });
  const answered = new Set<unknown>();
  for (const value of [
    'up',
    'p len(layers), layers[0] if hasattr(layers[0], "freed_shape") else "kept"',
    'quit',
  ]) {
    const prompt = await client.next(
      (each) =>
        each.channel === 'stdin' && each.parent_header.msg_id === msgId && !answered.has(each),
      CELL_MS,
    );
    answered.add(prompt);
    client.send('stdin', 'input_reply', { value }, {}, prompt.header);
  }
  await done;
  return textOf(outputs);
}

onPretend(test, 'expandable segments get the memory of an idle notebook', async () => {
  const ann = await lab.notebook(3_000);
  const bob = await lab.notebook();
  const option = "import os; os.environ['PYTORCH_CUDA_ALLOC_CONF'] = 'expandable_segments:True'";
  const code = "x = mb(6000); print(torch.cuda.memory_snapshot()[0]['is_expandable']); del x";
  assert.is(await bob.printed(`${option}\n${TORCH}\n${code}`), 'True');
  await lab.untilState(ann, 'parked');
});

onPretend(
  test,
  'PyTorch reports the memory of idle notebooks as free, but not that of running cells',
  async () => {
    const ann = await lab.notebook(3_000);
    const bob = await lab.notebook();
    assert.is(Number(await bob.printed(`${TORCH}\n${FREE}`)), ALONE_MB);
    const script = `import torch; print(torch.accelerator.get_memory_info()[0] >> 20)`;
    assert.is(Number(await bob.printed(`!python -c "${script}"`)), ALONE_MB - 414);
    assert.is((await lab.kept(ann))?.state, 'resident');

    const stop = await lab.train(ann);
    assert.is(Number(await bob.printed(FREE)), ALONE_MB - 3_414);
    await stop();
    await bob.printed('mb((torch.cuda.mem_get_info()[0] >> 20) - 2);');
    await lab.untilState(ann, 'parked');
  },
);

onPretend(
  test,
  'after many caught out-of-memory errors, an allocation still gets memory from neighbours',
  async () => {
    await lab.notebook(3_000);
    const loop = 'for _ in range(70):\n    try: mb(9000)\n    except torch.OutOfMemoryError: pass';
    await (await lab.notebook()).printed(`${TORCH}\n${loop}\nmb(6000);`);
  },
);

onPretend(test, 'two cells that wait with the GIL take turns', async () => {
  const notebooks = [await lab.notebook(), await lab.notebook()];
  const cells = notebooks.map((each, at) =>
    lab.start(
      each,
      `${TORCH}
def compiled():
    half = mb(3000); open('half ${at}', 'w').close()
    while not os.path.exists('half ${1 - at}'): time.sleep(0.05)
    torch._C._dynamo.guards._empty_strided_cuda((3000 << 20,), (1,), torch.uint8)
mark = torch.tensor([${at}]).cuda(); compiled(); print('mark', mark.item())`,
    ),
  );
  for (const [at, cell] of cells.entries()) {
    assert.is((await cell.done)['status'], 'ok', textOf(cell.outputs));
    assert.match(textOf(cell.outputs), `mark ${at}`);
  }
});

onPretend(
  test,
  'a failed oversized batch is freed from its traceback when a later cell needs memory',
  async () => {
    const ann = await lab.notebook();
    assert.match(await ann.failure(`${TORCH}\nweights = mb(10); step(9000)`), 'OutOfMemoryError');
    await ann.printed('print(weights.shape)');
    assert.match(await debug(ann), /^\(38, 'kept'\)$/m);
    await ann.printed('step(6000)');
    assert.match(
      await debug(ann),
      /are gone, because a later cell needed.*\(38, <GPU tensor of shape/s,
    );
    await ann.failure('step(9000)');
    await ann.printed('alias: object = weights');
    assert.match(await debug(ann), /are gone, because a later cell needed/);
  },
);

onPretend(
  test,
  'a traceback keeps its variables while memory suffices, and then loses only tensors',
  async () => {
    const ann = await lab.notebook();
    await lab.notebook(5_000);
    const failing = `import sys
class Trainer: pass
def train(size):
    trainer = Trainer(); trainer.history, trainer.batch = [0.9, 0.5], mb(size)
    raise ValueError('the loss is nan')
def seen():
    trainer = sys.last_traceback.tb_next.tb_next.tb_frame.f_locals['trainer']
    print(trainer.history, type(trainer.batch).__name__)`;
    await ann.failure(`${TORCH}\n${failing}\ntrain(1400)`);
    assert.is(await ann.printed('probe = mb(1); seen()'), '[0.9, 0.5] Tensor');
    await ann.failure('train(5000)');
    assert.is(await ann.printed('probe = mb(5000); seen()'), '[0.9, 0.5] FreedTensor');
  },
);

onPretend(
  test,
  'the free memory does not jump when a neighbour starts or ends a cell',
  async () => {
    const [ann, bob] = [await lab.notebook(1_000), await lab.notebook()];
    const readTwice = (file: string): string => `${TORCH}
before = torch.cuda.mem_get_info()[0]; print('read', flush=True)
while not os.path.exists('${file}'): time.sleep(0.05)
time.sleep(1.1); print('change', torch.cuda.mem_get_info()[0] - before >> 20)`;
    const touch = async (file: string) =>
      (await lab.notebook()).printed(`%%gpus 0\nopen('${file}', 'w').close()`);
    let cell = lab.start(bob, readTwice('started'));
    await lab.untilShown(cell, /read/);
    const stop = await lab.train(ann);
    await touch('started');
    await cell.done;
    assert.match(textOf(cell.outputs), /^change 0$/m);

    cell = lab.start(bob, readTwice('ended'));
    await lab.untilShown(cell, /read/);
    await stop();
    await touch('ended');
    await cell.done;
    assert.match(textOf(cell.outputs), /^change 0$/m);
  },
);

onPretend(
  test,
  'a cell that fails its own free-memory check gets a hint, and memory on its rerun',
  async () => {
    const bob = await lab.notebook();
    await bob.printed(`${TORCH}\nmb(1);`);
    const stop = await lab.train(await lab.notebook(5_000));
    assert.not.match(await bob.failure(`${FREE}; undefined_name`), 'NotebookOS');
    assert.not.match(await bob.failure("mb(1); raise ValueError('other')"), 'NotebookOS');
    const load = `if torch.cuda.mem_get_info()[0] < 5000 << 20:
    raise ValueError('Some modules are dispatched on the CPU or the disk.')
mb(5000);`;
    assert.match(await bob.failure(load), /Others had used 5.3 GB. Run it again unchanged/);
    await bob.printed('%%gpus 0\nother = 1');
    await bob.printed(load);
    await stop();
  },
);

onPretend(test, 'allocators that try only once get the memory of an idle notebook', async () => {
  const runtime = "__import__('ctypes').CDLL('libcudart.so.13')";
  for (const code of [
    'with torch.cuda.stream(torch.cuda.Stream()): (graph := torch.cuda.CUDAGraph()).capture_begin(); mb(6000)',
    'with torch.cuda.use_mem_pool(pool := torch.cuda.MemPool()): mb(6000)',
    `from ctypes import *; assert ${runtime}.cudaMallocAsync(byref(c_void_p()), c_size_t(6000 << 20), None) == 0`,
    `!PYTORCH_NO_CUDA_MEMORY_CACHING=1 python -c "import torch; torch.empty(6000 << 18, device='cuda')"`,
  ]) {
    const ann = await lab.notebook(3_000);
    await (await lab.notebook()).printed(`${TORCH}\n${code}`);
    await lab.untilState(ann, 'parked');
    await lab.clear();
  }
});

onPretend(test, 'a neighbour gets the memory of an interrupted cell', async () => {
  const ann = await lab.notebook();
  const pid = await ann.printed(`${TORCH}\n${PID}`);
  const train = "def train():\n    layers = [mb(6000)]; tiny.train_until('never')\ntrain()";
  await (await lab.train(ann, train))();
  await (await lab.notebook()).printed('tiny.malloc(6000)');
  assert.is((await lab.kept(ann))?.state, 'resident');
  assert.match(await debug(ann), /are gone, because another notebook needed/);
  assert.is(await ann.printed(PID), pid);
});

onPretend(
  test,
  'a traceback that holds little memory is kept, and a suspended generator survives',
  async () => {
    const ann = await lab.notebook();
    const failing = 'def fail(layers): 1 / 0\ndef outer(layers): fail(layers)';
    await ann.failure(`${TORCH}\n${failing}\nmodel = [mb(2000)]; outer(model * 3)`);
    await ann.printed('step(5000)');
    assert.match(await debug(ann), /^\(3, 'kept'\)$/m);

    const generator = `def batches():
    try: 1 / 0
    except ZeroDivisionError as error: yield error
    yield 'next batch'
def train():
    layers = [mb(4000)]; raise next(loader)
loader = batches(); train()`;
    await ann.failure(generator);
    assert.is(await ann.printed('step(4000); print(next(loader))'), 'next batch');
  },
);

test.run();
