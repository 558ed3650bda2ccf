// Holds the agents in memory, on which the gateway's tests run, to what a real agent reports.

import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import seedrandom from 'seedrandom';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { GpuAccessGuard } from '../../../../live/agent/gpu/gpu-access-guard.ts';
import type { ControlPlane } from '../../../../live/gateway/control/control-plane.ts';
import type { LogEntry } from '../../../../live/protocol/log/entries.ts';
import type {
  AgentNotification,
  ReplicaHeartbeat,
} from '../../../../live/protocol/wire/messages.ts';
import { inVirtualTime } from '../../../support/virtual-time.ts';
import { FakeGpus, GPUS, GpuProcess, PROCESS_MB } from '../../agent/replica/fake-gpus.ts';
import { KERNEL, META, startOf, submitOf, World } from '../../agent/replica/world.ts';
import { FakeAgents } from './fake-agents.ts';

const CELL_MS = 120_000;
/** Long enough for every step of a driver, and for the next heartbeat. */
const SETTLE_MS = 20_000;

/**
 * How each field of a heartbeat is compared: by `value`, by `presence`, or `never`, because only
 * a test that sets it up makes the fakes send it. A new field does not compile until it is listed.
 */
const FIELDS: Record<keyof ReplicaHeartbeat, 'value' | 'presence' | 'never'> = {
  kernel: 'value',
  member: 'value',
  role: 'value',
  process: 'value',
  hasClaim: 'value',
  isSuspended: 'value',
  exhaustedCell: 'value',
  awaitedMb: 'value',
  awaitsRoom: 'never',
  lateGpus: 'value',
  wantsGpu: 'value',
  startFailure: 'value',
  loading: 'value',
  handover: 'never',
  mayRunCallback: 'value',
  kept: 'presence',
  applied: 'presence',
  pid: 'presence',
  suspendedMs: 'presence',
  suspensionMs: 'presence',
  memoryMb: 'never',
  verifyMb: 'never',
  isVerifying: 'never',
  store: 'never',
  storedIndex: 'never',
  gpuIdleMs: 'never',
  gpuMemory: 'never',
};

/** One kernel on one host. */
interface Agent {
  /** A cell that starts CUDA, and one that then runs for `CELL_MS`. */
  readonly code: readonly [string, string];
  propose(entries: LogEntry[]): Promise<unknown>;
  suspend(attempt: number): Promise<unknown>;
  resume(attempt: number): Promise<unknown>;
  /** What it says of the kernel in a heartbeat, and in a report. */
  positions(): Promise<ReplicaHeartbeat[]>;
  close(): Promise<void>;
}

async function realAgent(): Promise<Agent> {
  const machine = new FakeGpus(seedrandom('1'), new Set());
  const guard = new GpuAccessGuard(GPUS.length, machine, pino({ level: 'silent' }), {
    parkedMb: 100_000,
  });
  const world = new World({ seed: 1, hosts: 1 });
  Object.defineProperty(world, 'now', { get: () => performance.now() });
  world.after = (ms, call) => void setTimeout(call, ms);
  const host = world.hosts[0]!;
  host.devices = guard.devicesOf(KERNEL);
  host.makePython = (python) => {
    new GpuProcess(machine, python, host.devices.isShared);
    return python;
  };
  await host.start();
  const replica = host.replica!;
  const heartbeats = setInterval(() => guard.report(undefined), 500);
  return {
    code: ['cuda', `cuda;sleep ${CELL_MS}`],
    propose: (entries) => replica.propose(entries),
    suspend: (attempt) => replica.suspend(attempt, 100_000),
    resume: (attempt) => replica.resume(attempt),
    positions: async () => [replica.position(), replica.report()],
    close: () => {
      clearInterval(heartbeats);
      return replica.stop('purge');
    },
  };
}

async function fakeAgent(): Promise<Agent> {
  const agents = new FakeAgents(1, 500);
  agents.installGpus({
    sizesMb: { h1: [8_000, 8_000] },
    parkableMb: 100_000,
    drawModelMb: () => PROCESS_MB,
  });
  let latest: ReplicaHeartbeat | undefined;
  const notice = (_host: string, heard: AgentNotification): void => {
    if (heard.t === 'agent-beat') latest = heard.positions[0];
  };
  agents.controlPlane = { notice } as Pick<ControlPlane, 'notice'> as ControlPlane;
  const about = { kernel: KERNEL, member: 1 };
  const members = [{ member: 1, host: 'h1' }];
  await agents.request('h1', {
    t: 'start-replica',
    meta: META,
    member: 1,
    members,
    joins: false,
    pooled: '',
    niced: false,
  });
  return {
    code: ['set x', `slow ${CELL_MS}`],
    propose: (entries) => agents.request('h1', { t: 'propose', kernel: KERNEL, entries }),
    suspend: (attempt) =>
      agents.request('h1', { t: 'suspend-cell', ...about, attempt, mostMb: 100_000 }),
    resume: (attempt) => agents.request('h1', { t: 'resume-cell', ...about, attempt }),
    positions: async () => [
      latest!,
      ...((await agents.request('h1', { t: 'report' })) as ReplicaHeartbeat[]),
    ],
    close: async () => agents.close(),
  };
}

function compared(position: ReplicaHeartbeat): object {
  const fields = Object.entries(position).flatMap(([name, value]) => {
    const how = FIELDS[name as keyof ReplicaHeartbeat] ?? 'never';
    return how === 'never' || value === undefined ? [] : [[name, how === 'value' ? value : true]];
  });
  const { state, cards, canPark } = position.kept ?? {};
  return { ...Object.fromEntries(fields), onGpus: [state, cards, canPark] };
}

/** Takes a kernel through two cells and a suspension. Returns what the agent said at each stage. */
async function reportsOf(start: () => Promise<Agent>, isShared: boolean): Promise<object> {
  const agent = await start();
  const said: Record<string, unknown> = {};
  const note = async (stage: string): Promise<void> => {
    await sleep(SETTLE_MS);
    said[stage] = (await agent.positions()).map(compared);
  };
  const run = (cell: 0 | 1): Promise<unknown> => {
    const lease = {
      devices: [1],
      isAssigned: true,
      ...(isShared && { claim: { needMb: 256, spareMb: 0 } }),
    } as const;
    return agent.propose([
      submitOf(cell, agent.code[cell]),
      { ...startOf(cell, cell + 1, cell + 1, 1), ...lease },
    ]);
  };
  await note('new');
  await run(0);
  await note('idle on a GPU');
  await run(1);
  await note('running');
  const { devices, usedMb } = (await agent.suspend(2)) as { devices: number[]; usedMb?: number };
  said['answer to a suspension'] = { devices, hasSize: usedMb !== undefined };
  await note('suspended');
  await agent.resume(2);
  await note('resumed');
  await sleep(CELL_MS);
  await note('ended');
  await agent.close();
  return said;
}

for (const isShared of [true, false])
  test(`fake and real agents report the same of cells on a ${isShared ? 'shared' : 'whole'} GPU`, async () => {
    const real = await inVirtualTime(() => reportsOf(realAgent, isShared));
    assert.equal(await inVirtualTime(() => reportsOf(fakeAgent, isShared)), real);
  });

test.run();
