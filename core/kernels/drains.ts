import type { Host } from '../books/host-book.ts';
import { subscribe, unsubscribe } from '../books/ledger.ts';
import type { Session } from '../books/session-book.ts';
import type { State } from '../books/state.ts';
import type { DrainRequested } from '../events.ts';
import { askForHosts, mayProvision } from '../hosts/demand.ts';
import { cancelDrain, releaseHost, startDrain } from '../hosts/lifecycle.ts';
import { drainTarget, startMove, whyStuck } from './moves.ts';

/** Hosts on their way out: their replicas move to others, then they are given back. */

/** Takes a host out of service, or lets one that is on its way out stay. */
export function requestDrain(state: State, { host: id, on }: DrainRequested): void {
  const host = state.hosts[id];
  if (host === undefined || (host.state !== 'up' && host.state !== 'draining')) return;
  host.drainOrdered = on;
  if (!on) cancelDrain(state, host);
  else if (host.state === 'up') startDrain(state, host);
}

/** The policy wants a host out, which the fewest hosts and pinned kernels may forbid. */
export function drainForPolicy(state: State, host: Host): void {
  const isPinned = host.containers.some((id) => {
    const session = state.sessions[state.containers.get(id)!.session];
    return session?.pinned === true && session.lastContainer === id;
  });
  if (host.state !== 'up' || state.up.length <= state.bounds.min || isPinned) return;
  if (host.keepers.every(({ canRestart }) => canRestart)) startDrain(state, host);
}

/** Moves what can go off the hosts that the policy drains. One that cannot be emptied stays. */
export function goOnDraining(state: State): void {
  for (const id of [...state.draining]) {
    const host = state.hosts[id]!;
    if (!host.drainOrdered) moveWhatCan(state, host);
  }
}

/** Releases the hosts that are empty, and goes on emptying those that an operator wants out. */
export function emptyHosts(state: State): void {
  if (state.draining.length === 0) return;
  for (const id of [...state.draining]) {
    const host = state.hosts[id]!;
    if (host.containers.length === 0 && host.running === 0) releaseHost(state, host);
    else if (host.drainOrdered) moveWhatCan(state, host);
  }
}

function moveWhatCan(state: State, host: Host): void {
  for (const container of [...host.containers]) {
    if (host.state !== 'draining') return;
    const placed = placeOf(state, container);
    if (placed === undefined || whyStuck(state, placed.session, placed.replica) !== '') continue;
    const { session, replica } = placed;
    const target = drainTarget(state, host, session);
    if (target !== undefined) startMove(state, session, replica, target, null);
    else if (!host.drainOrdered) cancelDrain(state, host);
    else if (state.pending.length === 0 && mayProvision(state))
      askForHosts(state, 1, session.need, session.gpuType);
  }
}

/** The replica that a container is; undefined where it is something else. */
function placeOf(
  state: State,
  container: number,
): { session: Session; replica: number } | undefined {
  const session = state.sessions[state.containers.get(container)!.session];
  const replica = session?.replicas.findIndex((each) => each.container === container) ?? -1;
  return session === undefined || replica === -1 ? undefined : { session, replica };
}

/**
 * Has all replicas of an idle host move away, so that it can be released. False, with the books as
 * they were, when one of them cannot go.
 */
export function drainWhole(state: State, host: Host): boolean {
  const moves: { session: Session; replica: number; target: Host }[] = [];
  for (const container of host.containers) {
    const placed = placeOf(state, container);
    const isFree = placed !== undefined && whyStuck(state, placed.session, placed.replica) === '';
    const target = isFree ? drainTarget(state, host, placed.session) : undefined;
    if (target === undefined) {
      for (const move of moves) unsubscribe(state, move.target, move.session.need);
      return false;
    }
    // Claimed at once, so that the next replica sees it.
    subscribe(state, target, placed!.session.need);
    moves.push({ ...placed!, target });
  }
  for (const { session, replica, target } of moves) {
    unsubscribe(state, target, session.need);
    startMove(state, session, replica, target, null);
  }
  startDrain(state, host);
  return true;
}
