import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { gpuUuidsByPid, type NvidiaGpu, nvidiaGpus } from '../../live/agent/gpu/nvidia-smi.ts';

const PROBE_MS = 120_000;
const PROBE = `
import sys
try:
    import ipykernel, torch
except ImportError as error:
    print(error)
else:
    print(sys.executable if torch.cuda.is_available() else 'its torch cannot use the card')
`;
/** Leaves so many MB of each GPU free until its input ends. */
const FILL = `
import ctypes, sys
cuda, count, context = ctypes.CDLL('libcuda.so.1'), ctypes.c_int(), ctypes.c_void_p()
free, total = ctypes.c_size_t(), ctypes.c_size_t()
cuda.cuInit(0)
cuda.cuDeviceGetCount(ctypes.byref(count))
for device in range(count.value):
    cuda.cuDevicePrimaryCtxRetain(ctypes.byref(context), device)
    cuda.cuCtxSetCurrent(context)
    cuda.cuMemGetInfo_v2(ctypes.byref(free), ctypes.byref(total))
    taken = ctypes.c_size_t(free.value - (int(sys.argv[1]) << 20))
    assert cuda.cuMemAlloc_v2(ctypes.byref(total), taken) == 0
print('filled', flush=True)
sys.stdin.read()
`;

/** The Python of these tests: NBOS_TEST_PYTHON, else the first on the path. */
const NAMED = process.env['NBOS_TEST_PYTHON'] || 'python3';

let found: Promise<string> | undefined;

/** Its full path; rejects with what it lacks. */
export function pythonWithTorch(): Promise<string> {
  found ??= probe();
  return found;
}

async function probe(): Promise<string> {
  // The pretend machine knows its Python, and an import of torch takes seconds.
  if (process.env['NBOS_TEST_PRETEND'] === '1') return NAMED;
  const { stdout } = await promisify(execFile)(NAMED, ['-c', PROBE], { timeout: PROBE_MS });
  const said = stdout.trim();
  if (!said.startsWith('/')) throw new Error(said);
  return said;
}

/** In one line why tests that need an NVIDIA GPU cannot run here, '' when they can. */
export async function whyNoGpu(): Promise<string> {
  let gpus: NvidiaGpu[];
  try {
    gpus = await nvidiaGpus();
  } catch (error) {
    return (error as Error).message;
  }
  if (gpus.length === 0) return 'this machine has no NVIDIA card (there is no nvidia-smi)';
  try {
    await pythonWithTorch();
    return '';
  } catch (error) {
    const [reason] = (error as Error).message.split('\n');
    return `${NAMED}: ${reason}. NBOS_TEST_PYTHON names a Python with ipykernel and torch`;
  }
}

/**
 * Whether the driver names processes by the numbers that they have here. In a container with
 * process numbers of its own it does not, and then nobody can tell which kernel uses a GPU.
 */
export async function seesUsers(): Promise<boolean> {
  return whileFilled(2_000, async (pid) => (await gpuUuidsByPid()).has(pid));
}

/** Another program leaves only `freeMb` of each GPU while `work` lasts. */
export async function whileFilled<Result>(
  freeMb: number,
  work: (pid: number) => Promise<Result>,
): Promise<Result> {
  const user = spawn(NAMED, ['-c', FILL, String(freeMb)], { stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(user, 'exit');
  await Promise.race([once(user.stdout, 'data'), ended]);
  try {
    return await work(user.pid!);
  } finally {
    user.stdin.end();
    await ended;
  }
}
