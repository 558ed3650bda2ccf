// time-limit: 900 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { CellRecord } from '../../live/protocol/api/admin-types.ts';
import { seedCount, seedsWith } from '../support/seeds.ts';
import { textOf } from '../system/e2e/notebook-client.ts';
import { hidingProgram, PRELUDE } from './hidden-use.ts';
import { CELL_MS, GPUS, IS_PRETEND, ifParking, type Notebook, OneHost, PID } from './one-host.ts';

/** Cells take GPUs when they need them, as on a new site. The tests follow one notebook. */
const test = ifParking(suite('GPUs on demand'));
let host: OneHost;
let notebook: Notebook;

const NONE = 'it takes no GPU';
/** Unpickles a call of the function `hidden`, in a way that the check cannot see. */
const MISSED = "print(np.load('call.npy', None, True))";

const CPU_TORCH = [
  'from torch import nn\nfrom torch.utils import data\nt = torch.randn(4, 1, 4, 4); print(t.mean())',
  'parts = data.random_split(data.TensorDataset(t), [2, 2])\nloader = data.DataLoader(parts[0], 2, True)',
  'net = nn.Sequential(nn.Conv2d(1, 1, 2), nn.BatchNorm2d(1), nn.Flatten(), nn.LSTM(9, 2)); print(net)',
  'with torch.no_grad(): print([net(batch) for batch, in loader], nn.functional.max_pool2d(t, 2))',
  'print(nn.TransformerEncoderLayer(4, 2, 4)(t[0]).detach().numpy(), net.state_dict())',
];

async function lastReason(): Promise<string> {
  const cells = await host.system.json<CellRecord[]>(`/nbos/kernels/${notebook.id}/cells`);
  return cells.at(-1)!.gpuReason ?? '';
}

async function useCpuTorch(): Promise<void> {
  for (const code of CPU_TORCH) {
    await notebook.printed(code);
    assert.match(await lastReason(), NONE, code);
  }
}

/** Runs `work` while cells of other notebooks hold all GPUs. */
async function whileTaken<T>(work: () => Promise<T>): Promise<T> {
  const holders = await Promise.all(GPUS.map(() => host.hold()));
  try {
    return await work();
  } finally {
    for (const holder of holders) await holder.end();
  }
}

test.before(async () => {
  host = await OneHost.up([], 1, []);
  notebook = await host.notebook();
});
test.after(() => host.stop());

test('a cell misjudged as CPU-only stops when it looks for a GPU, and gets one on rerun', async () => {
  await notebook.printed(`import numpy as np, os, time, torch
with open('call.npy', 'wb') as file: file.write(b'c__main__\\nhidden\\n)R.')
def hidden(): return 'cuda' if torch.cuda.is_available() else 'cpu'`);
  assert.match(
    (await host.system.nbos(['explain', notebook.id])).stdout,
    'because it imports torch',
  );
  const pid = await notebook.printed(PID);
  await useCpuTorch();
  assert.match(await notebook.failure(MISSED), 'GpuNeeded: this cell had no GPU');
  assert.is(await notebook.printed(MISSED), 'cuda');
  assert.is(await notebook.printed(PID), pid, 'no cell has started CUDA without a GPU');
});

test('a cell misjudged as CPU-only that catches the CUDA error does not silently use the CPU', async () => {
  const fresh = await host.notebook();
  await fresh.printed('import torch');
  const pid = await fresh.printed(PID);
  const catching = (kind: string): string => `try: m = torch.nn.Linear(2, 2, True, 0); print('GPU')
except ${kind}: m = torch.nn.Linear(2, 2); print('CPU')`;
  assert.match(await fresh.failure(catching('Exception')), 'GpuNeeded: this cell had no GPU');
  assert.match(await fresh.printed(catching('BaseException')), /^CPU\n.*this cell had no GPU/);
  const asked = await fresh.printed(`# nbos: gpus=1\nprint(type(torch._C._cuda_init).__name__)`);
  assert.is(asked, 'builtin_function_or_method');
  for (const kind of ['Exception', 'BaseException'])
    assert.is(await fresh.printed(catching(kind)), 'GPU');
  assert.is(await fresh.printed(PID), pid, 'no cell has started CUDA without a GPU');
  await host.system.json(`/api/kernels/${fresh.id}`, { method: 'DELETE' });
});

