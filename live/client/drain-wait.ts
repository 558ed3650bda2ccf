import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../core/errors.ts';
import type { SystemStatus } from '../protocol/api/admin-types.ts';
import {
  kernelRiskOfHostStop,
  risksOfStoppingHost,
  type StatusForStopCheck,
} from '../protocol/api/host-stop-risks.ts';

const POLL_MS = 500;
/** A kernel begins to move a moment after its cell has ended, so one quiet poll proves nothing. */
const QUIET_POLLS = 4;
const SAVE_FIRST = 'Have the owners save their results, then run nbos sleep --force KERNEL';

/**
 * Refuses to begin a drain that cannot finish, so that the host stays in service.
 * @throws NbosError change-refused
 */
export function assertDrainCanFinish(
  { kernels }: Pick<SystemStatus, 'kernels'>,
  host: string,
): void {
  const losses = kernels
    .flatMap((kernel) => kernelRiskOfHostStop(kernel, host) ?? [])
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
export async function waitUntilSafeToStop(
  status: () => Promise<StatusForStopCheck>,
  host: string,
  limitMs: number,
  notify: (text: string) => void,
): Promise<void> {
  const deadline = performance.now() + limitMs;
  let told = '';
  for (let quiet = 0; ; await sleep(POLL_MS)) {
    const obstacles = risksOfStoppingHost(await status(), host);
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
