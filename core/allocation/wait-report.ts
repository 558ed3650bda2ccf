import { preemptionObjection } from '../fair-share/time-slices.ts';
import { processBlockedFromItsGpus } from '../gpus/gpu-affinity.ts';
import { countOthersStuckGpus } from '../gpus/stuck-gpus.ts';
import { minBy } from '../min-by.ts';
import {
  CELL_WAIT_PRESETS,
  PREEMPTION_OBJECTIONS,
  type PreemptionObjection,
  type WaitReport,
} from '../state/cell-plan-types.ts';
import { type Execution, isDeferredByPolicy } from '../state/execution.ts';
import { leasedDeviceBits } from '../state/host.ts';
import { gpuBitsReservedForOthers } from '../state/preemption-nominations.ts';
import { mayPreempt, type SchedulerState } from '../state/state.ts';
import type { PlacementCandidate } from './candidates.ts';
import { candidateWithoutVictims, placementCandidates, planFor } from './plan.ts';
import {
  fewestVictims,
  holdsCandidateGpus,
  preemptionCandidates,
  victimsFitHostMemory,
} from './preempt.ts';
import { offerForCandidate } from './start-time-on-each-gpu.ts';

/** In a longer queue, a report has the reason that the pass has stored, and names no objection. */
const MAX_PLANNED_REPORTS = 32;

/** Asks the planner why a cell is waiting, in order to tell users. Does not change the state. */
export function buildWaitReport(state: SchedulerState, cell: Execution): WaitReport {
  if (cell.turn?.prompt === 'open') return { cause: 'no-gpus', objection: 'prompt' };
  if (state.queue.size > MAX_PLANNED_REPORTS && cell.wait?.reason === 'memory')
    return { cause: cell.wait.cause, shortage: cell.wait.shortage, ...tiesOf(state, cell, false) };
  const wait = isDeferredByPolicy(cell) ? CELL_WAIT_PRESETS.policy : planFor(state, cell);
  if (wait.kind === 'plan') return { cause: 'in-line' };
  if (wait.reason !== 'memory' && wait.cause !== 'no-gpus') return wait;
  const places = placementCandidates(state, cell);
  const objection = objectionAmong(state, cell, places);
  if (wait.reason === 'memory') {
    const { cause, shortage } = wait;
    const place = places.find(({ host, gpu }) => host.id === shortage.host && gpu === shortage.gpu);
    const report = { cause, shortage, ...tiesOf(state, cell, false) };
    const isForCells = ['running-cells', 'taken-whole', 'unshareable'].includes(cause);
    if (!isForCells || place === undefined) return report;
    if (objection !== undefined) return { ...report, objection };
    // The cell might not start even if all running cells were suspended. In that case, report the
    // obstacle that would remain.
    const rest = offerForCandidate(
      state,
      cell,
      candidateWithoutVictims(state, place, runningAt(state, place)),
    );
    return rest.readyAt > state.now ? { ...report, cause: rest.cause } : report;
  }
  const ties = tiesOf(state, cell, wait.reason === 'own-gpus');
  if (objection !== undefined) return { cause: 'no-gpus', objection, ...ties };
  if (places.some(({ host }) => countOthersStuckGpus(host, cell.session) > 0))
    return { cause: 'stuck', ...ties };
  const isReserved = places.some(({ host }) => gpuBitsReservedForOthers(state, host, cell) !== 0);
  return { cause: isReserved ? 'reserved' : 'no-gpus', ...ties };
}

function runningAt({ runs }: SchedulerState, place: PlacementCandidate): Execution[] {
  return runs?.on(place.host.id).filter((each) => holdsCandidateGpus(each, place)) ?? [];
}

/**
 * Why running cells are not suspended for the waiting cell, at the place where that objection ends
 * soonest. Undefined if suspending cells would not let the cell start anywhere.
 */
function objectionAmong(
  state: SchedulerState,
  cell: Execution,
  places: readonly PlacementCandidate[],
): PreemptionObjection | undefined {
  const rankOf = (victim: Execution): number =>
    PREEMPTION_OBJECTIONS.indexOf(
      mayPreempt(state) ? (preemptionObjection(state, victim, cell) ?? 'under-way') : 'no-turns',
    );
  if (state.runs === undefined) return state.totals.runningGpuMillis > 0 ? 'no-turns' : undefined;
  const ranks = preemptionCandidates(state, cell, places).flatMap((place) => {
    const running = runningAt(state, place).sort((a, b) => rankOf(a) - rankOf(b));
    const { victims = [] } = fewestVictims(state, cell, place, running) ?? {};
    if (victims.length === 0) return [];
    const fit = !mayPreempt(state) || victimsFitHostMemory(state, cell, place.host, victims);
    return Math.max(fit ? 0 : PREEMPTION_OBJECTIONS.indexOf('no-ram'), ...victims.map(rankOf));
  });
  return PREEMPTION_OBJECTIONS[minBy(ranks, (rank) => [rank]) ?? -1];
}

/**
 * Whether the process that ran the kernel's previous cell ties this cell to particular GPUs; see
 * `WaitReport`.
 */
function tiesOf(state: SchedulerState, cell: Execution, awaitsProcess: boolean) {
  const { replicas, lastReplica, pinned } = state.sessions[cell.session]!;
  const last = replicas[lastReplica];
  if (last?.state !== 'ready') return {};
  const own = processBlockedFromItsGpus(state, last, cell.need.gpuMillis);
  const isBound = own?.canRestart === false;
  const isInUse =
    own !== undefined &&
    state.executions.slots.some(
      (each) => each.host === last.host && (leasedDeviceBits(each) & own.devices) !== 0,
    );
  const hasRoom = (host: number): boolean =>
    state.hosts[host]!.idle.gpuMillis >= cell.need.gpuMillis;
  return {
    awaitsOwnGpus: (isBound || awaitsProcess) && isInUse,
    mustStay: isBound || (awaitsProcess && pinned && state.up.some(hasRoom)),
  };
}
