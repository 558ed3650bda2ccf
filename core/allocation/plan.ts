import { sharesGpu } from '../gpus/choice.ts';
import type { Execution } from '../state/execution.ts';
import { type Plan, WAIT, type Wait } from '../state/plan.ts';
import type { State } from '../state/state.ts';
import { candidatesOfCell } from './candidates.ts';
import { planSharedGpu } from './shared-gpus.ts';
import { planWholeGpus } from './whole-gpus.ts';

/** Decides where a waiting cell can run. Nothing here changes the state or sets a timer. */

export function planFor(state: State, cell: Execution): Plan | Wait {
  if (cell.state === 'suspended' && !mayResume(state, cell)) return WAIT.paused;
  const candidates = sharesGpu(state, cell) ? candidatesOfCell(state, cell) : undefined;
  return candidates?.length ? planSharedGpu(state, cell, candidates) : planWholeGpus(state, cell);
}

/** A suspended cell also resumes on a host that is being drained. */
function mayResume({ now, hosts }: State, { turn, isOverQuota, ranOn }: Execution): boolean {
  return now >= turn!.refusedUntil && !isOverQuota && !hosts[ranOn]!.isSuspect;
}
