/** The cells of the GPU soak test. Each fails if what an earlier cell left running has ended. */

export const LIBRARY = `%%writefile gpu.py
import contextlib, os, subprocess, sys, time, tiny
from ctypes import CDLL, PyDLL, byref, c_size_t, c_uint64, c_void_p

def compute(seconds, library=CDLL, until=lambda: False):
    """PyDLL keeps the GIL during each call, as some libraries do."""
    cuda, context, memory = library('libcuda.so.1'), c_void_p(), c_uint64()
    tiny.check(cuda.cuInit(0) or cuda.cuDevicePrimaryCtxRetain(byref(context), 0))
    cuda.cuCtxSetCurrent(context)
    for _ in range(int(seconds * 4)):
        tiny.check(cuda.cuMemAlloc_v2(byref(memory), c_size_t(1 << 20)))
        time.sleep(0.25)
        assert cuda.cuMemFree_v2(memory) == 0
        if until():
            return

def job(name):
    compute(0)
    os.symlink(f'/proc/{os.getpid()}/cwd', name)
    for pipe in (1, 2):
        os.dup2(os.open(os.devnull, os.O_WRONLY), pipe)
    compute(20)
    os.remove(name)

def check(jobs, is_whole):
    for name in jobs:
        assert os.path.exists(name) or not os.path.lexists(name), 'a job was killed'
    if not is_whole:
        return
    def ask(query):
        return subprocess.getoutput(f'nvidia-smi --query-{query} --format=csv,noheader').splitlines()
    own = ask('gpu=uuid')[int(os.environ['CUDA_VISIBLE_DEVICES'])]
    for uuid, pid in (line.split(', ') for line in ask('compute-apps=gpu_uuid,pid')):
        with contextlib.suppress(OSError):
            assert uuid != own or os.readlink(f'/proc/{pid}/cwd') == os.getcwd(), 'the GPU is occupied'
`;

export const BUTTON = `import ipywidgets
tiny.step(); button = ipywidgets.Button()
button.on_click(lambda _: print('clicked', tiny.step(200)))
print('button', button.model_id)`;

export const WORK = {
  growth: `while len(blocks.setdefault(os.getpid(), [])) < min(4 + 2 * cells, 16):
    blocks[os.getpid()].append(tiny.load(250)); tiny.step(200)`,
  short: 'gpu.compute(0.5)',
  long: 'gpu.compute(25)',
  script: `!{sys.executable} -c "import gpu; gpu.compute(15)"
assert _exit_code == 0`,
  fork: `child = multiprocessing.get_context('fork').Process(target=time.sleep, args=[2])
child.start(); child.join()
assert child.exitcode == 0
del child`,
  pool: `if os.path.exists('has-pool'):
    assert pool.map(abs, [-1, -2]) == [1, 2]
    pool.terminate(); pool.join(); del pool; os.remove('has-pool')
else:
    pool = multiprocessing.get_context('fork').Pool(2); os.mknod('has-pool')`,
  thread: `if os.path.exists('has-thread'):
    assert thread.is_alive()
    os.remove('has-thread'); thread.join(); del thread
else:
    gpu.compute(0); os.mknod('has-thread')
    thread = threading.Thread(
        target=gpu.compute, args=[1e6, gpu.PyDLL, lambda: not os.path.exists('has-thread')])
    thread.start()`,
  job: `jobs = [name for name in jobs if os.path.lexists(name)]
if len(jobs) < 2:
    jobs.append(f'job-{cells}')
    said = os.popen(f'''setsid nohup {sys.executable} -c "import gpu; gpu.job('{jobs[-1]}')" 2>&1 &''').read()
    if not os.path.lexists(jobs[-1]):
        raise RuntimeError(said.splitlines()[-1] if said else 'a job was killed as it started')`,
};

export const TORCH_WORK = {
  tensor: `import torch
if os.path.exists('tensor'):
    assert weights.is_cuda and weights.cpu()[-1].item() == int(open('tensor').read())
weights = torch.full([1 << 20], cells).cuda()
__import__('pathlib').Path('tensor').write_text(str(cells));`,
  loader: `import torch
if os.path.exists('has-loader'):
    assert next(batches).cuda().cpu().item() == 1
    del batches; os.remove('has-loader')
else:
    batches = iter(torch.utils.data.DataLoader(range(100), num_workers=2))
    next(batches).cuda(); os.mknod('has-loader')`,
};
