// time-limit: 900 s

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { PROGRAM } from '../../support/program.ts';
import { PROJECT_ROOT, testWithPart } from '../../support/skip.ts';
import { missingKernel } from '../e2e/parts.ts';
import { LAST_RELEASE, missingRelease, Services } from './services.ts';

const LIMIT_MS = 240_000;
const MANUAL = readFileSync(join(PROJECT_ROOT, 'docs', 'upgrading.md'), 'utf8');

/** The commands of the manual's block that contains `text`. */
function stepsWith(text: string): string[] {
  const block = [...MANUAL.matchAll(/```sh\n([^`]*)```/g)].find(([all]) => all.includes(text));
  const lines = block![1]!.trim().split('\n');
  return lines.map((line) => line.replace(/#.*/, '').trim());
}

/** Follows the steps. npm and systemd are stood in for: they choose the program and restart it. */
async function follow(services: Services, steps: string[], host: string) {
  const { system } = services;
  for (const step of steps) {
    if (step.startsWith('npm install -g ')) system.program = PROGRAM;
    else if (step === 'systemctl restart nbos') await services.agent(host, /^drain/);
    else if (step === 'systemctl restart nbos-gateway') await services.gateway();
    else {
      assert.match(step, /^nbos /);
      // The operator's own commands are those of the newer version.
      system.program = PROGRAM;
      const words = step.replace('HOST', host).split(' ').slice(1);
      const { status, stderr } = await system.nbos(words, LIMIT_MS);
      assert.is(status, 0, `${step}: ${stderr}`);
    }
  }
}

/** Replaces the version while a cell runs and another waits behind it. */
async function replace(services: Services, kernel: string) {
  const { system, hosts, folder } = services;
  const client = await system.untilAvailable('a connection', () => system.client(kernel));
  const go = join(folder, 'go');
  const train = `print('began', flush=True)\nwhile not os.path.exists('${go}'): time.sleep(0.05)`;
  const cells = [`${train}\nsteps += 1`, 'steps += 1'].map((code) =>
    client.execute(code, { limitMs: LIMIT_MS }),
  );
  await client.printed('began');
  system.output = '';
  const endCell = system
    .until('the drain waits', async () => /waiting: .* is running/.test(system.output), LIMIT_MS)
    .then(() => writeFileSync(go, ''));
  for (const host of hosts) await follow(services, stepsWith('hosts drain HOST'), host);
  assert.ok(existsSync(go), 'the steps did not wait for the cell');
  await endCell;
  for (const { done } of cells) assert.is((await done)['status'], 'ok');
  await follow(services, stepsWith('restart nbos-gateway'), '');
  for (const host of hosts) await services.isUp(host);
}

async function upgrade(hosts: string[]): Promise<void> {
  const services = new Services({ hosts });
  const { system } = services;
  try {
    system.program = LAST_RELEASE;
    await services.start();
    const { id, client } = await system.notebook();
    await client.run('import os, time\nsteps, weights = 0, bytearray(range(256)) * 8192');
    await client.run('%keep start');
    await replace(services, id);
    const after = await system.untilAvailable('a connection', () => system.client(id));
    const show = 'print("has", steps, weights == bytearray(range(256)) * 8192)';
    assert.match((await after.run(show)).text, 'has 2 True');
    await after.run('%undo start');
    assert.match((await after.run(show)).text, 'has 0 True');
  } finally {
    await services.stop();
  }
}

testWithPart(
  test,
  missingKernel || missingRelease,
  "the manual's steps upgrade sites of one and two hosts without a store",
  async () => {
    // Both sites mostly wait, for the verification of an idle kernel.
    const sites = [['h1'], ['h1', 'h2']].map(upgrade);
    await Promise.allSettled(sites);
    await Promise.all(sites);
  },
);

test.run();
