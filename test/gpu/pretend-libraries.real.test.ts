// time-limit: 1500 s
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { GpuMemoryRequestSocket } from '../../live/agent/kernel/memory-requests/request-socket.ts';
import { testWithPart } from '../support/skip.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { LIBRARIES, missingMachine, passOnPretendMachine, TENSORFLOW } from './pretend-machine.ts';
import { FRAMEWORKS_FILE, TENSORFLOW_FILE } from './sharing-files.ts';
import { LOAD_STAND_IN } from './stand-in.ts';

const MISSING = existsSync(join(LIBRARIES, 'complete'))
  ? missingMachine
  : '.cache/gpu-libraries is not there (.ci/install gpu-libraries)';
const MISSING_TENSORFLOW = existsSync(join(TENSORFLOW, 'complete'))
  ? missingMachine
  : '.cache/libraries-3.14 is not there (.ci/install libraries-3.14)';

testWithPart(test, MISSING, 'JAX and Transformers wait for their turn', () =>
  passOnPretendMachine([FRAMEWORKS_FILE], { gpus: 1, libraries: LIBRARIES }),
);

testWithPart(test, MISSING_TENSORFLOW, 'TensorFlow waits for its turn', () =>
  passOnPretendMachine([TENSORFLOW_FILE], { gpus: 1, libraries: TENSORFLOW }),
);

/** Without a GPU, NVIDIA's driver and runtime still look functions up, and then fail to start. */
const LOOK_UP = `${LOAD_STAND_IN}
import glob, nvidia
cuda, found, has_started = ctypes.CDLL('libcuda.so.1'), ctypes.c_void_p(), []
def library_of(address):
    for line in open('/proc/self/maps'):
        if address in range(*(int(end, 16) for end in line.split()[0].split('-'))):
            return os.path.basename(line.split()[-1])
def look_up(name):
    assert cuda.cuGetProcAddress_v2(name.encode(), ctypes.byref(found), 13000, None, None) == 0
    return library_of(found.value)
print(bool(driver.loaded_driver()))
runtime = ctypes.CDLL(glob.glob(nvidia.__path__[0] + '/cu13/lib/libcudart.so.*')[0])
version = ctypes.c_int()
code = runtime.cudaDriverGetVersion(ctypes.byref(version))
print(code, version.value, bool(driver.loaded_driver()))
names = 'cuMemAlloc cuMemCreate cuDevicePrimaryCtxRetain cuGetProcAddress cuMemGetInfo'
print(*map(look_up, names.split()))`;

testWithPart(test, MISSING, "the stand-in loads in front of NVIDIA's own library", async () => {
  const home = scratchFolder();
  const room = {
    isProven: () => true,
    make: async () => false,
    neighbours: async () => ({ idleMb: 0, busyMb: 0 }),
    neighboursHeldMb: async () => 0,
  };
  const channel = (await GpuMemoryRequestSocket.open(
    { home, shown: '' },
    room,
    pino({ level: 'silent' }),
  ))!;
  const python = join(LIBRARIES, 'bin/python');
  // NVIDIA's library would create /dev/nvidiactl, and later tests would take that for a GPU.
  const { stdout } = await promisify(execFile)(
    'setpriv',
    ['--bounding-set=-mknod', python, '-B', '-c', LOOK_UP, channel.path, home],
    { env: { ...process.env, LD_LIBRARY_PATH: join(LIBRARIES, 'driver/cuda-compat') } },
  ).finally(() => channel.close());
  assert.is(stdout, `False\n0 13020 True\n${'gpu-room.so '.repeat(4)}libcuda.so.595.45.04\n`);
});

test.run();
