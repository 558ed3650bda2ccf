// time-limit: 900 s
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { UserUsage } from '../../live/protocol/api/admin-types.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { COPIED_MB, DRIVER, type Notebook, OneHost, onPretend, PID } from './one-host.ts';
import { setMachine } from './pretend-machine.ts';

const test = suite('GPU memory that is shared, or changes without being named');

function withNotebook(
  name: string,
  options: string[],
  body: (ann: Notebook, host: OneHost) => Promise<void>,
): void {
  onPretend(test, name, async () => {
    const host = await OneHost.up(['queueOrder=fair', ...options]);
    try {
      await body(await host.notebook(), host);
    } finally {
      await host.stop();
    }
  });
}

const weightsOf = (mb: number): string => `import ctypes, nbos, torch
weights = torch.ones(${mb} << 20, dtype=torch.uint8).cuda(); address = weights.data_ptr()
nbos.save()`;
const WRITES_UNNAMED = `${DRIVER}.cuMemsetD8_v2(ctypes.c_uint64(address), 2, ctypes.c_size_t(8));`;
const SPOILS = 'weights[:1].copy_(torch.tensor([9], dtype=torch.uint8)); nbos.save()';
const SHOWS = 'print(weights[0].cpu().item())';
const NO_PAUSE = 'collectAfterMs=3600000';

withNotebook('a small state is compared with each cell', [NO_PAUSE], async (ann) => {
  for (const code of [weightsOf(1), WRITES_UNNAMED, SPOILS, '%undo']) await ann.printed(code);
  assert.match(await ann.printed(SHOWS), /^2$/m);
});

withNotebook('a large one is compared in the next pause', [], async (ann, { system }) => {
  await ann.printed(weightsOf(200));
  await ann.printed(WRITES_UNNAMED);
  // Polling with a cell would leave the kernel no pause.
  const storedMb = async () => (await system.json<UserUsage[]>('/nbos/users'))[0]!.stateMb.used;
  await system.until('both versions are stored', async () => (await storedMb()) >= 400);
  assert.match(await ann.printed('%states'), /^\s*2 .*weights$/m);
  for (const code of [SPOILS, '%undo']) await ann.printed(code);
  assert.match(await ann.printed(SHOWS), /^2$/m);
});

withNotebook('without a pause, only a changed one refuses an undo', [NO_PAUSE], async (ann) => {
  await ann.printed(weightsOf(200));
  const copied = await ann.printed(`rate = 1; print(${COPIED_MB})`);
  assert.is(await ann.printed(`rate = 2; print(${COPIED_MB})`), copied, 'no cell waits for it');
  assert.match(await ann.printed('%undo'), 'Restored: rate');
  for (const code of ['address = weights.data_ptr(); nbos.save()', WRITES_UNNAMED, SPOILS])
    await ann.printed(code);
  assert.match(
    await ann.failure('%undo'),
    /not saved whole: weights: its GPU memory was not compared/,
  );
  assert.match(await ann.printed(SHOWS), /^9$/m);
});

withNotebook('a DLPack view keeps the process while both exist', [], async (ann, { system }) => {
  const pinned = async () => (await system.kernel(ann.id)).pinned.join();
  await ann.printed(`${weightsOf(1)}\nsame, part = torch.from_dlpack(weights), weights[8:]`);
  assert.is(await pinned(), '');
  await ann.printed('view = torch.from_dlpack(weights[8:]); del same, part');
  assert.match(await pinned(), 'view: it has GPU memory in common with weights');
  assert.match((await system.nbos(['sleep', ann.id])).stderr, 'in common with weights');
  await ann.printed('del weights');
  assert.is(await pinned(), '');
});

function compiled(name: string, input: string): string {
  const library = join(scratchFolder(), name);
  execFileSync('cc', ['-std=c23', '-shared', '-fPIC', '-o', library, '-xc', '-'], { input });
  return library;
}

const ALLOCATOR = `#include <dlfcn.h>
#include <stddef.h>
static void *find(const char *name) { return dlsym(dlopen("libcudart.so.13", RTLD_NOW), name); }
void *take(size_t bytes, int, void *) {
  void *block = nullptr;
  ((int (*)(void **, size_t))find("cudaMalloc"))(&block, bytes);
  return block;
}
void give(void *block, size_t, int, void *) { ((int (*)(void *))find("cudaFree"))(block); }`;

withNotebook('PyTorch with another allocator is saved and parked', [], async (ann, host) => {
  const library = compiled('pool.so', ALLOCATOR);
  const pid = await ann.printed(`import nbos, torch
memory = torch.cuda.memory
memory.change_current_allocator(memory.CUDAPluggableAllocator('${library}', 'take', 'give'))
scores = torch.arange(4).cuda(); nbos.save(); ${PID}`);
  assert.not.match(await ann.failure('(lambda x: 1 / 0)(scores)'), 'NotebookOS');
  assert.is(await host.evict(), 0);
  assert.is(await ann.printed(`${PID}; print(scores.cpu().tolist())`), `${pid}\n[0, 1, 2, 3]`);
});

// What NVIDIA's libcupti does first when `torch.profiler` starts it.
const PROFILER = `#include <dlfcn.h>
int start(void) {
  const void *table;
  char id[16] = {};
  void *driver = dlopen("libcuda.so.1", RTLD_NOW);
  return ((int (*)(const void **, char *))dlsym(driver, "cuGetExportTable"))(&table, id);
}`;

const UNPARKABLE = {
  'has shared memory by IPC': () =>
    `assert ${DRIVER}.cuIpcGetMemHandle(ctypes.create_string_buffer(64), ctypes.c_uint64(address)) == 0`,
  'has started the profiler': () =>
    `ctypes.CDLL('${compiled('libcupti.so.13', PROFILER)}').start()`,
};

for (const [what, code] of Object.entries(UNPARKABLE))
  withNotebook(`a process that ${what} is restarted, not parked`, [], async (ann, host) => {
    const pid = await ann.printed(`${weightsOf(1)}\n${PID}`);
    // A checkpointer's start is slow on a large server.
    setMachine({ init_ms: 2_500 });
    assert.is(await host.evict().finally(() => setMachine({ init_ms: 100 })), 0);
    assert.is(await ann.printed(PID), pid);
    await ann.printed(code());
    assert.is(await host.evict(), 0);
    const seen = await ann.printed(`${PID}; ${SHOWS}`);
    assert.not.match(seen, new RegExp(`${pid}|damaged|could not`));
    assert.match(seen, /^1$/m);
  });

test.run();
