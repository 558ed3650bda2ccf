// time-limit: 600 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { textOf } from '../live/e2e/notebook-client.ts';
import { CELL_MS, type Notebook, OneHost, onPretend, PID } from './one-host.ts';

/** These use the driver directly, so that a new process need not import PyTorch. */
const test = suite('the processes of a kernel');
let host: OneHost;
let notebook: Notebook;

const LIBRARY = `%%writefile gpu.py
from ctypes import CDLL, byref, c_size_t, c_uint64, c_void_p
cuda = CDLL('libcuda.so.1')

def allocate(mb, call='cuMemAlloc_v2'):
    context = c_void_p()
    assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(byref(context), 0) == 0
    cuda.cuCtxSetCurrent(context)
    assert getattr(cuda, call)(byref(c_uint64()), c_size_t(mb << 20), 1) == 0
`;
const FORK = `import multiprocessing
child = multiprocessing.get_context('fork').Process(target=gpu.allocate, args=[1])
child.start(); child.join(); print('exit', child.exitcode); del child`;

test.before(async () => {
  host = await OneHost.up(['queueOrder=fair', 'timeSliceMs=0', 'gpuLookMs=500']);
});
test.before.each(async () => {
  notebook = await host.notebook();
  await notebook.printed(LIBRARY);
  await notebook.printed('# nbos: gpus=0\nimport gpu');
});
test.after.each(() => host.system.json(`/api/kernels/${notebook.id}`, { method: 'DELETE' }));
test.after(() => host.stop());

test('forked trainers can use CUDA until the notebook itself has started it', async () => {
  assert.match(await notebook.printed(FORK), 'exit 0');
  assert.match(await notebook.printed(`gpu.allocate(1)\n${FORK}`), 'exit 1');
});

test('a cell whose script uses CUDA is not suspended, and frees the GPU by ending', async () => {
  const pid = await notebook.printed(`import sys; ${PID}`);
  const script = "import gpu, time; gpu.allocate(1); print('trains', flush=True); time.sleep(3600)";
  const training = notebook.client.execute(
    `# nbos: background\n!{sys.executable} -c "${script}"; true`,
    { limitMs: CELL_MS },
  );
  await host.system.until('it trains', async () => textOf(training.outputs).includes('trains'));
  const evicted = host.evict();
  await host.system.until('the host refuses', async () =>
    (await (await host.system.fetch('/nbos/journal')).text()).includes('"why":"unparkable"'),
  );
  await host.system.json(`/api/kernels/${notebook.id}/interrupt`, { method: 'POST' });
  await Promise.all([training.done, evicted]);
  assert.is(await notebook.printed(PID), pid);
});

test('an idle kernel with the shared memory of NCCL is rebuilt, not parked', async () => {
  const pid = await notebook.printed(`gpu.allocate(1)
import mmap, tempfile
with tempfile.NamedTemporaryFile(prefix='nccl-', dir='/dev/shm') as file:
    file.truncate(1)
    gpu.CDLL(None).mmap(
        None, gpu.c_size_t(1), mmap.PROT_READ, mmap.MAP_SHARED, file.fileno(), gpu.c_size_t(0))
del file; ${PID}`);
  await host.evict();
  assert.not.match(await notebook.printed(PID), pid);
});

test('a write that marks no page, as a GPU makes it, is saved', async () => {
  await notebook.printed("import numpy; gpu.allocate(1); result = numpy.ones(1 << 22, 'uint8')");
  await notebook.printed(`def write_unmarked(array):
    array[1 << 21] = 7
    pages = __import__('nbos').save.__globals__['write_record'].__globals__['TRACKER'].pages_of
    start = array.ctypes.data + (1 << 20) >> 16 << 16
    if pages: pages.protect(start, start + (1 << 21))
write_unmarked(result)`);
  await host.system.json(`/nbos/kernels/${notebook.id}/sleep`, { method: 'POST', body: '{}' });
  assert.match(await notebook.printed("print('value', result[1 << 21])"), 'value 7');
});

onPretend(test, 'a kernel that survives a failed checkpoint is warned', async () => {
  await notebook.printed(
    "gpu.allocate(1, 'cuMemAllocManaged'); begun = (n for n in range(3)); next(begun)",
  );
  const evicted = host.evict();
  await host.system.until('it is stuck', async () =>
    JSON.stringify(await host.system.status()).includes('"stuck"'),
  );
  assert.match(await notebook.printed('# nbos: gpus=0\ndel begun'), 'may have damaged');
  await evicted;
});

test.run();
