import { isUnparkable } from '../../../core/cells/suspension.ts';
import { priorityOf, shareOfCell, standingOf } from '../../../core/fair-share/ranks.ts';
import { hasRoom, outranks, verdictOn } from '../../../core/fair-share/time-slices.ts';
import { gpusToResume } from '../../../core/gpus/choice.ts';
import { stuckGpus } from '../../../core/gpus/stuck.ts';
import type { Execution } from '../../../core/state/execution.ts';
import { devicesOf } from '../../../core/state/host.ts';
import { userOf } from '../../../core/state/share.ts';
import type { State } from '../../../core/state/state.ts';
import { type Forecast, HORIZON_MS } from './forecast.ts';

/**
 * Sentences that tell the user why a queued cell has no GPUs yet, and when it will get them. They
 * name no other user or notebook.
 */
export function outlookOf(state: State, forecast: Forecast, execution: Execution): string[] {
  const rivals = rivalsOf(state, execution);
  const cause = obstacleOf(state, execution, rivals) || causeOf(state, execution, rivals);
  return [cause, estimateOf(state, forecast, execution)].filter(Boolean);
}

/** The running cells whose GPUs this cell could use. */
function rivalsOf(state: State, execution: Execution): Execution[] {
  const running = state.executions.slots.filter(
    ({ state: at, need }) => (at === 'running' || at === 'suspending') && need.gpuMillis > 0,
  );
  if (execution.state !== 'suspended') return running;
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
  if (!state.isFairShare || turn === undefined || state.config.timeSliceMs === 0)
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

function estimateOf(state: State, forecast: Forecast, execution: Execution): string {
  const ms = state.isFairShare ? forecast.waitMs(execution) : Number.POSITIVE_INFINITY;
  if (ms === undefined) return 'Estimating the wait.';
  if (ms <= HORIZON_MS)
    return `Its turn comes in ${roughly(ms)}, unless other cells end or arrive.`;
  const scalesOut = execution.nominated !== -1 && !state.config.fixed;
  return scalesOut ? 'A new host has been requested for it.' : '';
}

/** Formats a waiting time, rounded up coarsely so that the user's notice seldom changes. */
function roughly(ms: number): string {
  if (ms <= 5_000) return 'a few seconds';
  if (ms <= 90_000) return `about ${10 * Math.ceil(ms / 10_000)} s`;
  const step = ms <= 900_000 ? 1 : 5;
  return `about ${step * Math.ceil(ms / 60_000 / step)} min`;
}
