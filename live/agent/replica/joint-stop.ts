/**
 * When several hosts stop together, the executor's last save needs the votes and disks of standbys
 * that are stopping too. Each host's heartbeat lists the kernels that it is about to end, so the
 * standbys wait for the executor, and the executor does not keep them waiting.
 */

import { MAX_LAST_SAVE_MS } from '../../protocol/shutdown-timeouts.ts';
import type { MemberAddress } from '../../protocol/wire/messages.ts';
import type { PeerTransport } from '../interfaces.ts';

/** A host that has been silent for this long has ended. */
const GONE_AFTER_MS = 10_000;
/** How long a standby waits to hear that the host of a running cell is stopping too. */
const STOP_SPREAD_MS = 10_000;
/** Shorter than that wait, so that the executor misses one standby before the next has ended. */
const UNRELIABLE_AFTER_MS = 3_000;

export interface KernelPeers {
  readonly kernel: string;
  readonly peers: PeerTransport;
  now(): number;
}

/** How long after its own stop began a standby waits for the save on the executor's host. */
export function standbyWaitMs(parts: KernelPeers, host: string, isCellRunning: boolean): number {
  const { kernel, peers, now } = parts;
  if (now() - peers.lastContact(host) >= GONE_AFTER_MS) return 0;
  return isCellRunning && !peers.isEnding(host, kernel) ? STOP_SPREAD_MS : MAX_LAST_SAVE_MS;
}

/** Whether the group will lack a majority once the standbys that are stopping have ended. */
export function isMajorityLeaving(parts: KernelPeers, members: readonly MemberAddress[]): boolean {
  const { kernel, peers, now } = parts;
  const heard = members.filter(
    ({ host }) => host === peers.host || now() - peers.lastContact(host) < UNRELIABLE_AFTER_MS,
  );
  const leaving = heard.filter(({ host }) => peers.isEnding(host, kernel)).length;
  return leaving > 0 && heard.length - leaving <= members.length / 2;
}
