import { type Candidate, cellsOn, claimOf } from '../allocation/candidates.ts';
import { planHandover } from '../allocation/handover.ts';
import { gpuHostOf } from '../allocation/host-view.ts';
import { leaveAt, startAt } from '../allocation/offers.ts';
import { overflowsAt } from '../allocation/thrashing.ts';
import { standingOf } from '../fair-share/ranks.ts';
import { type Consent, holdsGpus, verdictFor } from '../fair-share/time-slices.ts';
import { minBy } from '../min-by.ts';
import type { Execution } from '../state/execution.ts';
import type { Gpu } from '../state/gpu.ts';
import type { State } from '../state/state.ts';
import { fewestVictims, type Preemption, processesWithout, type Victims } from './old-victims.ts';

/** Finds the cheapest preemption for a cell that needs memory on a GPU which is not `taken`. */
export function preemptionForMemory(
  state: State,
  claimant: Execution,
  candidates: readonly Candidate[],
  taken: ReadonlyMap<Gpu, Execution>,
  min: Consent,
): Preemption | undefined {
  const overflows = overflowsAt(state, claimant, candidates);
  if (overflows.every((at = 0) => at > state.now)) return undefined;
  const mayMove = leaveAt(state, claimant, candidates) <= state.now;
  const possible = candidates
    .filter((_, index) => (overflows[index] ?? 0) <= state.now)
    .filter(({ host, gpu, isMove }) => !taken.has(host.gpus[gpu]!) && (mayMove || !isMove))
    .flatMap((candidate) => {
      const { host, gpu, isMove } = candidate;
      const found = victimsOn(state, claimant, candidate, min);
      return found === undefined ? [] : { host, gpu, isMove, gpus: 1 << gpu, ...found };
    });
  return minBy(possible, ({ host, gpu, isMove, victims, isDue }) => [
    Number(!isDue),
    victims.filter((each) => each.state === 'running').length,
    Number(isMove),
    cellsOn(state, host, gpu).length,
    -Math.min(...victims.map((each) => standingOf(state, each))),
  ]);
}

function victimsOn(
  state: State,
  claimant: Execution,
  candidate: Candidate,
  min: Consent,
): Victims | undefined {
  const { host, gpu } = candidate;
  const running = cellsOn(state, host, gpu).filter(holdsGpus);
  // Without victims, a preemption only serves to take over a reservation.
  const isUnreserved = host.gpus[gpu]!.reservedFor === -1 && host.reservedFor === -1;
  if (isUnreserved && running.every((each) => verdictFor(state, each, claimant, min) === 'never'))
    return undefined;
  const fits = (victims: readonly Execution[]): boolean =>
    running.every((each) => each.claim !== undefined || victims.includes(each)) &&
    fitsWithout(state, claimant, candidate, victims);
  const found = fewestVictims(state, claimant, running, min, fits);
  return isUnreserved && found?.victims.length === 0 ? undefined : found;
}

/** Whether the cell could start at once if the cells `victims` were suspended. */
function fitsWithout(
  state: State,
  claimant: Execution,
  candidate: Candidate,
  victims: readonly Execution[],
): boolean {
  const processes = processesWithout(state, candidate.host, victims);
  const host = gpuHostOf(state, candidate.host, processes);
  const plan = planHandover(
    host,
    candidate.proc,
    [candidate.gpu],
    claimOf(state, claimant, candidate),
  );
  return plan.blockers.length === 0 && startAt(state, claimant, candidate, plan) <= state.now;
}
