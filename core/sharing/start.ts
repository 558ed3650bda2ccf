import type { Execution } from '../state/execution.ts';
import { hasCuda } from '../state/gpu.ts';
import type { State } from '../state/state.ts';
import { bestOffer, isWorthLeaving, leaveAt, type Offer } from './offers.ts';
import { longCellsOn, type Place } from './places.ts';
import { plainOffer } from './plain.ts';
import { hasCome } from './review.ts';

/** The offer that lets the cell start now, if any. Sets a timer if an offer will be ready later. */
export function readyOffer(
  state: State,
  cell: Execution,
  places: readonly Place[],
): Offer | undefined {
  const offer = (state.config.gpuSharing === 'plain' ? plainOffer : bestOffer)(state, cell, places);
  return offer && hasCome(state, offer.place.host, offer.readyAt) ? offer : undefined;
}

/** Whether the cell should rather have an idle GPU on a host without a replica of its kernel. */
export function wantsOtherHost(
  state: State,
  cell: Execution,
  places: readonly Place[],
  offer: Offer | undefined,
): boolean {
  const { pinned, replicas, stays } = state.sessions[cell.session]!;
  if (!state.policy.migrates || state.up.length <= replicas.length || cell.migrations > 0)
    return false;
  if (pinned || places.some(({ proc }) => !proc.canRestart)) return false;
  if (replicas.some((each) => each.state === 'recovering')) return false;
  if (offer === undefined) return hasCome(state, places[0]!.host, leaveAt(state, cell, places));
  if (stays !== undefined) return false;
  const { place } = offer;
  return hasCuda(place.proc)
    ? isWorthLeaving(state, cell, place)
    : longCellsOn(state, place.host, place.gpu) > 0;
}
