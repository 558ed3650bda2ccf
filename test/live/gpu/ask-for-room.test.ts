// The wrapper of cudaMalloc and its channel, with stand-ins for two CUDA runtimes and the ledger.
import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { MAX_REQUESTS_PER_MINUTE, RoomChannel } from '../../../live/agent/kernel/room/channel.ts';
import { FLAGS, roomLibrary } from '../../../live/agent/kernel/room/library.ts';
import type { MakeGpuRoom } from '../../../live/agent/kernel/room/request.ts';
import { PROJECT_ROOT, testWithPart } from '../../skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';

const library = await roomLibrary();
const MISSING = 'failure' in library ? library.failure : '';
const folder = scratchFolder();

/** Allocations above 1 MB fail unless the file `room` exists. The pointer is the version. */
const RUNTIME = `#include <unistd.h>
static int error;
int cudaRuntimeGetVersion(void) { return 0; }
int cudaGetLastError(void) { int last = error; error = 0; return last; }
int cudaMalloc(long *pointer, size_t bytes) {
  *pointer = VERSION;
  return bytes > 1 << 20 && access("room", F_OK) ? (error = 2) : 0;
}`;
const USER = `int cudaMalloc(long *, long), cudaGetLastError(void);
int once(int mb) { long got; return cudaMalloc(&got, (long)mb << 20) | cudaGetLastError() ?: got; }
int twice(int mb) { int first = once(mb); return first == 2 ? once(mb) : first; }`;

test.before(() => {
  if (MISSING) return;
  const compile = (input: string, ...words: string[]) =>
    execFileSync('cc', ['-shared', '-fPIC', '-xc', '-', '-xnone', ...words], {
      input,
      cwd: folder,
    });
  for (const version of [12, 13]) {
    const runtime = join(folder, `libcudart.so.${version}`);
    compile(RUNTIME, `-DVERSION=${version}`, '-o', runtime);
    compile(USER, runtime, '-o', `user${version}.so`);
  }
});

async function open(makeRoom: MakeGpuRoom) {
  const top = mkdtempSync(join(folder, 'kernel-'));
  const home = join(top, 'longer than the address of a socket '.repeat(4));
  mkdirSync(home);
  const channel = (await RoomChannel.open(
    { home, shown: '' },
    makeRoom,
    pino({ level: 'silent' }),
  ))!;
  const run = (code: string) => {
    const program = `import ctypes, os, signal
signal.signal(signal.SIGINT, lambda *_: None)
ctypes.CDLL(os.environ['NOTEBOOKOS_GPU_ROOM'] + '.so', os.RTLD_GLOBAL)
old, new = (ctypes.CDLL(f'../user{version}.so') for version in (12, 13))
print(${code}, end='')
signal.signal(signal.SIGINT, signal.SIG_IGN)`;
    const env = { ...process.env, NOTEBOOKOS_GPU_ROOM: channel.path };
    return promisify(execFile)('python3', ['-S', '-c', program], { env, cwd: top });
  };
  return { channel, top, run, printed: async (code: string) => (await run(code)).stdout };
}

const check = (name: string, body: () => Promise<void>) => testWithPart(test, MISSING, name, body);

check('only a repeated failure asks, and each caller keeps its own runtime', async () => {
  const asked: number[] = [];
  const { channel, top, printed } = await open(async ({ mb }) => {
    asked.push(mb);
    writeFileSync(join(top, 'room'), '');
    return true;
  });
  assert.is(await printed('old.twice(1), new.twice(1), new.once(5), new.twice(9)'), '12 13 2 13');
  assert.equal(asked, [10]);
  await channel.close();
});

check('a refusal, a failure, an empty promise or no agent leaves the usual error', async () => {
  const asked: number[] = [];
  const { channel, printed } = await open(async ({ mb, extraMb = 0 }) => {
    asked.push(mb + extraMb);
    return mb === 4 ? Promise.reject(new Error('broken')) : mb >= 5;
  });
  assert.is(await printed('*map(new.twice, (2, 3, 4))'), '2 2 2');
  assert.equal(asked, [3, 4, 5, 133, ...new Array(18).fill(517)]);
  await channel.close();
  assert.is(await printed('new.twice(2), new.twice(1)'), '2 13');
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
    const running = run('new.twice(2)');
    assert.is((await running).stdout, '2');
    assert.ok(await withdrawn);
    await channel.close();
  }
});

check('malformed requests, and those above the limit, do not reach the ledger', async () => {
  let asked = 0;
  const { channel, top, printed } = await open(async () => ++asked < 0);
  symlinkSync(channel.path, join(top, 's'));
  for (const request of ['-1\n', '\n', '17\n', '17 5\n', '9'.repeat(999)]) {
    const link = connect(join(top, 's')).resume();
    link.write(request);
    await once(link, 'close');
  }
  assert.is(asked, 0);
  assert.is(await printed('{new.twice(2) for _ in range(200)}'), '{2}');
  assert.is(asked, MAX_REQUESTS_PER_MINUTE);
  await channel.close();
});

test("the program's image builds the library as an agent would", () => {
  const dockerfile = readFileSync(join(PROJECT_ROOT, 'live/swarm/Dockerfile'), 'utf8');
  assert.match(dockerfile, `RUN cc ${FLAGS.join(' ')} `);
  assert.match(dockerfile, 'COPY --from=room /ask_for_room.so live/helper/');
});

test.run();
