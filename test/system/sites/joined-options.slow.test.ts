import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { findFreePort } from '../../../live/protocol/wire/free-port.ts';
import { testWithPart } from '../../support/skip.ts';
import { scratchFolder } from '../../traces/scratch.ts';
import { missingKernel } from '../e2e/parts.ts';
import { LONG_HOST_TIMEOUT, NO_POOL, System } from '../e2e/system.ts';

/** Whether `%undo` works on a host with key files, when only its gateway has switched undo off. */
async function onJoinedHost() {
  const folder = scratchFolder();
  const system = System.on(join(folder, 'gateway'));
  try {
    await system.nbos(['keys', '--data', system.data, '--out', folder]);
    const link = `127.0.0.1:${await findFreePort()}`;
    const place = ['--workspace', mkdtempSync(join(folder, 'work-'))];
    const options = [...NO_POOL, ...LONG_HOST_TIMEOUT, '--set', 'undoStates=0'];
    await system.start(['gateway', '--listen', link, '--hosts', '1', ...place, ...options]);
    const keys = ['--keys', join(folder, 'agents.keys'), '--data', join(folder, 'h1')];
    system.spawn(['agent', '--join', link, '--host', 'h1', '--trust-network', ...keys, ...place]);
    await system.untilAvailable('h1 is up', async () => (await system.status()).hosts[0]?.up);
    const { client } = await system.notebook({ KERNEL_GPUS: '0' });
    for (const code of ['x = 1', 'x = 2', '%undo']) await client.run(code);
    return {
      hasUndone: (await client.run('print(x)')).text === '1\n',
      stored: JSON.parse(readFileSync(join(folder, 'h1/hosts/h1/agent.json'), 'utf8')).options,
    };
  } finally {
    await system.stop();
  }
}

testWithPart(test, missingKernel, "a host's first kernel has the gateway's options", async () => {
  const { hasUndone, stored } = await onJoinedHost();
  assert.not(hasUndone);
  assert.is(stored.undoStates, 0);
});

test.run();
