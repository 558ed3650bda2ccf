import { execFileSync } from 'node:child_process';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { HostStatus, KernelStatus } from '../../live/api/admin-types.ts';
import type { System } from '../live/e2e/system.ts';
import { ASLEEP_AFTER_MS, pick } from './notebook.ts';

/** As under systemd, each part has a session of its own, which root may put before the kernels. */
export const AS_SERVICE = ['setsid'];
const RECOVERY_MS = 600_000;
const POLL_MS = 1_000;
const UNUSABLE = ['dead', 'starting'];

/** The soak's sites by their number of hosts. Hosts that have joined have no store by default. */
export const SITES: Readonly<Record<number, Site>> = {
  1: { hosts: 1, replicas: 1, hasStore: true },
  2: { hosts: 2, replicas: 1, hasStore: false },
  4: { hosts: 4, replicas: 3, hasStore: true },
};

export interface Site {
  readonly hosts: number;
  readonly replicas: number;
  readonly hasStore: boolean;
}

export type Damage = keyof typeof DAMAGES;

/** A process that is killed takes its leaks along, so these damages stop before the end. */
export const RESTARTS: readonly Damage[] = [
  'killed agent',
  'rebooted host',
  'killed gateway',
  'rebooted site',
];

/** Whether a cell may fail by this damage. Silence is a reason only if another host can take over. */
export function mayEndCells(damage: Damage, { replicas }: Site): boolean {
  if (damage === 'stalled agent' || damage === 'cut link') return replicas > 1;
  return !['killed gateway', 'hibernated kernel', 'forgetful store'].includes(damage);
}

/** Each does one kind of damage. False when its victim had just gone by itself. */
export const DAMAGES = {
  'killed process': async (system: System) => {
    const { kernels } = await system.status();
    const pids = kernels.flatMap(({ replicas }) => replicas.map(({ pid }) => pid));
    const running = pids.filter((pid) => pid > 0);
    return running.length > 0 && signal(pick(running), 'SIGKILL');
  },
  'killed agent': async (system: System) => {
    const host = pick((await system.status()).hosts);
    system.kill(host.pid);
    return restart(system, [host]);
  },
  'rebooted host': async (system: System) => {
    const host = pick((await system.status()).hosts);
    cutPower([host.pid]);
    return restart(system, [host], 15_000);
  },
  'killed gateway': async (system: System) => {
    system.kill((await system.status()).gateway.pid);
    return restartGateway(system);
  },
  'rebooted site': async (system: System) => {
    const { gateway, hosts } = await system.status();
    cutPower([gateway, ...hosts].map(({ pid }) => pid));
    await Promise.all([restartGateway(system, 15_000), restart(system, hosts, 15_000)]);
    return true;
  },
  'stalled agent': async (system: System, site: Site) => {
    const { hosts, kernels } = await system.status();
    const { pid } = pick(hosts);
    process.kill(pid, 'SIGSTOP');
    await sleep(pick([2_000, 6_000, 20_000]));
    process.kill(pid, 'SIGCONT');
    await recovered(system, site);
    if (!mayEndCells('stalled agent', site)) await assertSameProcesses(system, kernels);
    return true;
  },
  'full disk': (system: System) => fault(system, 'disk-full', 4_000),
  'cut link': (system: System) => fault(system, 'disconnect-host', pick([500, 5_000])),
  'hibernated kernel': async (system: System) => {
    const idle = (await system.status()).kernels.filter(({ noSleep }) => noSleep === undefined);
    if (idle.length === 0) return false;
    // A cell may have come since.
    return system.json(`/nbos/kernels/${pick(idle).id}/sleep`, { method: 'POST', body: '{}' }).then(
      () => true,
      () => false,
    );
  },
  /** Only kernels in use: one that is archived, or about to be, has no other copy. */
  'forgetful store': async (system: System, site: Site) => {
    if (!site.hasStore) return false;
    const used = (await system.status()).kernels.filter(
      ({ state, idleMs = 0, replicas }) =>
        state !== 'asleep' && idleMs < ASLEEP_AFTER_MS / 2 && replicas.length === site.replicas,
    );
    const gone = { recursive: true, force: true, maxRetries: 5 };
    for (const { id } of used) await rm(join(system.data, 'store', 'kernels', id), gone);
    return used.length > 0;
  },
};

