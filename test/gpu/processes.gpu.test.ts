// time-limit: 600 s
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { textOf } from '../system/e2e/notebook-client.ts';
import {
  CELL_MS,
  GPUS,
  IS_CONTAINED,
  IS_PRETEND,
  ifParking,
  type Notebook,
  OneHost,
  onPretend,
  PID,
} from './one-host.ts';

/** These use the driver directly, so that a new process need not import PyTorch. */
const test = suite('the processes of a kernel');
const parking = ifParking(test);
let host: OneHost;
let notebook: Notebook;

const LIBRARY = `%%writefile gpu.py
import functools, operator, os, time
from ctypes import CDLL, PyDLL, byref, c_size_t, c_uint64, c_void_p
cuda = CDLL('libcuda.so.1')

def cuMemAllocUnseen(*args):
    """Managed memory from the driver itself, past the stand-in, which would mark the process."""
    paths = {line.split()[-1] for line in open('/proc/self/maps') if '/libcuda.so' in line}
    [driver] = [each for each in map(CDLL, paths) if not hasattr(each, 'nbos_is_used')]
    return driver.cuMemAllocManaged(*args)
cuda.cuMemAllocUnseen = cuMemAllocUnseen

def allocate(mb, call='cuMemAlloc_v2'):
    context = c_void_p()
    assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(byref(context), 0) == 0
    cuda.cuCtxSetCurrent(context)
    assert getattr(cuda, call)(byref(c_uint64()), c_size_t(mb << 20), 1) == 0

def wait_for(name):
    while not os.path.exists(name): time.sleep(0.02)

def train(name, call='cuMemAlloc_v2'):
    allocate(1, call)
    with open(name + '.began', 'w') as file: file.write(str(os.getpid()))
    wait_for(name + '.go')
    # The GIL is kept from the first call until the second one returns.
    calls = [functools.partial(PyDLL(None).mkdir, name.encode() + b'.calls', 0o777),
             PyDLL('libcuda.so.1').cuCtxSynchronize]
    assert list(map(operator.methodcaller('__call__'), calls)) == [0, 0]
    open(name + '.done', 'w').close()
`;
/** Starts a job that is no child of the kernel, and waits until it has memory on the GPU. */
const job = (name: string, call = 'cuMemAlloc_v2'): string => `import os, sys
os.system(f'''setsid {sys.executable} -c "import gpu; gpu.train('${name}', '${call}')" &''')
gpu.wait_for('${name}.began')`;
const finish = (name: string): string =>
  `open('${name}.go', 'w').close(); gpu.wait_for('${name}.done')`;

async function evictAll(): Promise<void> {
  const usedMb = await host.evict();
  if (IS_PRETEND) assert.is(usedMb, 0);
}

const untilStatusHas = (text: string): Promise<unknown> =>
  host.system.until(text, async () => JSON.stringify(await host.system.status()).includes(text));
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

parking('a cell whose script uses CUDA is suspended, and goes on', async () => {
  const pid = await notebook.printed(`import sys; ${PID}`);
  const script = "import gpu; gpu.allocate(1); print('trains', flush=True); gpu.train('script')";
  const training = notebook.client.execute(
    `# nbos: background\n!{sys.executable} -c "${script}" && echo finished`,
    { limitMs: CELL_MS },
  );
  await host.system.until('it trains', async () => textOf(training.outputs).includes('trains'));
  await evictAll();
  await (await host.neighbour()).printed("open('script.go', 'w').close()");
  await training.done;
  assert.match(textOf(training.outputs), 'finished');
  assert.is(await notebook.printed(PID), pid);
});

parking('a server keeps running while its cell is parked', async () => {
  const server = `import os, socket, time
listener = socket.create_server(('127.0.0.1', 0)); print(flush=True)
while not os.path.exists('served.ask'): time.sleep(0.05)
open('served.go', 'w').close()`;
  const code = `# nbos: background
import subprocess, sys
subprocess.Popen([sys.executable, '-c', """${server}"""], stdout=-1).stdout.readline()
gpu.allocate(1); print('trains', flush=True); gpu.train('served')`;
  const training = notebook.client.execute(code, { limitMs: CELL_MS });
  await host.system.until('it trains', async () => textOf(training.outputs).includes('trains'));
  await (await host.neighbour()).printed(`# nbos: gpus=${GPUS.length}
import os, time; open('served.ask', 'w').close()
while not os.path.exists('served.go'): time.sleep(0.05)`);
  assert.is((await training.done)['status'], 'ok');
});

parking('a detached job is counted and parked, although the kernel has no CUDA', async () => {
  const { text } = await notebook.client.run(job('alone'), {
    limitMs: CELL_MS,
    metadata: { cellId: 'job' },
  });
  assert.match(text, 'stands still until your next cell with a GPU');
  await untilStatusHas('"resident"');
  await evictAll();
  assert.match(await notebook.printed(finish('alone')), /process \d+ could not use its GPU/);
});

// In a container, the job could not open the GPU.
if (!IS_CONTAINED)
  onPretend(
    parking,
    'a job that starts CUDA after its kernel was parked is parked too',
    async () => {
      const late = job('late').replace('gpu.train(', "gpu.wait_for('late.may'); gpu.train(");
      const pid = await notebook.printed(`gpu.allocate(1); ${PID}`);
      await notebook.printed(late.replace("gpu.wait_for('late.began')", 'pass'));
      await evictAll();
      await (await host.neighbour()).printed(
        "import gpu; open('late.may', 'w').close(); gpu.wait_for('late.began')",
      );
      await host.system.until('the GPUs are empty again', async () => (await host.evict()) === 0);
      assert.match(await notebook.printed(`${finish('late')}; ${PID}`), pid);
    },
  );

parking(
  'a thread that calls CUDA with the GIL while parked does not cost the process',
  async () => {
    const pid = await notebook.printed(`import threading
threading.Thread(target=gpu.train, args=['thread']).start()
gpu.wait_for('thread.began'); ${PID}`);
    await evictAll();
    await (await host.neighbour()).printed(
      "import gpu; open('thread.go', 'w').close(); gpu.wait_for('thread.calls')",
    );
    // Even a cell without GPUs needs the restore, which the periodic saves must not hold up.
    assert.match(await notebook.printed(`# nbos: gpus=0\n${finish('thread')}; ${PID}`), pid);
  },
);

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

test('an array change that dirties no page, as a write by a GPU, is still saved', async () => {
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

test('no checkpoint is tried on a kernel with managed memory', async () => {
  await notebook.printed(
    "gpu.allocate(1, 'cuMemAllocManaged'); begun = (n for n in range(3)); next(begun)",
  );
  const evicted = host.evict();
  await untilStatusHas('"stuck"');
  assert.not.match(await notebook.printed('# nbos: gpus=0\ndel begun'), 'may have damaged');
  await evicted;
});

onPretend(
  parking,
  'after the checkpoint of a child job fails, the kernel is restored with a warning',
  async () => {
    await notebook.printed(`gpu.allocate(1)\n${job('managed', 'cuMemAllocUnseen')}`);
    const evicted = host.evict();
    await untilStatusHas('"stuck"');
    const code = `# nbos: gpus=0\nassert gpu.cuda.cuCtxSynchronize() == 0; ${finish('managed')}
while os.path.exists(f"/proc/{open('managed.began').read()}/exe"): gpu.time.sleep(0.02)`;
    assert.match(await notebook.printed(code), 'may have damaged');
    await evicted;
  },
);

test.run();
