import { type Execution, isDeferred } from '../state/execution.ts';
import { hasCuda } from '../state/gpu.ts';
import type { State } from '../state/state.ts';
import { type Candidate, longCellsOn } from './candidates.ts';
import { isWorthLeaving, leaveAt, type Offer } from './offers.ts';
import { plainOffer } from './plain.ts';
import { chosenOffer, hasBuiltInChoice } from './policy-choice.ts';
import { backOff } from './retries.ts';
import { isDueElseWake } from './review.ts';
import { offerOfRevision3 } from './revision3.ts';

/** The offer that lets the cell start now, if any. Sets a timer if an offer will be ready later. */
export function readyOffer(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
): Offer | undefined {
  const withoutPolicy = state.config.gpuSharing === 'plain' ? plainOffer : offerOfRevision3;
  const offer = (state.lendsMemory ? chosenOffer : withoutPolicy)(state, cell, candidates);
  if (offer === 'wait') {
    cell.deferredAt = state.now;
    return undefined;
  }
  // A policy's 'wait' holds until the clock advances. Otherwise two cells could loop for ever, each
  // reserving a GPU and then refusing it.
  if (cell.deferredAt !== state.now) cell.deferredAt = undefined;
  backOff(state, cell, offer);
  return offer && isDueElseWake(state, offer.candidate.host, offer.readyAt) ? offer : undefined;
}

/** Whether the cell should rather have an idle GPU on a host without a replica of its kernel. */
export function wantsOtherHost(
  state: State,
  cell: Execution,
  candidates: readonly Candidate[],
  offer: Offer | undefined,
): boolean {
  const { pinned, replicas, stays } = state.sessions[cell.session]!;
  if (!state.policy.migrates || state.up.length <= replicas.length || cell.migrations > 0)
    return false;
  if (isDeferred(cell) || pinned || candidates.some(({ proc }) => !proc.canRestart)) return false;
  if (replicas.some((each) => each.state === 'recovering')) return false;
  if (offer === undefined)
    return isDueElseWake(state, candidates[0]!.host, leaveAt(state, cell, candidates));
  if (stays !== undefined || !hasBuiltInChoice(state)) return false;
  const { candidate } = offer;
  return hasCuda(candidate.proc)
    ? isWorthLeaving(state, cell, candidate)
    : longCellsOn(state, candidate.host, candidate.gpu) > 0;
}
