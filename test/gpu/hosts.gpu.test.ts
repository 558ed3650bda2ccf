// time-limit: 900 s
import { mkdirSync, mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { nvidiaGpus } from '../../live/agent/gpu/nvidia-smi.ts';
import { findFreePort } from '../../live/protocol/wire/free-port.ts';
import { skipAloud } from '../support/skip.ts';
import type { NotebookClient } from '../system/e2e/notebook-client.ts';
import { NO_POOL, System } from '../system/e2e/system.ts';
import { pythonWithTorch, seesUsers } from './device.ts';
import { CELL_MS, LAGGING } from './one-host.ts';

/** Cells on real GPUs. All three hosts are this machine and have all its GPUs, so one is enough. */
const test = suite('cells on cards');
const HOSTS = ['h1', 'h2', 'h3'];
const devices = await nvidiaGpus();
const isWatched = await seesUsers();
const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-gpu-')));

test.before(async () => {
  const keys = join(system.data, 'out');
  const workspace = mkdtempSync(join(tmpdir(), 'nbos-gpu-work-'));
  const words = ['keys', '--data', system.data, '--hosts', HOSTS.join(), '--out', keys];
  const made = await system.nbos(words);
  assert.is(made.status, 0, made.stderr);
  const address = `127.0.0.1:${await findFreePort()}`;
  await system.start([
    ...['gateway', '--listen', address, '--port', '0', '--workspace', workspace],
    ...['--enable-faults', '--replicas', '3', '--gpus-per-host', String(devices.length)],
    ...NO_POOL,
  ]);
  const python = await pythonWithTorch();
  for (const host of HOSTS) {
    const data = join(system.data, 'machines', host);
    mkdirSync(data, { recursive: true });
    system.spawn([
      ...['agent', '--join', `tcp://${address}`, '--keys', join(keys, `${host}.keys`)],
      ...['--data', data, '--workspace', workspace, '--python', python, '--trust-network'],
      // To each of these agents, kernels of the others are foreign programs.
      ...['--set', 'gpuForeignMb=1000000', ...LAGGING.flatMap((each) => ['--set', each])],
    ]);
  }
  await system.untilAvailable('all hosts are up', async () => {
    const { hosts } = await system.status();
    return hosts.filter(({ up }) => up).length === HOSTS.length;
  });
});

test.after(async () => assert.equal(await system.stop(), [], 'processes left behind'));

async function printed(client: NotebookClient, code: string): Promise<string> {
  const { text, reply } = await client.run(code, { limitMs: CELL_MS });
  assert.is(reply['status'], 'ok', JSON.stringify(reply));
  return text.trim();
}

async function executorOf(kernel: string) {
  const { executor, replicas } = await system.kernel(kernel);
  return replicas.find(({ id }) => id === executor)!;
}

test('a joined host reports the GPUs of its machine', async () => {
  const { hosts } = await system.status();
  for (const { gpus, unguardedGpus } of hosts) {
    assert.is(gpus, devices.length);
    assert.is(unguardedGpus, 'kernels are plain processes');
  }
});

test('a cell sees only its leased GPUs, and none without a lease', async () => {
  const { client } = await system.notebook({ KERNEL_GPUS: '1' });
  const probeCode =
    'import os, torch; print(os.environ["CUDA_VISIBLE_DEVICES"], torch.cuda.is_available())';
  assert.is(await printed(client, `# nbos: gpus=0\n${probeCode}`), 'False');
  const seen = await printed(client, probeCode);
  assert.match(seen, /^\d+ True$/);
  assert.ok(
    devices.some(({ index }) => index === Number.parseInt(seen, 10)),
    seen,
  );
  // A process is bound to its GPU only from its first tensor on.
  const first = `x = torch.ones(1000, device="cuda"); print(x.device)\n${probeCode}`;
  const [device, bound] = (await printed(client, first)).split('\n');
  assert.is(device, 'cuda:0');
  assert.is(await printed(client, probeCode), bound, 'the same card again');
});

const MISUSE = 'a kernel that uses a card without a lease is ended, and its user told';
if (!isWatched)
  skipAloud(
    test,
    MISUSE,
    'nvidia-smi does not list the processes of this machine by their numbers',
  );
else
  test(MISUSE, async () => {
    const fair = await system.notebook({ KERNEL_GPUS: '1' });
    const pid = 'import os, torch; print(os.getpid())';
    const before = await printed(fair.client, `x = 1\n${pid}\ny = torch.ones(9, device="cuda")`);
    const { client } = await system.notebook({ KERNEL_GPUS: '0' });
    await printed(client, 'kept = 5');
    const { reply } = await client.run(
      `import os, time
os.putenv('CUDA_VISIBLE_DEVICES', '${devices[0]!.index}')
import torch
taken = torch.ones(1000, device='cuda')
time.sleep(${CELL_MS / 1000})`,
      { limitMs: CELL_MS },
    );
    assert.is(reply['status'], 'error');
    assert.match(String(reply['evalue']), /it used GPU \d+, which it was never given/);
    assert.is(await printed(client, 'print(kept)'), '5');
    assert.is(await printed(fair.client, pid), before, 'a card that it was given may be kept');
  });

test('a CUDA tensor is restored on a GPU of the next host when its kernel moves', async () => {
  const { id, client } = await system.notebook({ KERNEL_GPUS: '1' });
  const probeCode = 'print(x.device, x.cpu().sum().item(), part.device, part.tolist())';
  const made = await printed(
    client,
    `import torch\nx = torch.ones(1_000).cuda()\npart = x[:3]\npart[1].copy_(torch.tensor(7))\n${probeCode}`,
  );
  assert.is(made, 'cuda:0 1006.0 cuda:0 [1.0, 7.0, 1.0]');
  const areReady = async () =>
    (await system.kernel(id)).replicas.every(({ process }) => process === 'ready');
  await system.until('the standbys are ready', areReady, CELL_MS);
  await printed(client, 'large = torch.zeros(2 ** 20).cuda()');
  await printed(client, 'large[0].copy_(torch.tensor(5));');
  await system.until('the saved state lags', async () => (await system.kernel(id)).pinned[0]);
  const before = await executorOf(id);
  await system.nbos(['hosts', 'drain', before.host]);
  assert.is(
    await printed(client, '# nbos: gpus=1\nprint(large[0].item()); del large'),
    '5.0',
    'saved for the move',
  );
  assert.is.not((await executorOf(id)).host, before.host);
  await system.nbos(['hosts', 'enable', before.host]);
  await printed(client, 'import nbos; nbos.save()');
  await system.until('all is saved', async () => (await system.kernel(id)).pinned.length === 0);
  const first = await executorOf(id);
  const host = async () => (await system.status()).hosts.find(({ id }) => id === first.host)!;
  system.kill((await host()).pid);
  await system.until('the host is given up', async () => !(await host()).up);
  assert.is(await printed(client, probeCode), made);
  assert.is.not((await executorOf(id)).host, first.host);
  assert.is(
    await printed(client, 'part[0].copy_(torch.tensor(2)); print(x[0].item())'),
    '2.0',
    'still one memory',
  );
});

test.run();
