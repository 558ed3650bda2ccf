import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { KernelStatus } from '../../live/api/admin-types.ts';
import type { System } from '../live/e2e/system.ts';
import { ASLEEP_AFTER_MS, pick } from './notebook.ts';

export const HOSTS = 4;
/** As under systemd, each part has a session of its own, which root may put before the kernels. */
export const AS_SERVICE = ['setsid'];
const REPLICAS = 3;
const RECOVERY_MS = 600_000;
const POLL_MS = 1_000;
const UNUSABLE = ['dead', 'starting'];
/** A process that is killed takes its leaks along, so this agent lives from start to end. */
const NEVER_KILLED = 'h1';

/** Each does one kind of damage. False when its victim had just gone by itself. */
export const DAMAGES = {
  'killed process': async (system: System) => {
    const { kernels } = await system.status();
    const pids = kernels.flatMap(({ replicas }) => replicas.map(({ pid }) => pid));
    const running = pids.filter((pid) => pid > 0);
    return running.length > 0 && killed(system, pick(running));
  },
  'killed host': async (system: System) => {
    const host = pick((await system.status()).hosts.filter(({ id }) => id !== NEVER_KILLED));
    system.kill(host.pid);
    system.spawn(['agent', '--host', host.id, '--data', system.data], AS_SERVICE);
    const isBack = async (): Promise<boolean> =>
      (await system.status()).hosts.some(({ id, pid }) => id === host.id && pid !== host.pid);
    return system.untilAvailable(`${host.id} is back`, isBack, RECOVERY_MS);
  },
  'killed gateway': async (system: System) => {
    const { port } = new URL(system.url);
    system.kill((await system.status()).gateway.pid);
    await system.start(['gateway', '--port', port, '--enable-faults'], AS_SERVICE);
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
  'forgetful store': async (system: System) => {
    const used = (await system.status()).kernels.filter(
      ({ state, idleMs = 0, replicas }) =>
        state !== 'asleep' && idleMs < ASLEEP_AFTER_MS / 2 && replicas.length === REPLICAS,
    );
    const gone = { recursive: true, force: true, maxRetries: 5 };
    for (const { id } of used) await rm(join(system.data, 'store', 'kernels', id), gone);
    return used.length > 0;
  },
};

/** Waits until all hosts and replicas are there: more damage before that could take a majority. */
export async function recovered(system: System): Promise<void> {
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
          replicas.length !== REPLICAS ||
          replicas.some(({ process }) => UNUSABLE.includes(process)),
      );
    return hosts.filter(({ up }) => up).length === HOSTS && lacking.length === 0;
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
    () => true,
    () => false,
  );
}

function killed(system: System, pid: number): boolean {
  try {
    system.kill(pid);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
    throw error;
  }
}
