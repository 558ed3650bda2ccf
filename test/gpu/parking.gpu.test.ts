// time-limit: 900 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { textOf } from '../system/e2e/notebook-client.ts';
import { whileFilled } from './device.ts';
import {
  CELL_MS,
  DRIVER,
  IS_PRETEND,
  ifParking,
  type Notebook,
  OneHost,
  onPretend,
  PID,
} from './one-host.ts';

/** These need driver 575. They follow one notebook, because each new process imports torch. */
const test = ifParking(suite('parking'));
let host: OneHost;
let notebook: Notebook;
let pid = '';

/** Allocates through the driver alone, as a library that the helper does not know would. */
const RAW = `
import ctypes
def allocate(call, *flags):
    pointer = ctypes.c_uint64()
    assert getattr(${DRIVER}, call)(ctypes.byref(pointer), ctypes.c_size_t(64), *flags) == 0
    return pointer.value
`;

test.before(async () => {
  host = await OneHost.up([
    'gpuParkMs=8000',
    'collectAfterMs=1',
    // A test counts copies, and a save that gives way to the next cell needs another.
    'saveWithCellMs=0',
    'queueOrder=fair',
    'timeSliceMs=0',
  ]);
  notebook = await host.notebook();
});
test.after(() => host.stop());

test('an idle kernel is parked for a neighbour, and resumes with its GPU state intact', async () => {
  pid = await notebook
    .printed(`import torch, nbos
${RAW}
x = torch.arange(4.).cuda()
raw = allocate('cuMemAlloc_v2')
${DRIVER}.cuMemcpyHtoD_v2(ctypes.c_uint64(raw), b'kept', ctypes.c_size_t(4))
pred = torch.nn.Parameter(x) * x
begun = (n for n in range(3)); next(begun)
big = torch.arange(2.).cuda(); nbos.exclude('big')
${PID}`)
    .then((text) => text.split('\n')[0]!);
  const usedMb = await host.evict();
  if (IS_PRETEND) assert.is(usedMb, 0);
  assert.is(await notebook.printed('# nbos: gpus=0\nprint(next(begun))'), '1');
  assert.is(
    (await notebook.client.ask('shell', 'inspect_request', { code: 'x', cursor_pos: 1 })).content[
      'found'
    ],
    false,
  );
  assert.match(await whileFilled(100, () => notebook.failure('x')), 'do not fit. They are kept');
  const seen = await notebook.printed(`# nbos: gpus=0
${PID}
pred.sum().backward()
content = ctypes.create_string_buffer(4)
${DRIVER}.cuMemcpyDtoH_v2(content, ctypes.c_uint64(raw), ctypes.c_size_t(4))
print(x.tolist(), big.tolist(), content.raw, next(begun))
del content, pred, begun, big`);
  assert.is(seen, `${pid}\n[0.0, 1.0, 2.0, 3.0] [0.0, 1.0] b'kept' 2`);
});

test('the workers of a data loader do not keep an idle kernel on its GPU', async () => {
  await notebook.printed(`batches = iter(torch.utils.data.DataLoader(
    range(100), num_workers=2, multiprocessing_context='fork'))
next(batches)`);
  const usedMb = await host.evict();
  if (IS_PRETEND) assert.is(usedMb, 0);
  assert.is(
    await notebook.printed(`print(next(batches).item()); del batches; ${PID}`),
    `1\n${pid}`,
  );
});

test('a running cell is parked for a neighbour with its forked workers, and goes on', async () => {
  const training = notebook.client.execute(
    `# nbos: background
import ctypes, multiprocessing, os, time
worker = multiprocessing.get_context('fork').Process(target=time.sleep, args=[600], daemon=True)
worker.start()
# Its calls keep the interpreter's lock, also while they block.
keeping = ctypes.PyDLL('libcuda.so.1')
step, steps = torch.zeros(1).cuda(), 0
print('trains', flush=True)
try:
    while True:
        assert keeping.cuCtxSynchronize() == 0
        step.copy_(torch.tensor([step.item() + 1])); steps += 1
        if time.time() % 0.5 < 0.001: print('.', end='', flush=True)
except KeyboardInterrupt:
    print(0 <= step.item() - steps <= 1, x.tolist())
finally:
    worker.kill(); worker.join(); del worker, keeping, step`,
    { limitMs: CELL_MS },
  );
  const said = () => textOf(training.outputs);
  await host.system.until('it trains', async () => said().includes('trains'));
  const usedMb = await host.evict();
  if (IS_PRETEND) assert.is(usedMb, 0);
  const before = said().length;
  await host.system.until('it goes on', async () => said().length > before);
  await host.system.json(`/api/kernels/${notebook.id}/interrupt`, { method: 'POST' });
  assert.is((await training.done)['status'], 'ok');
  assert.match(said(), 'True [0.0, 1.0, 2.0, 3.0]');
  assert.is(await notebook.printed(PID), pid);
});

