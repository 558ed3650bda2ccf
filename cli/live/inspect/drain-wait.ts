import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import type { KernelStatus, SystemStatus } from '../../../live/api/admin-types.ts';
import type { SavingState } from '../../../live/api/saving-status.ts';

const POLL_MS = 500;
/** A kernel begins to move a moment after its cell has ended, so one quiet poll proves nothing. */
const QUIET_POLLS = 4;
const SAVE_FIRST = 'Have the owners save their results, then run nbos sleep --force KERNEL';

/** What a restart of the agent would mean for a kernel whose process is in that state. */
const AT_RESTART: Record<SavingState, 'safe' | 'too-early' | 'loss'> = {
  saved: 'safe',
  caveats: 'loss',
  unverified: 'safe',
  incomplete: 'safe',
  verifying: 'too-early',
  lagging: 'too-early',
  pinned: 'loss',
  failed: 'loss',
  'not-saved': 'loss',
  unsupported: 'loss',
};

interface Obstacle {
  readonly text: string;
  /** Waiting does not remove the obstacle. */
  readonly isLasting: boolean;
  readonly advice?: string;
}

type Status = Pick<SystemStatus, 'kernels'> & Partial<Pick<SystemStatus, 'hosts'>>;

/**
 * Refuses to begin a drain that cannot finish, so that the host stays in service.
 * @throws NbosError change-refused
 */
export function refuseKnownLoss({ kernels }: Pick<SystemStatus, 'kernels'>, host: string): void {
  const losses = kernels
    .flatMap((kernel) => obstacleOf(kernel, host) ?? [])
    .filter(({ isLasting }) => isLasting);
  if (losses.length === 0) return;
  throw new NbosError(
    'change-refused',
    `draining ${host} would lose work: ${losses.map(({ text }) => text).join('; ')}`,
    `${SAVE_FIRST}, and this command again.`,
  );
}

/**
 * Waits until the agent of a draining host can stop without ending a cell or losing a variable.
 * Kernels that have nowhere to go may stay on the host. Reads only the status, so that it also
 * works with the gateway of the release that is being replaced.
 * @throws NbosError change-refused
 */
export async function untilSafeToStop(
  status: () => Promise<Status>,
  host: string,
  limitMs: number,
  notify: (text: string) => void,
): Promise<void> {
  const deadline = performance.now() + limitMs;
  let told = '';
  for (let quiet = 0; ; await sleep(POLL_MS)) {
    const now = await status();
    const obstacles = now.kernels.flatMap(
      (kernel) => obstacleOf(kernel, host) ?? majorityObstacle(now, kernel, host) ?? [],
    );
    const text = obstacles.map((each) => each.text).join('; ');
    quiet = obstacles.every(({ isLasting }) => isLasting) ? quiet + 1 : 0;
    if (quiet === QUIET_POLLS && obstacles.length === 0) return;
    if (quiet === QUIET_POLLS || (quiet === 0 && performance.now() > deadline))
      throw new NbosError(
        'change-refused',
        `stopping ${host} now would lose work: ${text}`,
        `${quiet === 0 ? 'Run this command again to wait longer' : (obstacles[0]!.advice ?? SAVE_FIRST)}. ` +
          `The host stays out of service until you run nbos hosts enable ${host}.`,
      );
    if (quiet === 0 && text !== told) notify(`waiting: ${(told = text)}`);
  }
}

/** Says so if a replicated kernel could run no cell anywhere while the host is stopped. */
export function majorityObstacle(
  { hosts = [] }: Status,
  kernel: KernelStatus,
  host: string,
): Obstacle | undefined {
  const voters = kernel.replicas.filter(({ role }) => role !== 'learner');
  const others = voters.filter((each) => each.host !== host);
  if (others.length === 0 || others.length === voters.length) return undefined;
  const down = others.filter(({ role }) => role === 'gone').map((each) => each.host);
  if ((others.length - down.length) * 2 > voters.length) return undefined;
  // The gateway soon takes the vote of a removed host away, and then leaves a single replica.
  const awaited = down.filter((id) => hosts.some((each) => each.id === id && !each.isRetired));
  const why = down.length === 0 ? 'it has only two' : `${down.join(', ')} is down`;
  return {
    text: `${nameOf(kernel)} would lose the majority of its replicas, because ${why}`,
    isLasting: awaited.length > 0,
    advice: `Start ${awaited.join(', ')} first, or take it out for good with nbos hosts remove`,
  };
}

function nameOf({ id, job, path, user }: KernelStatus): string {
  const name = job === undefined ? `kernel ${id.slice(0, 8)} ${path}`.trim() : `job ${job}`;
  return `${name} of ${user}`;
}

function obstacleOf(kernel: KernelStatus, host: string): Obstacle | undefined {
  const { replicas, executor, queue, saving } = kernel;
  const here = replicas.find((replica) => replica.host === host);
  if (here === undefined) return undefined;
  const obstacle = (what: string, isLasting = false): Obstacle => ({
    text: `${nameOf(kernel)} ${what}`,
    isLasting,
  });
  const isExecutor = here.id === executor;
  if (isExecutor && queue.some(({ state }) => state === 'running')) return obstacle('is running');
  const others = replicas.filter((replica) => replica !== here && replica.role !== 'gone');
  if (others.some(({ role, process }) => role === 'learner' || process === 'starting'))
    return obstacle('is moving');
  if (!isExecutor || here.pid === 0 || saving === undefined) return undefined;
  if (AT_RESTART[saving.state] === 'safe') return undefined;
  return AT_RESTART[saving.state] === 'too-early'
    ? obstacle('is being saved and verified')
    : obstacle(`has state that is not saved (${saving.reason})`, true);
}
