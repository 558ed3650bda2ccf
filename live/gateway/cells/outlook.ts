import { isUnparkable } from '../../../core/cells/suspension.ts';
import { priorityOf, shareOfCell, standingOf } from '../../../core/fair-share/ranks.ts';
import { hasRoom, outranks, verdictOn } from '../../../core/fair-share/time-slices.ts';
import { gpusToResume } from '../../../core/gpus/choice.ts';
import { stuckGpus } from '../../../core/gpus/stuck.ts';
import type { Execution } from '../../../core/state/execution.ts';
import { devicesOf } from '../../../core/state/host.ts';
import { userOf } from '../../../core/state/share.ts';
import type { State } from '../../../core/state/state.ts';

/**
 * A sentence on which running cells keep a queued cell from its GPUs, or ''. It names no other user
 * or notebook, and no time: that depends on when other cells end.
 */
export function outlookOf(state: State, execution: Execution): string {
  const rivals = rivalsOf(state, execution);
  const { wait } = execution;
  // A wait that ends by itself is for idle notebooks or for a move, whatever the cell's rank.
  const isByRank = wait?.reason !== 'memory' || wait.timer === undefined;
  return (
    obstacleOf(state, execution, rivals) || (isByRank ? causeOf(state, execution, rivals) : '')
  );
}

/** The running cells whose GPUs this cell could use. */
function rivalsOf(state: State, execution: Execution): Execution[] {
  const running = state.executions.slots.filter(
    ({ state: at, need }) => (at === 'running' || at === 'suspending') && need.gpuMillis > 0,
  );
  const { wait, session } = execution;
  if (execution.state !== 'suspended') {
    if (wait?.reason !== 'memory') return running;
    const hosts = state.sessions[session]!.replicas.map(({ host }) => host);
    return running.filter(
      (each) => hosts.includes(each.host) && (devicesOf(each) & wait.gpus) !== 0,
    );
  }
  const gpus = gpusToResume(state, execution);
  return running.filter((each) => each.host === execution.ranOn && (devicesOf(each) & gpus) !== 0);
}

/** Why other notebooks on this kernel's hosts cannot give up their GPUs; '' if they can. */
function obstacleOf(state: State, { session }: Execution, rivals: readonly Execution[]): string {
  const hosts = state.sessions[session]!.replicas.flatMap(({ host }) => state.hosts[host] ?? []);
  if (rivals.some((each) => hosts.some(({ id }) => id === each.host) && isUnparkable(state, each)))
    return "Another notebook's cell cannot be suspended, because its GPU memory cannot be parked. It keeps its GPUs until it ends.";
  if (hosts.some((host) => stuckGpus(host, session) > 0))
    return 'An idle notebook keeps a GPU, because its kernel can be neither parked nor restarted without loss.';
  return '';
}

function causeOf(state: State, execution: Execution, rivals: readonly Execution[]): string {
  if (rivals.length === 0)
    return execution.state === 'suspended'
      ? 'It gave way to other work, and its GPUs are not available again yet.'
      : '';
  const { turn } = execution;
  if (turn?.isBackground) return 'A background cell gets only GPUs that would otherwise be idle.';
  if (!state.takesTurns || turn === undefined || state.config.timeSliceMs === 0)
    return 'On this cluster, running cells keep their GPUs until they end.';
  const owner = ({ session }: Execution): number => userOf(state.sessions[session]!);
  const others = rivals.filter((each) => owner(each) !== owner(execution));
  if (others.length === 0) return 'Your other cells or jobs have the GPUs.';
  const who = new Set(others.map(owner)).size === 1 ? 'the user who is' : 'the users who are';
  const outranked = others.filter((each) => outranks(state, execution, each));
  if (outranked.length > 0) return whyNotYet(state, execution, outranked);
  const peers = others.filter((each) => priorityOf(state, each) <= turn.priority);
  if (peers.length === 0) return `You have a lower priority than ${who} running.`;
  if (!peers.every((each) => standingOf(state, each) < turn.standing))
    return `You have used about as much GPU time lately as ${who} running, so you take turns.`;
  const { weight } = shareOfCell(state, execution);
  const isWeighted = peers.some((each) => shareOfCell(state, each).weight !== weight);
  const used = isWeighted ? 'more of your share of' : 'more';
  return `You have used ${used} GPU time lately than ${who} running.`;
}

/** Why a cell still waits although it outranks running cells. */
function whyNotYet(state: State, execution: Execution, outranked: readonly Execution[]): string {
  const willing = outranked.filter(
    (each) => verdictOn(state, each, execution) !== 'never' && hasRoom(state, each, execution),
  );
  if (willing.length === 0) return 'The host has no room to park the running cells.';
  const later = willing.filter((each) => verdictOn(state, each, execution) === 'later');
  if (later.some(({ turn }) => state.now - turn!.slice!.since < state.config.timeSliceMs))
    return 'A running cell may finish its time slice first.';
  if (later.length > 0) return 'A running cell is slow to suspend, so it gets a longer time slice.';
  if (willing.some((each) => each.state === 'suspending'))
    return 'A running cell is being suspended.';
  return 'The cells that could give way would not free the GPUs that it needs.';
}