/** Waits until all hosts and replicas are there: more damage before that could take a majority. */
export async function recovered(system: System, site: Site): Promise<void> {
  let lacking: KernelStatus[] | undefined;
  const isWhole = async (): Promise<boolean> => {
    await sleep(POLL_MS);
    const { hosts, kernels } = await system.status();
    // Some kernel is waking at any moment, so each has to be whole only once.
    const open = kernels.filter(({ id }) => lacking?.some((each) => each.id === id) ?? true);
    const isArchived = ({ state, replicas }: KernelStatus): boolean =>
      state === 'asleep' && replicas.length === 0;
    lacking = open
      .filter((kernel) => !isArchived(kernel))
      .filter(
        ({ replicas }) =>
          replicas.length !== site.replicas ||
          replicas.some(({ process }) => UNUSABLE.includes(process)),
      );
    return hosts.filter(({ up }) => up).length === site.hosts && lacking.length === 0;
  };
  await system
    .untilAvailable('all hosts and kernels are whole', isWhole, RECOVERY_MS)
    .catch((error) => {
      throw new Error(`not whole: ${JSON.stringify(lacking)}`, { cause: error });
    });
}

async function fault(system: System, kind: 'disk-full' | 'disconnect-host', forMs: number) {
  const host = pick((await system.status()).hosts).id;
  return system.fault({ fault: kind, host, forMs }).then(
    () => sleep(forMs, true),
    () => false,
  );
}

/** Starts each agent after a random delay of up to `withinMs`, and waits until all are back. */
async function restart(system: System, hosts: readonly HostStatus[], withinMs = 0) {
  const start = async ({ id }: HostStatus): Promise<number | undefined> => {
    await sleep(Math.random() * withinMs);
    return system.spawn(['agent', '--host', id, '--data', system.data], AS_SERVICE).pid;
  };
  const pids = await Promise.all(hosts.map(start));
  const areBack = async (): Promise<boolean> =>
    (await system.status()).hosts.filter(({ pid }) => pids.includes(pid)).length === pids.length;
  return system.untilAvailable('the agents are back', areBack, RECOVERY_MS);
}

async function restartGateway(system: System, withinMs = 0): Promise<boolean> {
  await sleep(Math.random() * withinMs);
  await system.start(
    ['gateway', '--port', new URL(system.url).port, '--enable-faults'],
    AS_SERVICE,
  );
  return true;
}

/** Kills these processes and their descendants, so that none sees another end. */
function cutPower(roots: readonly number[]): void {
  for (const pid of roots) signal(pid, 'SIGSTOP');
  const table = execFileSync('ps', ['-eo', 'pid=,ppid='], { encoding: 'utf8' });
  const rows = table.split('\n').map((row) => row.trim().split(/ +/).map(Number));
  const victims = new Set(roots);
  for (const victim of victims)
    for (const [pid, parent] of rows) if (parent === victim) victims.add(pid!);
  for (const name of ['SIGSTOP', 'SIGKILL'] as const) for (const pid of victims) signal(pid, name);
}

/** Looks at the kernels that had no reason to hibernate, or to move to a free GPU. */
async function assertSameProcesses(system: System, before: readonly KernelStatus[]) {
  const now = (await system.status()).kernels;
  for (const { id, gpus, idleMs = 0, replicas } of before) {
    if (gpus !== 0 || idleMs > ASLEEP_AFTER_MS / 4 || replicas[0]?.process !== 'ready') continue;
    const later = now.find((each) => each.id === id && each.state !== 'asleep');
    if (later !== undefined && later.replicas[0]?.pid !== replicas[0].pid)
      throw new Error(`${id}: a stall of the agent ended its process`);
  }
}

/** False if the process is gone. */
function signal(pid: number, name: NodeJS.Signals): boolean {
  // 0 and below would be whole groups of processes.
  if (pid <= 1) throw new Error(`no process to signal: ${pid}`);
  try {
    process.kill(pid, name);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
    throw error;
  }
}
