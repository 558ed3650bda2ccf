import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { NotebookClient } from '../e2e/notebook-client.ts';
import type { System } from '../e2e/system.ts';

const LIMIT_MS = 120_000;

export interface Worked {
  cells: number;
  /** of the cell that took longest, from when it was sent to its reply */
  slowestMs: number;
}

/**
 * Runs cell after cell in a notebook, and connects again when the connection is lost, with the same
 * request. `codeOf` gives the code of each cell, `onCell` hears how long it took.
 */
export async function work(options: {
  system: System;
  kernel: string;
  codeOf: (cell: number) => string;
  pauseMs: number;
  isOver: () => boolean;
  onCell?: (tookMs: number) => void;
}): Promise<Worked & { client: NotebookClient }> {
  const { system, kernel, codeOf, pauseMs, isOver, onCell } = options;
  const session = randomUUID();
  const connect = (): Promise<NotebookClient> =>
    system.untilAvailable('a connection', () => system.client(kernel, { session }), LIMIT_MS);
  let client = await connect();
  const worked: Worked = { cells: 0, slowestMs: 0 };
  while (!isOver()) {
    const sentAt = performance.now();
    const code = codeOf(worked.cells);
    const { msgId, done } = client.execute(code, { limitMs: LIMIT_MS });
    let reply = await done.catch(() => undefined);
    while (reply === undefined) {
      if (performance.now() - sentAt > LIMIT_MS) throw new Error(`no reply in ${kernel}`);
      client = await connect();
      reply = await client.execute(code, { msgId, limitMs: LIMIT_MS }).done.catch(() => undefined);
    }
    if (reply['status'] !== 'ok') throw new Error(`a cell failed: ${JSON.stringify(reply)}`);
    const tookMs = performance.now() - sentAt;
    worked.cells++;
    worked.slowestMs = Math.max(worked.slowestMs, tookMs);
    onCell?.(tookMs);
    await sleep(pauseMs);
  }
  return { ...worked, client };
}
