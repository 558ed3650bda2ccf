// time-limit: 600 s
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { CONTAINER_LABELS } from '../../../../live/agent/container/container-constants.ts';
import type { ForkAnswer } from '../../../../live/protocol/wire/fork.ts';
import { testWithPart } from '../../../support/skip.ts';
import { installLargeLibrary } from '../../../system/e2e/large-library.ts';
import type { NotebookClient } from '../../../system/e2e/notebook-client.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../../../system/e2e/system.ts';
import { missingEngines, startEngines } from './engines.ts';
import { giveToKernels } from './kernel-user.ts';

async function run(client: NotebookClient, code: string): Promise<string> {
  const { text, reply } = await client.run(code, { metadata: { nbos: { guest: true } } });
  assert.is(reply['status'], 'ok', JSON.stringify(reply));
  return text;
}

async function forkAndUndo(system: System, files: string): Promise<void> {
  const packages = join(files, 'site-packages');
  const importers = installLargeLibrary(packages);
  const importer = (at: number) => system.until('it is imported', async () => importers()[at]);
  const { id, client } = await system.notebook({ JPY_SESSION_NAME: join(files, 'a.ipynb') });
  await run(client, `import sys; sys.path.append('${packages}'); import large`);
  await run(client, 'data = bytearray(b"a") * 2**20');
  const forFork = await importer(1);
  const request = { method: 'POST', body: '{"name": "b.ipynb"}' };
  const { kernel } = await system.json<ForkAnswer>(`/nbos/kernels/${id}/fork`, request);
  const fork = await system.client(kernel);
  const seen = 'print(large.TOKEN, data[0], len(data))';
  assert.match(await run(fork, seen), `${forFork.token} 97 1048576`);
  const forUndo = await importer(2);
  await run(fork, 'data[0] = 1; sys.setrecursionlimit(4321)');
  await run(fork, '%undo');
  assert.match(await run(fork, seen), `${forUndo.token} 97 1048576`);
  await importer(3);
}

testWithPart(test, missingEngines, 'a fork and an undo take a preloaded container', async () => {
  const engines = await startEngines(1);
  try {
    const { engine, docker } = engines.all[0]!;
    const files = join(engines.folder, 'workspace');
    mkdirSync(files);
    giveToKernels(files);
    const site = ['--hosts', '1', '--policy', 'auto', '--docker', engine, '--workspace', files];
    const system = await System.up([...site, ...NO_POOL, ...LONG_HOST_TIMEOUT]);
    await forkAndUndo(system, files).finally(() => system.stop());
    const left = await docker.listContainers({
      all: true,
      filters: { label: [CONTAINER_LABELS.system] },
    });
    assert.equal(left, []);
  } finally {
    engines.stop();
  }
});

test.run();
