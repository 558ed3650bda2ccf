import { setTimeout as sleep } from 'node:timers/promises';
import { NbosError } from '../../../core/errors.ts';
import { pluralize } from '../../../core/number-text.ts';
import type { AdminClient } from '../../../live/client/admin-client.ts';
import { assertDrainCanFinish, waitUntilSafeToStop } from '../../../live/client/drain-wait.ts';
import type {
  HostStatus,
  KernelStatus,
  SystemStatus,
} from '../../../live/protocol/api/admin-types.ts';
import { quorumLossRisk } from '../../../live/protocol/api/host-stop-risks.ts';
import { interruptController } from '../../../util/async/ctrl-c-controller.ts';
import {
  getNumber,
  getString,
  type ParsedArguments,
  printNote,
  printResult,
} from '../../arguments.ts';
import { connectAdminClient } from './inspect-actions.ts';
import { hostsText } from './status-text.ts';

type Change = 'drain' | 'enable' | 'remove' | 'revoke' | 'resume';

const REMOVAL_WAIT_MS = 3_600_000;
/** How long idle kernels get to leave a host that is being removed, and then to drop its vote. */
const SETTLE_MS = 120_000;
const POLL_MS = 500;

/** `nbos hosts`: lists the hosts, or drains, enables, removes or revokes one. */
export async function runHostsCommand(given: ParsedArguments): Promise<void> {
  const client = connectAdminClient();
  const change = getString(given, 'change') as Change | undefined;
  const waitMs = getNumber(given, 'wait');
  if (waitMs !== undefined && change !== 'drain' && change !== 'remove')
    throw new NbosError('usage', '--wait needs a drain', 'Write: nbos hosts drain HOST --wait 1h');
  if (change === 'resume') await client.resumeRenting();
  if (change === undefined || change === 'resume') {
    const { hosts } = await client.status();
    return printResult(given, hostsText(hosts), hosts);
  }
  const host = getString(given, 'host');
  if (host === undefined)
    throw new NbosError('usage', `hosts ${change}: which host?`, 'nbos hosts lists them.');
  if (change === 'remove') return removeHost(given, client, host, waitMs ?? REMOVAL_WAIT_MS);
  let status: HostStatus;
  if (waitMs !== undefined) {
    status = await drainAndWait(given, client, host, waitMs);
    printNote(given, `the agent of ${host} can be stopped now`);
  } else status = await client.changeHost(host, change);
  if (waitMs === undefined && change === 'drain') {
    const now = await client.status();
    for (const { text } of now.kernels.flatMap((each) => quorumLossRisk(now, each, host) ?? []))
      printNote(given, `warning: do not stop ${host} yet: ${text}`);
  }
  printResult(given, hostsText([status]), status);
}

async function drainAndWait(
  given: ParsedArguments,
  client: AdminClient,
  host: string,
  waitMs: number,
): Promise<HostStatus> {
  assertDrainCanFinish(await client.status(), host);
  const status = await client.changeHost(host, 'drain');
  const poll = (): Promise<SystemStatus> => {
    refuseInterrupted(host);
    return client.status();
  };
  await waitUntilSafeToStop(poll, host, waitMs, (text) => printNote(given, text));
  return (await poll()).hosts.find(({ id }) => id === host) ?? status;
}

/** Drains a host, revokes its key, and waits until no kernel counts on its vote. */
async function removeHost(
  given: ParsedArguments,
  client: AdminClient,
  host: string,
  waitMs: number,
) {
  const isUp = (await client.status()).hosts.some(({ id, up }) => id === host && up);
  if (isUp) await drainAndWait(given, client, host, waitMs);
  let deadline = performance.now() + (isUp ? Math.min(waitMs, SETTLE_MS) : 0);
  const isRefusalFinal = (error: NbosError): boolean =>
    error.code !== 'migrate-refused' || performance.now() > deadline;
  let status: HostStatus | undefined;
  while (status === undefined)
    status = await client.changeHost(host, 'remove').catch(async (error) => {
      if (isRefusalFinal(error)) throw error;
      refuseInterrupted(host);
      return sleep(POLL_MS, undefined);
    });

  deadline = performance.now() + SETTLE_MS;
  const isUnsettled = ({ replicas }: KernelStatus): boolean =>
    replicas.length === 2 || replicas.some((each) => each.host === host);
  let left: KernelStatus[];
  do {
    await sleep(POLL_MS);
    left = (await client.status()).kernels.filter(isUnsettled);
  } while (left.length > 0 && performance.now() < deadline && !interruptController.signal.aborted);
  if (left.length > 0)
    printNote(
      given,
      `warning: the replicas of ${pluralize(left.length, 'kernel')} are still changing. Keep the other hosts up until nbos status shows that they have finished`,
    );
  printResult(
    given,
    `${host} is removed. If it is installed, run sudo nbos uninstall there.`,
    status,
  );
}

function refuseInterrupted(host: string): void {
  if (!interruptController.signal.aborted) return;
  throw new NbosError(
    'interrupted',
    `${host} is still draining`,
    `To end that: nbos hosts enable ${host}`,
  );
}
