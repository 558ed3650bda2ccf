import { suspend } from '../cells/suspension.ts';
import { planHandover } from '../gpus/handover.ts';
import { gpuHostOf } from '../gpus/keeping.ts';
import { leastBy } from '../least-by.ts';
import { claimOf } from '../sharing/need.ts';
import { leaveAt } from '../sharing/offers.ts';
import { cellsOn, type Place, sizeMb } from '../sharing/places.ts';
import { evictionAt, overflowsAt } from '../sharing/thrashing.ts';
import type { Execution } from '../state/execution.ts';
import type { Gpu } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import { markHost } from '../state/marks.ts';
import type { State } from '../state/state.ts';
import { standingOf } from './ranks.ts';
import { bySacrifice, type Consent, mostMbOf, verdictFor } from './victims.ts';

/**
 * Turns on shared GPUs. A cell for which no GPU has memory reserves one GPU, instead of a whole
 * host, and suspends as few of that GPU's cells as possible.
 */

/** The waiting cell for which each GPU is kept. */
export type GpuClaims = Map<Gpu, Execution>;

interface GpuClaim {
  readonly place: Place;
  readonly victims: readonly Execution[];
  /** true if all `victims` may be suspended now */
  readonly isDue: boolean;
}

/**
 * Adds the cheapest claim among `places` to `claims`, and suspends the cells in its way if that is
 * due. Returns the claimed GPU's host.
 */
export function claimSharedGpu(
  state: State,
  claimant: Execution,
  places: readonly Place[],
  claims: GpuClaims,
  least: Consent,
): Host | undefined {
  const mayMove = leaveAt(state, claimant, places) <= state.now;
  const overflows = overflowsAt(state, claimant, places);
  const possible = places
    .filter((_, index) => (overflows[index] ?? 0) <= state.now)
    .filter(({ host, gpu, isMove }) => !claims.has(host.gpus[gpu]!) && (mayMove || !isMove))
    .flatMap((place) => claimOn(state, claimant, place, least) ?? []);
  const best = leastBy(possible, ({ place, victims, isDue }) => [
    Number(!isDue),
    victims.filter((each) => each.state === 'running').length,
    Number(place.isMove),
    cellsOn(state, place.host, place.gpu).length,
    -Math.min(...victims.map((each) => standingOf(state, each))),
  ]);
  if (best === undefined) return undefined;
  claims.set(best.place.host.gpus[best.place.gpu]!, claimant);
  for (const victim of best.isDue ? best.victims : [])
    if (victim.state === 'running') suspend(state, victim, mostMbOf(state, victim, claimant));
  return best.place.host;
}

function claimOn(
  state: State,
  claimant: Execution,
  place: Place,
  least: Consent,
): GpuClaim | undefined {
  const running = cellsOn(state, place.host, place.gpu).filter(
    (each) => each.state !== 'suspended',
  );
  const verdicts = running.map((each) => verdictFor(state, each, claimant, least));
  const willing = running.filter((_, at) => verdicts[at] !== 'never');
  const due = running.filter((_, at) => verdicts[at] === 'now');
  const isUnreserved =
    place.host.gpus[place.gpu]!.reservedFor === -1 && place.host.reservedFor === -1;
  if (willing.length === 0 && isUnreserved) return undefined;
  const fits = (victims: readonly Execution[]): boolean =>
    running.every((each) => each.claim !== undefined || victims.includes(each)) &&
    fitsWithout(state, claimant, place, victims);
  const isDue = fits(due);
  if (!isDue && (willing.length === due.length || !fits(willing))) return undefined;
  let victims = (isDue ? due : willing).sort((a, b) => bySacrifice(state, a, b));
  for (const spared of victims.toReversed()) {
    const others = victims.filter((each) => each !== spared);
    if (fits(others)) victims = others;
  }
  return victims.length === 0 && isUnreserved ? undefined : { place, victims, isDue };
}

/** Whether the cell could start at once if the cells `victims` were suspended. */
function fitsWithout(
  state: State,
  claimant: Execution,
  place: Place,
  victims: readonly Execution[],
): boolean {
  const processes = place.host.processes.map((each) =>
    victims.some(({ container }) => container === each.container)
      ? { ...each, state: 'parked' as const, claim: undefined }
      : each,
  );
  const host = { ...gpuHostOf(state, place.host), processes };
  const plan = planHandover(host, place.proc, [place.gpu], claimOf(state, claimant, sizeMb(place)));
  return plan.blockers.length === 0 && evictionAt(state, claimant, place, plan) <= state.now;
}

/** Replaces all reservations of GPUs by `claims`. */
export function reserveGpus(state: State, claims: GpuClaims): void {
  if (claims.size + state.reservedGpus === 0) return;
  state.reservedGpus = claims.size;
  for (const id of [...state.up, ...state.draining])
    for (const gpu of state.hosts[id]!.gpus) {
      const claimant = claims.get(gpu)?.id ?? -1;
      if (gpu.reservedFor !== claimant) markHost(state, id);
      gpu.reservedFor = claimant;
    }
}
