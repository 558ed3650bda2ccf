// time-limit: 900 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { skipAloud } from '../support/skip.ts';
import { whileFilled } from './device.ts';
import { GPU, GPUS, IS_PRETEND, type Notebook, OneHost, onPretend, PID } from './one-host.ts';

/**
 * Without parking, as on drivers before 575, a process gives way by ending. The tests follow one
 * notebook, because each new process imports torch. They change values only by copies, since the
 * pretend driver computes nothing.
 */
const test = suite('rebuilding');
/** Of the pretend driver. */
const CONTEXT_MB = 414;
let host: OneHost;
let notebook: Notebook;

test.before(async () => {
  host = await OneHost.up(['parking=false']);
  notebook = await host.notebook();
});
test.after(() => host.stop());

test('a backward pass without a GPU lease does not stop later cells from using CUDA', async () => {
  await notebook.printed(`# nbos: gpus=0
import torch
torch.manual_seed(77)
torch.ones(2, requires_grad=True).sum().backward()`);
  const probeCode = `x = torch.arange(4.).cuda(); print(x.device, torch.cuda.initial_seed(), ${GPU})`;
  if (GPUS.length === 1) assert.match(await notebook.printed(probeCode), 'cuda:0 77');
  else {
    // In the host's numbering the lease is GPU 1; behind a cgroup it is the only GPU, 0.
    const mapped = `import os; os.environ['CUDA_VISIBLE_DEVICES'] = '0'\n${probeCode}`;
    const held = await host.hold();
    const seen = await notebook.printed(mapped).finally(held.end);
    assert.is(seen.split('\n').at(-1), `cuda:0 77 ${GPUS[1]!.uuid}`);
  }
});

test('a rebuilt process has its tensors, generators, seeds and default device on the GPU again', async () => {
  const before = await notebook.printed(`${PID}
torch.manual_seed(1234)
part = x[1:3]
w = torch.nn.Parameter(torch.ones(4).cuda())
out = w * 2
loss = out.sum()
loss.backward()
class Weight(torch.nn.Parameter): pass
weight = Weight(torch.arange(3.).cuda())
sparse = torch.eye(2).to_sparse().cuda()
generator = torch.Generator('cuda').manual_seed(5)
class Holder:
    table = torch.arange(2.).cuda()
holder = Holder()
plain = 41
torch.set_default_device('cuda')`);
  const usedMb = await host.evict();
  if (IS_PRETEND) assert.is(usedMb, 0);
  const idle = await notebook.printed(`# nbos: gpus=0
${PID}
print(plain + 1, 'libcuda' in open('/proc/self/maps').read() and __import__('ctypes').CDLL('libcuda.so.1').cuDeviceGetCount(b'    '))`);
  assert.is.not(idle.split('\n')[0], before);
  assert.match(idle, /\n42 (3|False)$/, 'CUDA has not started in the new process');
  const seen = await notebook.printed(`# nbos: gpus=0
part[0:1].copy_(torch.tensor([9.], device='cpu'))
values = [x, out + x, loss, w.grad, weight, sparse, generator, holder.table, torch.empty(1)]
print({str(each.device)[:4] for each in values}, x.tolist(), type(weight).__name__)
print(torch.cuda.initial_seed(), generator.initial_seed())
del values
torch.set_default_device('cpu')`);
  assert.is(seen, "{'cuda'} [0.0, 9.0, 2.0, 3.0] Weight\n1234 5", 'the cell was given a GPU');
  assert.equal((await host.system.kernel(notebook.id)).pinned, []);
});

test('a CUDA error fails its cell, and the variables return to their state before it', async () => {
  const failure = await notebook.failure(
    'plain = 0; torch._assert_async(torch.tensor(False).cuda())',
  );
  assert.match(failure, /CUDA error: device-side assert/);
  assert.match(failure, 'with the variables as they were before this cell');
  assert.is(await notebook.printed('print(plain, x.tolist())'), '41 [0.0, 9.0, 2.0, 3.0]');
});

const STUCK = 'a variable that cannot be saved keeps its card, and neighbours get the others';
if (GPUS.length < 2) skipAloud(test, STUCK, 'it needs two cards');
else
  test(STUCK, async () => {
    const probeCode = `${PID}; print(big.tolist())`;
    const before = await notebook.printed(
      `import nbos; big = torch.arange(2.).cuda(); nbos.exclude('big'); ${probeCode}`,
    );
    const neighbour = await host.neighbour();
    for (let round = 0; round < 3; round++) await neighbour.printed('# nbos: gpus=1\npass');
    assert.match(await notebook.failure('# nbos: gpus=2\npass'), /would lose big: excluded/);
    assert.is(await notebook.printed(probeCode), before);
    await notebook.printed("del big; nbos.include('big')");
  });

onPretend(
  test,
  'values for which the card has no room stay saved, and the notebook is told',
  async () => {
    await notebook.printed('large = torch.empty(2 ** 25, dtype=torch.uint8, device="cuda")');
    await host.evict();
    const failure = await whileFilled(CONTEXT_MB + 24, () => notebook.failure('len(large)'));
    assert.match(failure, 'the value of large is saved, but was not loaded');
    assert.match(failure, 'the GPU has no room for large');
    assert.is(await notebook.printed('print(len(large), large.device)'), `${2 ** 25} cuda:0`);
  },
);

test.run();
