// In a container, some drivers list processes by their pids there, and others by those of the host
// or not at all.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { gpuUuidsByPid, type NvidiaQueryOptions } from './nvidia-smi.ts';

/** From this version on, the driver always reports pids in the caller's namespace. */
const OWN_PIDS_SINCE = 595;

/** Starts CUDA, prints its pid, and stays until its standard input is closed. */
const PROBE = `import ctypes, os
cuda, context = ctypes.CDLL('libcuda.so.1'), ctypes.c_void_p()
if not (cuda.cuInit(0) or cuda.cuDevicePrimaryCtxRetain(ctypes.byref(context), 0)):
    os.write(1, b'%d' % os.getpid())
    os.read(0, 1)`;

/** Whether the driver lists processes by their pids in this namespace. Without proof, false. */
export async function driverUsesLocalPids(
  gpus: readonly { index: number }[],
  places: NvidiaQueryOptions,
): Promise<boolean> {
  const text = await readFile(join(places.cards, '../version'), 'utf8').catch(() => '');
  if (!(Number(/ (\d{3})\.\d+/.exec(text)?.[1]) < OWN_PIDS_SINCE)) return true;
  for (const { index } of gpus) {
    const isListed = await listsProbe(index, places).catch(() => undefined);
    if (isListed !== undefined) return isListed;
  }
  return false;
}

/** Undefined if the probe could not start CUDA, as on a full GPU. */
async function listsProbe(gpu: number, places: NvidiaQueryOptions): Promise<boolean | undefined> {
  const others = await gpuUuidsByPid(places);
  const probe = spawn(places.python ?? 'python3', ['-I', '-S', '-c', PROBE], {
    cwd: '/',
    env: { ...process.env, CUDA_DEVICE_ORDER: 'PCI_BUS_ID', CUDA_VISIBLE_DEVICES: String(gpu) },
    stdio: ['pipe', 'pipe', 'ignore'],
    signal: AbortSignal.timeout(places.limitMs),
    killSignal: 'SIGKILL',
  });
  const ended = once(probe, 'exit').then(() => []);
  try {
    const [printed] = await Promise.race([once(probe.stdout, 'data'), ended]);
    const pid = Number(String(printed));
    // If the driver listed this pid before the probe started, it is another process's, outside the
    // container, and finding it again would prove nothing.
    if (Number.isNaN(pid) || others.has(pid)) return undefined;
    return (await gpuUuidsByPid(places)).has(pid);
  } finally {
    probe.stdin.destroy();
    await ended;
  }
}
