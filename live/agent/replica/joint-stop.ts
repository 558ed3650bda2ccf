/**
 * Coordinates a kernel's replicas when their hosts shut down at the same time. The executor (the
 * replica that runs the cell) can save the variables only while a Raft majority is up. So each
 * host's heartbeat lists the kernels that it is shutting down. The other replicas stay up until
 * the executor has saved, and the executor interrupts its cell early if they are about to go.
 */

import { MAX_LAST_SAVE_MS } from '../../protocol/shutdown-timeouts.ts';
import type { MemberAddress } from '../../protocol/wire/messages.ts';
import type { PeerTransport } from '../interfaces.ts';

/** A standby stops waiting for the executor's host if it has sent nothing for this long. */
const GONE_AFTER_MS = 10_000;
/** How long a stopping standby waits to learn whether the host of a running cell stops too. */
const STOP_SPREAD_MS = 10_000;
/**
 * A host that has been silent for this long no longer counts towards the Raft majority. This is
 * shorter than STOP_SPREAD_MS, so that the executor notices the first standby's exit while a second
 * standby still waits.
 */
const UNRELIABLE_AFTER_MS = 3_000;

export interface KernelPeers {
  readonly kernel: string;
  readonly peers: PeerTransport;
  now(): number;
}

/** The longest time that a standby delays its shutdown, so that the executor on `host` can save. */
export function standbyWaitMs(parts: KernelPeers, host: string, isCellRunning: boolean): number {
  const { kernel, peers, now } = parts;
  if (now() - peers.lastContact(host) >= GONE_AFTER_MS) return 0;
  return isCellRunning && !peers.isEnding(host, kernel) ? STOP_SPREAD_MS : MAX_LAST_SAVE_MS;
}

/** Whether the kernel's Raft group will lose its majority once the stopping hosts have exited. */
export function isMajorityLeaving(parts: KernelPeers, members: readonly MemberAddress[]): boolean {
  const { kernel, peers, now } = parts;
  const heard = members.filter(
    ({ host }) => host === peers.host || now() - peers.lastContact(host) < UNRELIABLE_AFTER_MS,
  );
  const leaving = heard.filter(({ host }) => peers.isEnding(host, kernel)).length;
  return leaving > 0 && heard.length - leaving <= members.length / 2;
}
