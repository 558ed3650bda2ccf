import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
} from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { HostStatus, KernelStatus } from '../../../live/protocol/api/admin-types.ts';
import { isAlive, type System } from '../e2e/system.ts';
import { JOB_USERS, type SoakJobs } from './jobs.ts';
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
  3: { hosts: 3, replicas: 3, hasStore: true, hasVoters: true },
  4: { hosts: 4, replicas: 3, hasStore: true },
};

export interface Site {
  readonly hosts: number;
  readonly replicas: number;
  readonly hasStore: boolean;
  readonly hasVoters?: true;
}

export type Damage = keyof typeof DAMAGES;

/** A process that is killed takes its leaks along, so these damages stop before the end. */
export const RESTARTS: readonly Damage[] = [
  'killed agent',
  'rebooted host',
  'killed gateway',
  'rebooted site',
  'stopped agent',
  'takeover',
  'restored jobs',
];

/** Whether a cell may fail by this damage. Silence is a reason only if another host can take over. */
export function mayEndCells(damage: Damage, { replicas }: Site): boolean {
  if (damage === 'stalled agent' || damage === 'cut link') return replicas > 1;
  return ![
    'killed gateway',
    'hibernated kernel',
    'forgetful store',
    'takeover',
    'restored jobs',
    'tight quotas',
    'unwritable list of jobs',
  ].includes(damage);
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
  'full disk': (system: System) => fault(system, 'disk-full', pick([4_000, 25_000])),
  'stopped agent': async (system: System) => {
    const host = pick((await system.status()).hosts);
    signal(host.pid, 'SIGTERM');
    await system.until('the agent has stopped', async () => !isAlive(host.pid), RECOVERY_MS);
    return restart(system, [host]);
  },
  /** Like a standby, the next gateway knows of jobs only what the voters have. */
  takeover: async (system: System, site: Site, jobs: SoakJobs) => {
    if (!site.hasVoters) return false;
    const [{ gateway }, ended] = [await system.status(), jobs.results.length];
    for (let left = 300; left > 0 && jobs.results.length === ended; left--) await sleep(50);
    await killed(system, gateway.pid);
    rmSync(jobsIn(system.data), { force: true });
    return restartGateway(system);
  },
  /** Only the list of jobs goes back, since a whole restore may lose notebooks by design. */
  'restored jobs': async (system: System, site: Site, jobs: SoakJobs) => {
    // The voters' newer list would replace that of the backup.
    if (site.hasVoters) return false;
    const folder = mkdtempSync(join(tmpdir(), 'nbos-soak-backup-'));
    const [backup, restored] = [join(folder, 'backup'), join(folder, 'data')];
    await jobs.paused(async () => {
      await system.nbos(['backup', backup, '--data', system.data]);
      await system.nbos(['restore', backup, '--data', restored]);
      await sleep(pick([0, 8_000]));
      await killed(system, (await system.status()).gateway.pid);
      copyFileSync(jobsIn(restored), jobsIn(system.data));
      await restartGateway(system);
    });
    rmSync(folder, { recursive: true });
    return true;
  },
  'tight quotas': async (system: System) => {
    const allow = async (kernels: number | null): Promise<void> => {
      const request = { method: 'PUT', body: JSON.stringify({ kernels }) };
      for (const user of JOB_USERS) await system.json(`/nbos/users/${user}`, request);
    };
    await allow(1);
    await sleep(20_000);
    await allow(null);
    return true;
  },
  /** A directory in the file's place makes each write fail, as a full disk does. */
  'unwritable list of jobs': async (system: System, site: Site) => {
    // A gateway with voters reads that file for every request that changes something.
    if (site.hasVoters) return false;
    const { pid } = (await system.status()).gateway;
    const path = jobsIn(system.data);
    const whileStopped = async (change: () => void): Promise<void> => {
      signal(pid, 'SIGSTOP');
      await sleep(50);
      change();
      signal(pid, 'SIGCONT');
    };
    await whileStopped(() => {
      renameSync(path, `${path}.aside`);
      mkdirSync(path);
    });
    await sleep(10_000);
    await whileStopped(() => {
      rmSync(path, { recursive: true });
      renameSync(`${path}.aside`, path);
    });
    return true;
  },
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
      .filter((kernel) => !isArchived(kernel) && kernel.job === undefined)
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

/** Restarts the gateway as one of a pair, whose state the hosts keep. */
export async function useVoters(system: System, workspace: string): Promise<void> {
  // A gateway that other machines may join gives up root.
  chmodSync(workspace, 0o777);
  const { gateway, hosts } = await system.status();
  const { linkPort } = JSON.parse(readFileSync(join(system.data, 'cluster.json'), 'utf8'));
  await killed(system, gateway.pid);
  const voters = [
    '--voters',
    hosts.map(({ id }) => id).join(),
    '--listen',
    `127.0.0.1:${linkPort}`,
  ];
  await restartGateway(system, 0, [...voters, '--gpus-per-host', '2']);
}

function jobsIn(data: string): string {
  return join(data, 'gateway', 'jobs.json');
}

async function killed(system: System, pid: number): Promise<void> {
  system.kill(pid);
  await system.until('the process is gone', async () => !isAlive(pid));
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

async function restartGateway(
  system: System,
  withinMs = 0,
  flags: string[] = [],
): Promise<boolean> {
  await sleep(Math.random() * withinMs);
  await system.start(
    ['gateway', '--port', new URL(system.url).port, '--enable-faults', ...flags],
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
  for (const { id, gpus, idleMs = 0, replicas } of before.filter(({ job }) => !job)) {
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
