// The stand-in for the driver's library and its channel, with a mock driver, libraries and ledger.
import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadLibcudaStandIn } from '../../../../live/agent/kernel/memory-requests/libcuda-stand-in.ts';
import type { GpuMemoryService } from '../../../../live/agent/kernel/memory-requests/request.ts';
import { GpuMemoryRequestSocket } from '../../../../live/agent/kernel/memory-requests/request-socket.ts';
import {
  MAX_UNTHROTTLED_PER_MINUTE,
  RequestThrottle,
} from '../../../../live/agent/kernel/memory-requests/request-throttle.ts';
import { LOAD_STAND_IN } from '../../../gpu/stand-in.ts';
import { testWithPart } from '../../../support/skip.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import { scratchFolder } from '../../../traces/scratch.ts';

const library = await loadLibcudaStandIn();
const MISSING = 'failure' in library ? library.failure : '';
const folder = scratchFolder();

/** Allocations above 1 MB fail unless the file `room` exists. A context is as large as its device. */
const DRIVER = `#include <string.h>
#include <unistd.h>
int cuInit(int flags) { return 0; }
int cuDeviceGetCount(int *count) { return 3; }
int cuMemAlloc_v2(void *to, size_t bytes) {
  return bytes > 1 << 20 && access("room", F_OK) ? 2 : 0;
}
int cuMemAlloc_v3(void *to, size_t bytes) { return 2; }
int cuMemCreate(void *to, size_t bytes) { return cuMemAlloc_v2(to, bytes); }
int cuMemAllocAsync(void *to, size_t bytes) { return cuMemAlloc_v2(to, bytes); }
int cuMemAllocFromPoolAsync_ptsz(void *to, size_t bytes) { return cuMemAlloc_v2(to, bytes); }
int cuStreamBeginCapture_v2(void) { return 0; }
int cuStreamEndCapture(void) { return 0; }
int cuDevicePrimaryCtxRetain(void *to, int mb) { return cuMemAlloc_v2(to, mb << 20); }
int cuMemGetInfo_v2(size_t *free, size_t *total) { *free = 1 << 20; *total = 1000 << 20; return 0; }
int cuGetProcAddress_v2(const char *name, void **function, int version) {
  *function = version < 99000 ? cuMemAlloc_v2 : cuMemAlloc_v3;
  return 0;
}`;
const RUNTIME = `int cuGetProcAddress_v2(const char *, void *, int);
int cudaMalloc(long bytes, int version) {
  int (*allocate)(void *, long);
  cuGetProcAddress_v2("cuMemAlloc", &allocate, version);
  return allocate(0, bytes);
}`;
const USER = `int cudaMalloc(long, int), cuMemCreate(void *, long, int *, long);
int cuMemGetInfo_v2(long *, long *), cuStreamBeginCapture_v2(long, int);
int cuStreamEndCapture(long, long);
int cuMemAllocAsync(long, long, long), cuMemAllocFromPoolAsync_ptsz(long, long, long, long);
int once(int mb) { return cudaMalloc((long)mb << 20, 13000); }
int twice(int mb) { return once(mb) ? once(mb) : 0; }
int pooled(int mb) { return cuMemAllocAsync(0, (long)mb << 20, 0); }
int own_pool(int mb) { return cuMemAllocFromPoolAsync_ptsz(0, (long)mb << 20, 0, 0); }
int captured(int mb) {
  cuStreamBeginCapture_v2(0, 0);
  int result = once(mb);
  cuStreamEndCapture(0, 0);
  return result;
}
int future(int mb) { return cudaMalloc((long)mb << 20, 99000); }
int piece(int mb, int exportable) {
  return cuMemCreate(0, (long)mb << 20, (int[]){1, exportable, 1}, 0);
}
int shrinking(int mb, int least) {
  while (mb >= least && once(mb)) mb--;
  return mb < least ? 2 : 0;
}
int free_mb(void) { long free, total; cuMemGetInfo_v2(&free, &total); return free >> 20; }
int BaseGPUDeviceFactory13CreateDevices(void) { return free_mb(); }`;
const USERS = {
  torch: 'libc10_cuda.so',
  jax: 'xla_cuda_plugin.so',
  tensorflow: 'libtensorflow_framework.so',
  other: 'libother.so',
};

test.before(() => {
  if (MISSING) return;
  const compile = (input: string, name: string, ...words: string[]) => {
    const flags = ['-shared', '-fPIC', `-Wl,-Bsymbolic,-soname,${name}`, '-o', name];
    execFileSync('cc', [...flags, '-xc', '-', '-xnone', ...words], { input, cwd: folder });
  };
  compile(DRIVER, 'libcuda.so.1');
  compile(RUNTIME, 'libcudart.so.13', 'libcuda.so.1');
  for (const name of Object.values(USERS)) compile(USER, name, 'libcudart.so.13', 'libcuda.so.1');
});