test('CPU cells run while all GPUs are taken, and an unforeseen CUDA call waits for one', async () => {
  await notebook.printed(`x = torch.arange(2.).cuda(); runs = []
def hidden(): return x.copy_(torch.tensor([3., 4.])).tolist()`);
  const pid = await notebook.printed(PID);
  const { outputs, done } = await whileTaken(async () => {
    await notebook.printed('class Net(torch.nn.Module):\n  def forward(self): return x');
    assert.is(await notebook.printed('time.sleep(1.5); print(np.arange(4).sum())'), '6');
    assert.match(await lastReason(), NONE);
    await useCpuTorch();
    const missed = notebook.client.execute(`runs.append(1); ${MISSED}`, {
      limitMs: CELL_MS,
      metadata: { cellId: 'missed' },
    });
    const isTold = async () => JSON.stringify(missed.outputs).includes('this cell has called CUDA');
    await host.system.until('it says that it waits', isTold, CELL_MS);
    return missed;
  });
  await done;
  assert.match(textOf(outputs), '[3.0, 4.0]');
  const explained = (await host.system.nbos(['explain', notebook.id])).stdout;
  assert.match(explained, 'waits for 1 GPU: it began without GPUs');
  assert.not.match(explained, /the policy|0 GPUs are/);
  assert.match(await notebook.printed('%gpus'), 'Each cell that needs GPUs takes 1 GPU');
  assert.is(await notebook.printed(`print(runs); ${PID}`), `[1]\n${pid}`);
});

test('an unforeseen CUDA call that holds the GIL still gets a GPU', async () => {
  await notebook.printed(`import ctypes
def hidden(): return ctypes.PyDLL('libcuda.so.1').cuDeviceGetCount(ctypes.byref(ctypes.c_int()))`);
  await host.evict();
  assert.match(await notebook.printed(`# nbos: gpus=0\n${MISSED}`), /^0$/m);
  assert.match(await lastReason(), 'called CUDA');
});

test('a long cell without a GPU goes on while its process is saved and parked', async () => {
  await notebook.printed('y = torch.zeros(1).cuda()\ndef hidden(): y.copy_(torch.ones(1))');
  const { outputs, done } = notebook.client.execute(
    `${MISSED}; print('waits', flush=True)\nwhile not os.path.exists('go'): time.sleep(0.05)`,
    { limitMs: CELL_MS },
  );
  await host.system.until('it runs', async () => textOf(outputs).includes('waits'), CELL_MS);
  const usedMb = await host.evict();
  if (IS_PRETEND) assert.is(usedMb, 0);
  await (await host.neighbour()).printed("open('go', 'w').close()");
  assert.is((await done)['status'], 'ok');
  assert.match(await lastReason(), NONE);
  const slept = await host.system.nbos(['sleep', notebook.id]);
  assert.is(slept.status, 0, slept.stderr);
  assert.is(await notebook.printed('print(runs)'), '[1]');
  assert.match(await lastReason(), NONE);
  assert.is(await notebook.printed('print(x.tolist(), y.tolist())'), '[3.0, 4.0] [1.0]');
  assert.match(await lastReason(), 'not loaded through x');
});

test('when the default device of PyTorch is CUDA, any torch call gets a GPU', async () => {
  for (const [call, gpu, cpu] of [
    ['set_default_tensor_type', 'torch.cuda.FloatTensor', 'torch.FloatTensor'],
    ['set_default_device', "'cuda'", 'None'],
  ]) {
    await notebook.printed(`torch.${call}(${gpu})`);
    assert.is(await notebook.printed('print(torch.empty(1).is_cuda)'), 'True');
    assert.match(await lastReason(), 'default device', call);
    await notebook.printed(`torch.${call}(${cpu})`);
  }
});

test('random programs get a GPU before they run, if and only if they may use it', async () => {
  await notebook.printed(PRELUDE);
  for (const seed of seedsWith(seedCount(60), [])) {
    const { setUp, cell, cleanUp, needsGpu } = hidingProgram(seed);
    await notebook.printed(`%%gpus 1\n${setUp}`);
    const [printed, reason] = [await notebook.printed(cell), await lastReason()];
    const about = `NBOS_SEED=${seed}\n${setUp}\n----\n${cell}\n----\n${printed}\n${reason}`;
    assert.match(printed, /^7$/m, about);
    assert.match(reason, needsGpu ? 'because it can reach ' : NONE, about);
    assert.is(reason.startsWith(NONE), !needsGpu, about);
    await notebook.printed(cleanUp);
  }
});

test.run();
