// time-limit: 900 s

import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PROGRAM } from '../../support/program.ts';
import { testWithPart } from '../../support/skip.ts';
import type { NotebookClient } from '../e2e/notebook-client.ts';
import { missingKernel } from '../e2e/parts.ts';
import type { System } from '../e2e/system.ts';
import { HAND_OVER, HOSTS, LAST_RELEASE, missingRelease, Services } from './services.ts';

/**
 * This version replaces the last release under notebooks that work all the time: first the agents,
 * one after the other, then the gateway.
 */
const test = suite('upgrade');
const NOTEBOOKS = 3;
const STEP = 'n = globals().get("n", 0) + 1';
/** between two cells of a notebook */
const PAUSE_MS = 100;

interface Counted {
  cells: number;
}

/** Counts in a notebook, as a user who comes back when the connection is lost. */
async function count(system: System, kernel: string, counted: Counted, isOver: () => boolean) {
  const options = { session: randomUUID() };
  const connect = (): Promise<NotebookClient> =>
    system.untilAvailable('a connection', () => system.client(kernel, options));
  let client = await connect();
  while (!isOver()) {
    const { msgId, done } = client.execute(STEP);
    let reply = await done.catch(() => undefined);
    while (reply === undefined) {
      client = await connect();
      reply = await client.execute(STEP, { msgId }).done.catch(() => undefined);
    }
    assert.is(reply['status'], 'ok', JSON.stringify(reply));
    counted.cells++;
    await sleep(PAUSE_MS);
  }
  const { text } = await client.run('print(n)');
  assert.is(text, `${counted.cells}\n`, 'each cell has run once');
}

/** Resolves when each notebook has had a cell answered from now on. */
function untilAllAdvance(system: System, counts: readonly Counted[]): Promise<boolean> {
  const before = counts.map(({ cells }) => cells);
  return system.until('every notebook runs a cell', async () =>
    counts.every(({ cells }, at) => cells > before[at]!),
  );
}

testWithPart(
  test,
  missingKernel || missingRelease,
  'no cell is lost or runs twice while the last release is replaced',
  async () => {
    const services = new Services({ agentFlags: HAND_OVER });
    const { system } = services;
    const present = PROGRAM;
    const version = async () => (await system.nbos(['--version'])).stdout;
    let isOver = false;
    try {
      const presentVersion = await version();
      system.program = LAST_RELEASE;
      assert.is.not(await version(), presentVersion, 'the upgrade starts from another version');
      await services.start();
      const notebooks = await Promise.all(
        Array.from({ length: NOTEBOOKS }, () => system.notebook()),
      );
      const counts = notebooks.map(() => ({ cells: 0 }));
      const counting = Promise.all(
        notebooks.map(({ id }, at) => count(system, id, counts[at]!, () => isOver)),
      );
      const advance = () => Promise.race([counting, untilAllAdvance(system, counts)]);
      await advance();

      system.program = present;
      for (const id of HOSTS) {
        await services.agent(id);
        await advance();
      }
      await services.gateway();
      for (const id of HOSTS) await services.isUp(id);
      await advance();
      isOver = true;
      await counting;
    } finally {
      isOver = true;
      await services.stop();
    }
  },
);

test.run();
