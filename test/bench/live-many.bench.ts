import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { System } from '../live/e2e/system.ts';
import type { BenchResult } from './bench.ts';
import { percentile } from './live-peers.ts';

const KERNELS = 2_000;
const HOSTS = 50;
/** kernels that are being made at a time */
const AT_ONCE = 16;
const SETTLE_MS = 15_000;
const MEASURE_MS = 15_000;
const LISTS = 300;
/** of Linux, in which it counts processor time */
const TICKS_PER_S = 100;
const KERNEL = JSON.stringify({ name: 'python3', env: { KERNEL_GPUS: '0' } });
/** One user may have so many kernels, though idle ones subscribe to GPUs, too. */
const ROOM = ['--set', 'kernelsPerUser=0', '--set', 'maxSubscriptionRatio=1000000'];

/** What a gateway takes that has many kernels which nobody uses; the kernels are stubs. */
export async function run(): Promise<BenchResult[] | string> {
  const system = await gatewayOnly();
  const child = fileURLToPath(new URL('live-many-child.js', import.meta.url));
  const hosts = fork(child, [system.data]);
  try {
    await once(hosts, 'message');
    await system.until('all hosts are up', async () =>
      (await system.status()).hosts.every(({ up }) => up),
    );
    const { gateway } = await system.status();
    let made = 0;
    const make = async (): Promise<void> => {
      while (made < KERNELS) {
        if (++made % 500 === 0) process.stderr.write(`  ${made} kernels\n`);
        await system.json('/api/kernels', { method: 'POST', body: KERNEL });
      }
    };
    await Promise.all(Array.from({ length: AT_ONCE }, make));
    await sleep(SETTLE_MS);
    const [share, hostsShare] = await idleShares([gateway.pid, hosts.pid!]);
    const times = await listTimes(system);
    const memory = memoryMb(gateway.pid);
    const name = `${KERNELS} idle kernels on ${HOSTS} hosts`;
    const each = `${((hostsShare! * 100) / HOSTS).toFixed(1)} % for each host`;
    return [
      { name: `${name}: gateway, memory`, value: memory, unit: 'MB', target: 1024, less: true },
      {
        ...{ name: `${name}: gateway, of a core`, value: share! * 100, unit: '%' },
        ...{ less: true, note: each },
      },
      {
        ...{ name: `${name}: GET /api/kernels, p99`, value: percentile(times, 0.99), unit: 'ms' },
        ...{ target: 50, less: true, note: `median ${percentile(times, 0.5).toFixed(0)} ms` },
      },
    ];
  } finally {
    const ended = once(hosts, 'exit');
    hosts.disconnect();
    await ended;
    await system.stop();
  }
}

async function gatewayOnly(): Promise<System> {
  const system = System.on(mkdtempSync(join(tmpdir(), 'nbos-many-')));
  await system.start(['gateway', '--port', '0', '--hosts', String(HOSTS), ...ROOM]);
  return system;
}

/** Shares of a core that processes take while nobody does anything. */
async function idleShares(pids: readonly number[]): Promise<number[]> {
  const before = pids.map(processorSeconds);
  const from = performance.now();
  await sleep(MEASURE_MS);
  const seconds = (performance.now() - from) / 1000;
  return pids.map((pid, at) => (processorSeconds(pid) - before[at]!) / seconds);
}

function processorSeconds(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ');
  return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_S;
}

function memoryMb(pid: number): number {
  const [, kb] = /^VmRSS:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))!;
  return Number(kb) / 1024;
}

async function listTimes(system: System): Promise<number[]> {
  const times: number[] = [];
  for (let list = 0; list < LISTS; list++) {
    const from = performance.now();
    await (await system.fetch('/api/kernels')).text();
    times.push(performance.now() - from);
  }
  return times;
}
