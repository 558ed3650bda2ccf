import { priorityOf, standingOf } from '../fair-share/ranks.ts';
import { type Consent, givesWayAtOnce, holdsGpus, verdictFor } from '../fair-share/time-slices.ts';
import { roomToSuspendMb } from '../gpus/parking.ts';
import { processWith } from '../gpus/processes.ts';
import type { Execution } from '../state/execution.ts';
import { processIn, type TrackedProcess } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { State } from '../state/state.ts';

export interface Victims {
  readonly victims: readonly Execution[];
  /** true if all of them may be suspended now */
  readonly isDue: boolean;
}

/** The cells to suspend for a waiting cell, and the GPUs to keep for it meanwhile. */
export interface Preemption extends Victims {
  readonly host: Host;
  /** a bit set */
  readonly gpus: number;
}

/**
 * Finds a minimal set of `cells` to suspend so that the claimant fits, preferring cells of the
 * heaviest users. Undefined if no allowed set frees enough.
 */
export function fewestVictims(
  state: State,
  claimant: Execution,
  cells: readonly Execution[],
  min: Consent,
  fitsWithout: (victims: readonly Execution[]) => boolean,
): Victims | undefined {
  const willing: Execution[] = [];
  const due: Execution[] = [];
  for (const each of cells) {
    if (!holdsGpus(each)) continue;
    const verdict = verdictFor(state, each, claimant, min);
    if (verdict !== 'never') willing.push(each);
    if (verdict === 'now') due.push(each);
  }
  const isDue = fitsWithout(due);
  if (!isDue && (willing.length === due.length || !fitsWithout(willing))) return undefined;
  let victims = (isDue ? due : willing).sort((a, b) => bySacrifice(state, a, b));
  for (const spared of victims.toReversed()) {
    const others = victims.filter((each) => each !== spared);
    if (fitsWithout(others)) victims = others;
  }
  if (isDue && !fitIntoHostMemory(state, victims, claimant)) return undefined;
  return { victims, isDue };
}

/** The host would refuse the last of several victims, after the others had been suspended. */
function fitIntoHostMemory(
  state: State,
  victims: readonly Execution[],
  claimant: Execution,
): boolean {
  if (victims.length < 2 || victims.every((each) => each.state === 'suspending')) return true;
  const host = state.hosts[victims[0]!.host]!;
  const sizeMb = ({ container }: Execution): number => processIn(host, container)?.keptMb ?? 0;
  const leavingMb = claimant.state === 'suspended' ? sizeMb(claimant) : 0;
  return (
    victims.reduce((sum, each) => sum + sizeMb(each), 0) <= roomToSuspendMb(state, host) + leavingMb
  );
}

/** The host's processes as they would be once the victims are suspended. */
export function processesWithout(
  _state: State,
  host: Host,
  victims: readonly Execution[],
): TrackedProcess[] {
  return host.processes.map((each) =>
    victims.some(({ container }) => container === each.container)
      ? processWith(each, {
          state: 'parked',
          claim: undefined,
          canRestart: false,
        })
      : each,
  );
}

function bySacrifice(state: State, a: Execution, b: Execution): number {
  return (
    Number(b.state === 'suspending') - Number(a.state === 'suspending') ||
    Number(givesWayAtOnce(b)) - Number(givesWayAtOnce(a)) ||
    priorityOf(state, a) - priorityOf(state, b) ||
    standingOf(state, b) - standingOf(state, a) ||
    a.id - b.id
  );
}
