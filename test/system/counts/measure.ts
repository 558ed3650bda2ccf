/**
 * Prints as JSON how much work cells and idle notebooks cause. Runs the real gateway and agents in
 * one process, with stubs for kernels. Load cannot change the counts: the clock advances only while
 * no disk operation is pending, and every write to a log takes one turn of the event loop.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ClassicLevel } from 'classic-level';
import { RaftNode } from '../../../core/raft/index.ts';
import { LevelDbLogStore } from '../../../live/agent/raft/log-store.ts';
import { KernelReplica } from '../../../live/agent/replica/replica.ts';
import { startLocalAgent } from '../../../live/launch/run-agent.ts';
import { runGateway } from '../../../live/launch/run-gateway.ts';
import {
  InProcessChannel,
  InProcessTransport,
} from '../../../live/protocol/wire/in-process-transport.ts';
import type { PolicyLoader } from '../../../live/site/resolve-cluster-settings.ts';
import { buildRunConfig, resolvePolicy } from '../../../sim/policy-file.ts';
import { advance } from '../../bench/live-day-clock.ts';
import { StubFactory } from '../../live/agent/stub-runtime.ts';
import { NotebookClient } from '../e2e/notebook-client.ts';

const NOTEBOOKS = 20;
const CELLS = 40;
const IDLE_S = 30;
const totals = { commits: 0, syncs: 0, messages: 0, 'wake-ups': 0, 'replica ticks': 0 };
const counts: Record<string, number> = {};
let logReads = 0;

function afterEachCall<Owner extends object>(
  owner: Owner,
  method: keyof Owner,
  note: (result: unknown) => void,
): void {
  const original = owner[method] as (...values: unknown[]) => unknown;
  Reflect.set(owner, method, function (this: Owner, ...values: unknown[]): unknown {
    const result = original.apply(this, values);
    note(result);
    return result;
  });
}

afterEachCall(RaftNode.prototype, 'propose', () => totals.commits++);
afterEachCall(InProcessChannel.prototype, 'send', () => totals.messages++);
afterEachCall(KernelReplica.prototype, 'tick', () => totals['replica ticks']++);
for (const method of ['load', 'remove'] as const)
  afterEachCall(LevelDbLogStore.prototype, method, (result) => {
    logReads++;
    void (result as Promise<unknown>).finally(() => logReads--);
  });
// No host restarts here, so nothing needs the written entries.
Reflect.set(ClassicLevel.prototype, 'batch', () => ({
  put: (): void => undefined,
  del: (): void => undefined,
  write: ({ sync }: { sync: boolean }): Promise<void> => {
    if (sync) totals.syncs++;
    return nextTurn();
  },
}));

/** Waits until only a timer or a client can cause more work. */
async function settle(): Promise<void> {
  const isPending = (kind: string): boolean => /^(FSReq|CloseReq|Immediate)/.test(kind);
  do await nextTurn();
  while (logReads > 0 || process.getActiveResourcesInfo().some(isPending));
}

/** Each step in which a timer fires counts as one wake-up. */
async function pass(ms: number, stepMs: number): Promise<void> {
  for (let passed = 0; passed < ms; passed += stepMs) {
    if (advance(stepMs) === 0) continue;
    totals['wake-ups']++;
    await settle();
  }
}

async function withClock<Result>(work: Promise<Result>): Promise<Result> {
  let isDone = false;
  const done = work.finally(() => {
    isDone = true;
  });
  while (!isDone) {
    await settle();
    advance(7);
  }
  return done;
}

async function count(
  per: string,
  units: number,
  names: (keyof typeof totals)[],
  work: () => Promise<unknown>,
): Promise<void> {
  await settle();
  const before = { ...totals };
  await work();
  await settle();
  for (const name of names) counts[`${name} per ${per}`] = (totals[name] - before[name]) / units;
}

const [data, workspace] = [join(process.argv[2]!, 'data'), join(process.argv[2]!, 'workspace')];
mkdirSync(workspace);
const loadPolicy: PolicyLoader = async (name, layers) => {
  const { policy } = await resolvePolicy(name);
  return { policy, config: buildRunConfig(policy, ...layers) };
};
// Every run starts at the same point between two heartbeats.
advance(1_017 - (performance.now() % 1_000));
const nearby = new InProcessTransport();
const gateway = await runGateway(
  { flags: { data, workspace, port: 0 }, onNote: console.error },
  loadPolicy,
  nearby,
);
const { cluster, log, url, token } = gateway;
for (const host of cluster.hosts) {
  await startLocalAgent({ data, cluster, host, log, nearby, runtimes: new StubFactory() });
  // Real hosts do not start in the same millisecond, so their timers must not coincide by chance.
  await settle();
  await pass(13, 1);
}

async function openNotebook(): Promise<NotebookClient> {
  const response = await fetch(`${url}/api/kernels`, {
    method: 'POST',
    headers: { authorization: `token ${token}` },
    body: JSON.stringify({ name: 'python3', env: { KERNEL_GPUS: '0' } }),
  });
  if (!response.ok) throw new Error(await response.text());
  const client = await NotebookClient.open(
    url,
    token,
    ((await response.json()) as { id: string }).id,
  );
  await client.run('pass');
  return client;
}

// The first fetch compiles its parser in another thread, which the clock would not wait for.
await (await fetch(`${url}/healthz`)).text();
const clients: NotebookClient[] = [];
while (clients.length < NOTEBOOKS) clients.push(await withClock(openNotebook()));
await pass(15_000, 10);
await count('idle second', IDLE_S, ['wake-ups', 'messages', 'syncs', 'replica ticks'], () =>
  pass(IDLE_S * 1_000, 1),
);

// The clock stands still from here on, so a cell that waits for a timer never ends.
const client = clients[0]!;
await client.run('pass');
await count('cell', CELLS, ['commits', 'syncs', 'messages'], async () => {
  for (let cell = 0; cell < CELLS; cell++) {
    await client.run('pass');
    await settle();
  }
});
await count('cell of a Run All', CELLS, ['commits', 'syncs', 'messages'], () =>
  Promise.all(Array.from({ length: CELLS }, () => client.run('pass'))),
);
process.stdout.write(JSON.stringify(counts), () => process.exit(0));