test('a running cell that has the shared memory of NCCL is not suspended', async () => {
  const training = notebook.client.execute(`# nbos: background
import mmap, tempfile, time
with tempfile.NamedTemporaryFile(prefix='nccl-', dir='/dev/shm') as file:
    file.truncate(1)
    with mmap.mmap(file.fileno(), 1) as shared:
        print('trains', flush=True)
        time.sleep(3600)`);
  await host.system.until('it trains', async () => textOf(training.outputs).includes('trains'));
  const evicted = host.evict();
  const isRefused = async () =>
    (await (await host.system.fetch('/nbos/journal')).text()).includes('"why":"unparkable"');
  await host.system.until('the host refuses', isRefused);
  const { received } = (await host.neighbour()).client;
  await host.system.until('the neighbour reads why', async () =>
    JSON.stringify(received).includes("Another notebook's cell cannot be suspended"),
  );
  await host.system.json(`/api/kernels/${notebook.id}/interrupt`, { method: 'POST' });
  assert.is((await training.done)['ename'], 'KeyboardInterrupt');
  await evicted;
  await notebook.printed('del file, shared');
});

onPretend(
  test,
  'a tensor is copied off the GPU once, and only after a cell that refers to it',
  async () => {
    // All GPU memory is compared after a cell that uses a variable, but not after a builtin.
    await notebook.printed(`__import__('builtins').copied = ${DRIVER}.pretend_bytes_to_host`);
    const bytes = async (): Promise<number> => Number(await notebook.printed('print(copied())'));
    const before = await bytes();
    // A cell also compares the few bytes of `x`, which it could have changed without naming it.
    const copiedMb = async () => Math.floor(((await bytes()) - before) / 2 ** 20);
    await notebook.printed('model = torch.nn.Embedding(4096, 2048).cuda()\nmodel');
    assert.is(await copiedMb(), 32);
    for (const code of ['y = 1', '5', '6', 'y += 1']) await notebook.printed(code);
    assert.is(await copiedMb(), 32);
    await notebook.printed('model.weight.data[0].copy_(torch.full([2048], 7.));');
    // The comparison with the saved copy stops at the first MB, which differs.
    assert.is(await copiedMb(), 32 + 1 + 32);
  },
);

onPretend(test, 'a process with managed memory is not parked, but rebuilt', async () => {
  await notebook.printed("allocate('cuMemAllocManaged', 1);");
  assert.is(await host.evict(), 0);
  const seen = await notebook.printed(`${PID}; print(model.weight[0, 0].item(), __, ___ is model)`);
  assert.is.not(seen.split('\n')[0], pid);
  assert.is(seen.split('\n')[1], '7.0 5 True');
});

onPretend(
  test,
  'a process that hangs while it is parked is replaced, and its user told',
  async () => {
    await notebook.printed(
      `${DRIVER}.pretend_communicator(); begun = (n for n in range(3)); next(begun)`,
    );
    assert.is(await host.evict(), 0);
    const noted = await notebook.printed('print(x.tolist())');
    assert.match(noted, '`begun` could not be saved whole (generator)');
    assert.match(noted, 'replaced, because it could not be parked: no answer');
    assert.is(await notebook.printed('print(x.tolist())'), '[0.0, 1.0, 2.0, 3.0]');
  },
);

test('the toolbar is told the memory of the card, during a cell and after it', async () => {
  const { client, id } = notebook;
  const memory = async () => {
    const { content } = await client.ask('control', 'nbos_notebook_request');
    return content['gpuMemory'] as { mb: number; ofMb: number | null } | null;
  };
  const code = "wide = torch.empty(2 ** 24, device='cuda')\n__import__('time').sleep(600)";
  const running = client.execute(code, { limitMs: CELL_MS });
  await host.system.until('the driver has told it', async () => {
    const { mb = 0, ofMb = null } = (await memory()) ?? {};
    return mb >= 64 && ofMb !== null && ofMb > mb;
  });
  await host.system.fetch(`/api/kernels/${id}/interrupt`, { method: 'POST' });
  await running.done;
  await host.system.until('the process keeps it', async () => (await memory())?.ofMb === null);
});

test('memory that another library allocates beside PyTorch is counted', async () => {
  await notebook.printed(
    `assert ${DRIVER}.cuMemAlloc_v2(ctypes.byref(ctypes.c_uint64()), ctypes.c_size_t(2 << 30)) == 0`,
  );
  await host.system.until('the status shows it', async () => {
    const status = JSON.stringify(await host.system.status());
    return Number(/"keptMb":(\d+)/.exec(status)?.[1]) > 2_048;
  });
});

test.run();
