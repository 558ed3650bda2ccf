/**
 * A server that writes the journal of 50 cells a second, and tells its processor time: how much 20
 * open pages cost. Told the number of its readers, it measures for a while.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { notebookos } from '../../core/policies/notebookos.ts';
import { Core } from '../../core/scheduler.ts';
import { Journal } from '../../live/gateway/record/journal.ts';
import { configFor } from '../../sim/policy-file.ts';
import { served } from '../live/gateway/http-server.ts';

const CELLS_PER_S = 50;
/** Of a cell on a live system, as counted there. */
const EVENTS_PER_CELL = 4;
const TICK_MS = 20;
const MEASURE_MS = 10_000;

async function main(): Promise<void> {
  const core = Core.create(configFor(notebookos, { hosts: 4 }), notebookos);
  const options = { policy: 'notebookos', core, log: pino({ level: 'silent' }) };
  const journal = new Journal({ ...options, folder: join(folder, 'journal'), epochMs: Date.now() });
  const http = await served({ log: pino({ level: 'silent' }) });
  http.admin.parts = journal.parts;
  const begun = performance.now();
  let written = 0;
  setInterval(() => {
    const due = ((performance.now() - begun) / 1000) * CELLS_PER_S * EVENTS_PER_CELL;
    for (; written < due; written++) {
      const at = Math.floor(performance.now() - begun);
      // Has the size of a cell's usual event, but names no known cell, so core decides nothing.
      const event = { kind: 'execution-released', at, execution: 999, ticket: 1 } as const;
      const parts = { stateReadMs: 1, electionMs: 2, deviceLoadMs: 0, runMs: 9, deviceUnloadMs: 0 };
      const whole = { ...event, ...parts, stateCommitMs: 0 };
      journal.append(whole, core.step(whole));
    }
  }, TICK_MS);
  process.on('message', async () => {
    const before = process.cpuUsage();
    const since = performance.now();
    await new Promise((resolve) => setTimeout(resolve, MEASURE_MS));
    const { user, system } = process.cpuUsage(before);
    process.send!({ share: (user + system) / 1000 / (performance.now() - since) });
  });
  process.send!({ url: http.server.url, token: http.token });
}

const folder = mkdtempSync(join(tmpdir(), 'nbos-bench-'));
process.once('disconnect', () => {
  rmSync(folder, { recursive: true, force: true });
  process.exit();
});
await main();
