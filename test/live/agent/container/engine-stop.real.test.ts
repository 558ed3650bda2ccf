// time-limit: 600 s
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { CONTAINER_LABELS } from '../../../../live/agent/container/container-constants.ts';
import { testWithPart } from '../../../support/skip.ts';
import { LONG_HOST_TIMEOUT, System } from '../../../system/e2e/system.ts';
import { missingEngines, startEngines, type TestEngine, type TestEngines } from './engines.ts';
import { giveToKernels } from './kernel-user.ts';

/** Docker stops in order, under an agent that is not one of its containers. */
const test = suite('a stopping engine');
const CELL = { limitMs: 120_000 };
const TRAINING = "import time; steps = 7; print('trains', flush=True); time.sleep(3600)";
let engines: TestEngines;
let machine: TestEngine;
let system: System;

test.before(async () => {
  if (missingEngines !== '') return;
  engines = await startEngines(1);
  machine = engines.all[0]!;
  const files = join(engines.folder, 'workspace');
  mkdirSync(files);
  giveToKernels(files);
  const docker = ['--docker', machine.engine, '--workspace', files];
  system = await System.up([...docker, '--hosts', '1', ...LONG_HOST_TIMEOUT]);
});

test.after(async () => {
  if (missingEngines !== '') return;
  await system?.stop();
  assert.equal(engines.stop(), []);
});

async function startTraining() {
  const { id, client } = await system.notebook();
  await client.run('steps = 0', CELL);
  const { done } = client.execute(TRAINING, CELL);
  await client.printed('trains');
  return { id, client, done };
}

function containers(kind: string) {
  return machine.docker.listContainers({
    filters: { label: [`${CONTAINER_LABELS.kind}=${kind}`] },
  });
}

testWithPart(
  test,
  missingEngines,
  "a restart of Docker keeps a cell's progress, twice",
  async () => {
    const { client, done } = await startTraining();
    await machine.stop();
    assert.is((await done)['ename'], 'ServerStopped');
    await machine.start();
    assert.match((await client.run('print(steps)', CELL)).text, /server was stopped.*\n7\n$/s);
    await client.run("data = b'x' * 100_000_000", CELL);
    await machine.stop();
    await machine.start();
    assert.match((await client.run('print(len(data))', CELL)).text, /^100000000\n$/m);
    assert.equal(machine.forcedStops, []);
  },
);

testWithPart(
  test,
  missingEngines,
  "the SIGTERM of a reboot with live-restore keeps a cell's progress",
  async () => {
    const { client, done } = await startTraining();
    for (const { Id, State } of [...(await containers('pooled')), ...(await containers('kernel'))])
      if (State === 'running') await machine.docker.getContainer(Id).kill({ signal: 'SIGTERM' });
    assert.is((await done)['ename'], 'ServerStopped');
    await client.run('pass', CELL);
    assert.match((await client.run('print(steps)', CELL)).text, /^7$/m);
    const workers = `import multiprocessing
for _ in range(50):
    worker = multiprocessing.get_context('fork').Process(target=time.sleep, args=(3600,))
    worker.start(); worker.terminate(); worker.join()
print(worker.exitcode)`;
    assert.match((await client.run(workers, CELL)).text, /^-15$/m);
  },
);

testWithPart(
  test,
  missingEngines,
  'Docker does not wait for an agent that was killed',
  async () => {
    const { done } = await startTraining();
    done.catch(() => undefined);
    await system.until(
      'a process is prewarmed',
      async () => {
        const all = [...(await containers('pooled')), ...(await containers('kernel'))];
        return all.some(({ State }) => State === 'paused');
      },
      90_000,
    );
    system.kill((await system.status()).hosts[0]!.pid);
    await machine.stop();
    assert.equal(machine.forcedStops, []);
  },
);

test.run();
