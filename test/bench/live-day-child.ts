/**
 * A whole system on a clock of its own: gateway, agents, logs, store and WebSockets are real, and
 * only the kernels' processes are stubs. Prints a JSON line after each hour of work. Arguments: a
 * data directory, and how many notebooks.
 */
import { createHash, randomBytes } from 'node:crypto';
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as realPause, setImmediate as yieldToLoop } from 'node:timers/promises';
import { gatewayCommandFromFlags } from '../../cli/live/setting-flags.ts';
import type { RuntimeOptions } from '../../live/agent/kernel/runtime.ts';
import { startLocalAgent } from '../../live/launch/run-agent.ts';
import { runGateway } from '../../live/launch/run-gateway.ts';
import { InProcessTransport } from '../../live/protocol/wire/in-process-transport.ts';
import type { PolicyLoader } from '../../live/site/resolve-cluster-settings.ts';
import { buildRunConfig, resolvePolicy } from '../../sim/policy-file.ts';
import { type StubCell, StubFactory, StubRuntime } from '../live/agent/stub-runtime.ts';
import { NotebookClient } from '../system/e2e/notebook-client.ts';
import { advance, timers } from './live-day-clock.ts';

export type Sample = ReturnType<typeof sample>;

const HOUR_S = 3_600;
/** The first and the last hour are alike, so they can be compared. In between notebooks sleep. */
const WORK_HOURS = [1, 9, 16, 24];
/** Cells come in bursts. An hour has more of them than the 64 whose answers a kernel keeps. */
const BURST_CELLS = 8;
const BURST_EVERY_S = 400;
/** Real time after which an answer is taken to wait for a timer. */
const STALLED_MS = 200;
const SETTINGS = [
  ...['maxSubscriptionRatio=1000000', 'tickMs=1000'],
  ...['suspectMs=60000', 'hostGoneMs=60000', 'patienceLeastMs=90000'],
];

let cells = 0;

/** Each cell prints and changes a variable; the first of a burst changes one that needs a file. */
function cellIn(folder: string, id: string): StubCell {
  const bytes = randomBytes(64);
  const hash = createHash('sha256').update(bytes).digest('hex');
  if (id === 'large') writeFileSync(join(folder, hash), bytes);
  const inline = id === 'large' ? {} : { inline: bytes.toString('base64') };
  const skeleton = { hash, bytes: bytes.length, mac: hash, ...inline };
  const units = [{ id, version: ++cells, kind: 'names', names: [id], skeleton, buffers: [] }];
  const delta = { units, dropped: [], unreplicated: [], pinned: [], stateBytes: 128 };
  return { prints: ['done\n'], delta };
}

class DayFactory extends StubFactory {
  override make(options: RuntimeOptions): StubRuntime {
    return new StubRuntime(options, 1e9, (code) => cellIn(options.blobs, code));
  }
}

async function pass(seconds: number): Promise<void> {
  advance(seconds * 1_000);
  await yieldToLoop();
  while (process.getActiveResourcesInfo().some((name) => /^(FSReq|CloseReq)/.test(name)))
    await realPause(1);
}

/** The clock stands still while the system works, so that a slow machine causes no timeouts. */
async function finish<Result>(work: Promise<Result>): Promise<Result> {
  while (await Promise.race([work.then(() => false), realPause(STALLED_MS, true)])) await pass(1);
  return work;
}

const [data, count] = [process.argv[2]!, Number(process.argv[3])];
const loadPolicy: PolicyLoader = async (name, layers) => {
  const { policy } = await resolvePolicy(name);
  return { policy, config: buildRunConfig(policy, ...layers) };
};
const nearby = new InProcessTransport();
const given = { _: [], $0: '', data, port: 0, set: SETTINGS };
const gateway = await runGateway(gatewayCommandFromFlags(given), loadPolicy, nearby);
const { cluster, log, url, token } = gateway;
const common = { data, cluster, log, nearby, runtimes: new DayFactory() };
const agents = await Promise.all(cluster.hosts.map((host) => startLocalAgent({ ...common, host })));

async function openNotebook(): Promise<NotebookClient> {
  const response = await fetch(`${url}/api/kernels`, {
    method: 'POST',
    headers: { authorization: `token ${token}` },
    body: JSON.stringify({ name: 'python3' }),
  });
  if (!response.ok) throw new Error(await response.text());
  return NotebookClient.open(url, token, ((await response.json()) as { id: string }).id);
}

async function burst(client: NotebookClient): Promise<void> {
  for (let cell = 0; cell < BURST_CELLS; cell++) {
    const { reply, text } = await finish(client.run(cell === 0 ? 'large' : 'small'));
    if (reply['status'] !== 'ok') throw new Error(`a cell failed: ${text}`);
  }
  client.received.length = 0;
}

function sample() {
  // The second collection waits until the buffers that the first has found are free.
  globalThis.gc!();
  globalThis.gc!();
  const { heapUsed, heapTotal, arrayBuffers, rss } = process.memoryUsage();
  const sizes = readdirSync(data, { recursive: true, encoding: 'utf8' })
    .map((name) => statSync(join(data, name), { throwIfNoEntry: false }))
    .flatMap((found) => (found?.isFile() ? [found.size] : []));
  return {
    cells,
    timers: timers.size,
    files: sizes.length,
    openFiles: readdirSync('/dev/fd').length,
    memoryMb: (heapUsed + arrayBuffers) / 2 ** 20,
    residentMb: rss / 2 ** 20,
    spareMb: (heapTotal - heapUsed) / 2 ** 20,
    diskMb: sizes.reduce((sum, size) => sum + size, 0) / 2 ** 20,
  };
}

const clients: NotebookClient[] = [];
while (clients.length < count) clients.push(await finish(openNotebook()));
for (let hour = 1; hour <= 24; hour++) {
  const working = WORK_HOURS.includes(hour) ? clients : [];
  const stepS = working.length > 0 ? 1 : 10;
  for (let second = 0; second < HOUR_S; second += stepS) {
    for (const [at, client] of working.entries())
      if (at % BURST_EVERY_S === second % BURST_EVERY_S) await burst(client);
    await pass(stepS);
  }
  if (working.length > 0) process.stdout.write(`${JSON.stringify(sample())}\n`);
}
await finish(gateway.close(false));
await finish(Promise.all(agents.map((agent) => agent.close())));
process.exit(0);