async function open(make: GpuMemoryService['make'], isProven = () => true) {
  const top = mkdtempSync(join(folder, 'kernel-'));
  const home = join(top, 'longer than the address of a socket '.repeat(4));
  mkdirSync(home);
  const neighbours = async () => ({ idleMb: 20, busyMb: 30 });
  const room = { make, isProven, neighbours, neighboursHeldMb: async () => 50 };
  const channel = (await GpuMemoryRequestSocket.open(
    { home, shown: '' },
    room,
    pino({ level: 'silent' }),
  ))!;
  const run = (code: string, libraryPath = folder) => {
    const users = Object.entries(USERS).map(([name, file]) => `${name} = ctypes.CDLL('${file}')`);
    const program = `${LOAD_STAND_IN}
import signal
from concurrent.futures import ThreadPoolExecutor
signal.signal(signal.SIGINT, lambda *_: None)
signal.signal(signal.SIGALRM, lambda *_: None)
${libraryPath === folder ? users.join('\n') : ''}
print(${code}, end='')
signal.signal(signal.SIGINT, signal.SIG_IGN)`;
    const words = ['-S', '-B', '-c', program, channel.path, mkdtempSync(join(top, 'process-'))];
    const env = { ...process.env, LD_LIBRARY_PATH: libraryPath };
    return promisify(execFile)('python3', words, { env, cwd: top });
  };
  const printed = async (code: string, libraryPath?: string) =>
    (await run(code, libraryPath)).stdout;
  return { channel, top, run, printed };
}

const check = (name: string, body: () => Promise<void>) => testWithPart(test, MISSING, name, body);

check('a library first helps itself, and then asks for what it needs', async () => {
  const asked: number[] = [];
  const { channel, printed } = await open(async ({ mb }) => asked.push(mb) < 0);
  const context = "ctypes.CDLL('libcuda.so.1').cuDevicePrimaryCtxRetain(None, 5)";
  for (const [code, sizes] of [
    ['torch.twice(1) + 2', []],
    ['torch.once(5)', []],
    ['torch.twice(5)', [5]],
    ['torch.once(9) and torch.twice(5)', [5]],
    ['torch.piece(20, 0)', [20]],
    ['torch.captured(5) and torch.once(7)', [5]],
    ['torch.pooled(5) and other.own_pool(6)', [5, 6]],
    ["os.putenv('PYTORCH_NO_CUDA_MEMORY_CACHING', '1') or torch.once(5)", [5]],
    ["os.putenv('XLA_PYTHON_CLIENT_ALLOCATOR', 'platform') or jax.once(5)", [5]],
    ["os.putenv('TF_GPU_ALLOCATOR', 'cuda_malloc') or tensorflow.once(5)", [5]],
    ['jax.shrinking(16, 7)', []],
    ['jax.shrinking(16, 7) and jax.shrinking(16, 7)', [7]],
    ['tensorflow.shrinking(8, 8) and tensorflow.shrinking(8, 8)', [8]],
    ['other.once(5)', [5]],
    ["ctypes.CDLL('libcuda.so').cuMemAlloc_v2(None, ctypes.c_size_t(6 << 20))", [6]],
    ['other.future(5)', []],
    [context, [0]],
  ] as const) {
    assert.is(await printed(code), '2', code);
    assert.equal(asked.splice(0), sizes, code);
  }
  await channel.close();
});

check('an allocation succeeds once there is room', async () => {
  const { channel, top, printed } = await open(async () => {
    writeFileSync(join(top, 'room'), '');
    return true;
  });
  assert.is(await printed('torch.once(5), torch.once(5)'), '2 0');
  await channel.close();
});

check('a refusal, a failure, an empty promise or no agent leaves the usual error', async () => {
  const asked: number[] = [];
  const { channel, printed } = await open(async ({ mb, extraMb = 0 }) => {
    asked.push(mb + extraMb);
    return mb === 3 ? Promise.reject(new Error('broken')) : mb >= 4;
  });
  assert.is(await printed('*map(other.once, (2, 3, 4))'), '2 2 2');
  assert.equal(asked, [2, 3, 4, 132, ...new Array(18).fill(516)]);
  await channel.close();
  assert.is(
    await printed('other.once(2), other.once(1), stand_in.ask_for_neighbours()'),
    '2 0 (0, 0)',
  );
});

check('an interrupt ends the wait, by its signal or through the agent', async () => {
  for (const way of ['signal', 'agent']) {
    let withdrawn: Promise<unknown> | undefined;
    const { channel, run } = await open(async ({ signal }) => {
      withdrawn = once(signal, 'abort');
      // A signal that arrives before the process waits does not end the wait.
      const interrupt = () =>
        way === 'agent' ? channel.refuseAll() : running.child.kill('SIGINT');
      const timer = setInterval(interrupt, 20);
      await withdrawn;
      clearInterval(timer);
      return true;
    });
    const running = run('other.once(2)');
    assert.is((await running).stdout, '2');
    assert.ok(await withdrawn);
    await channel.close();
  }
});

check('a handled signal does not end the wait, and a fatal one ends the process', async () => {
  const status = (): string => readFileSync(`/proc/${running.child.pid}/status`, 'utf8');
  const { channel, top, run } = await open(async ({ mb, signal }) => {
    while (!/^State:\s+S/m.test(status())) await sleep(5);
    running.child.kill(mb === 2 ? 'SIGALRM' : 'SIGTERM');
    if (mb === 3) await once(signal, 'abort');
    // The signal either stays pending, or ends the wait.
    while (!signal.aborted && /^ShdPnd:\s+0+$/m.test(status())) await sleep(5);
    if (mb === 2 && !signal.aborted) writeFileSync(join(top, 'room'), '');
    return true;
  });
  let running = run('other.once(3)');
  assert.is(await running.catch(({ signal }) => signal), 'SIGTERM');
  running = run('other.once(2)');
  assert.is((await running).stdout, '0');
  await channel.close();
});

check('more threads can wait than the agent has connections for', async () => {
  const threads = 70;
  const { channel, top, run } = await open(async () => {
    const count = (): number => readdirSync(`/proc/${running.child.pid}/task`).length;
    while (!existsSync(join(top, 'room')) && count() <= threads) await sleep(5);
    writeFileSync(join(top, 'room'), '');
    return true;
  });
  const running = run(`set(ThreadPoolExecutor(${threads}).map(other.once, [2] * ${threads}))`);
  assert.is((await running).stdout, '{0}');
  await channel.close();
});

check('malformed requests do not reach the ledger, and many refusals end no asking', async () => {
  let asked = 0;
  const { channel, top, printed } = await open(async () => {
    if (++asked > 70) writeFileSync(join(top, 'room'), '');
    return asked > 70;
  });
  symlinkSync(channel.path, join(top, 's'));
  for (const request of ['-1\n', '\n', '17\n', '17 5\n', '9'.repeat(999)]) {
    const link = connect(join(top, 's')).resume();
    link.write(request);
    await once(link, 'close');
  }
  assert.is(asked, 0);
  assert.is(await printed('{other.once(2) for _ in range(70)}, other.once(2)'), '{2} 0');
  await channel.close();
});

test('a kernel that asks very often is slowed down', () =>
  inVirtualTime(async () => {
    const pace = new RequestThrottle(1_000);
    const start = performance.now();
    for (let request = 0; request < MAX_UNTHROTTLED_PER_MINUTE + 30; request++) {
      await pace.turn();
      pace.count();
    }
    assert.is(Math.round(performance.now() - start), 30_000);
  }));

check("the free memory is true, except for TensorFlow's limit", async () => {
  const { channel, printed } = await open(async () => false);
  const limit = 'BaseGPUDeviceFactory13CreateDevices()';
  assert.is(await printed(`tensorflow.free_mb(), tensorflow.${limit}, other.${limit}`), '1 744 1');
  await channel.close();
});

check('a process shows whether it has used CUDA, and exportable memory', async () => {
  const { channel, printed } = await open(async () => false);
  const facts = 'bool(driver.loaded_driver()), checkpointer.has_exportable_memory(os.getpid())';
  const steps = ['0', 'other.once(1)', 'other.piece(1, 0)', 'other.piece(1, 1)'];
  assert.is(
    await printed(steps.map((step) => `${step} or (${facts})`).join(', ')),
    '(False, False) (True, False) (True, False) (True, True)',
  );
  await channel.close();
});

check('no library is loaded before its trial has passed, or without a driver', async () => {
  let isProven = false;
  const { channel, top, printed } = await open(
    async () => assert.unreachable() ?? false,
    () => isProven,
  );
  const isLoaded = "'gpu-room.so' in open('/proc/self/maps').read()";
  assert.is(await printed(`${isLoaded}, other.once(5)`), 'False 2');
  isProven = true;
  channel.offerLibrary();
  assert.is(await printed(isLoaded), 'True');
  if (!existsSync('/dev/nvidiactl')) assert.is(await printed(isLoaded, top), 'False');
  await channel.close();
});

test.run();
