// The policy `fairPolicy` with shared GPUs: cells run side by side while their memory fits, and
// take turns only when it does not.
import { minBy } from '../min-by.ts';
import { fairPolicy } from './fair.ts';
import type { GpuOffer, GpuRequest, Policy, ProcessView } from './policy.ts';

/** A cell that has run this long is expected to go on for long. */
export const LONG_CELL_MS = 60_000;
/**
 * A notebook of unknown size avoids GPUs with under this share of the emptiest GPU's free memory.
 */
const ROOMY_SHARE = 2 / 3;

export const sharedPolicy = {
  ...fairPolicy,
  name: 'shared',
  summary: 'as fair, but cells share a GPU while their memory fits',
  defaults: { ...fairPolicy.defaults, gpuSharing: 'managed' },
  gpu,
  giveWay: (a: Pick<ProcessView, 'turn'>, b: Pick<ProcessView, 'turn'>): number => a.turn - b.turn,
} satisfies Policy;

/**
 * Marks the hooks of the policy `sharedPolicy`. A policy file inherits them from its own copy of
 * this module, so they cannot be recognised by identity.
 */
export const SHARED_POLICY_HOOK_MARK = Symbol.for('notebookos.shared');
for (const name of ['executor', 'gpu', 'giveWay'] as const)
  Object.defineProperty(sharedPolicy[name], SHARED_POLICY_HOOK_MARK, { value: name });

/** Chooses a cell's GPU: the notebook's current GPU, unless moving to an idle GPU saves time. */
function gpu(offers: readonly GpuOffer[], cell: GpuRequest): GpuOffer {
  const home = best(
    offers.filter(({ isMove }) => !isMove),
    cell,
  );
  if (home === undefined) return best(offers, cell)!;
  if (cell.usualRunMs < LONG_CELL_MS) return home;
  const gainMs = Math.min(cell.usualRunMs, home.busyMs);
  const calm = offers.filter(
    (each) => each.isMove && each.ends + cellsOn(each) === 0 && each.moveMs < gainMs,
  );
  return best(calm, cell) ?? home;
}

function best(offers: readonly GpuOffer[], cell: GpuRequest): GpuOffer | undefined {
  const roomyMb = ROOMY_SHARE * Math.max(...offers.map(({ likelyFreeMb }) => likelyFreeMb));
  // An out-of-memory error costs more than a slow cell, so free memory ranks above low load. Once
  // all GPUs are half full, memory that idle notebooks can give up also counts as free.
  const isTight = offers.every((each) => each.isSmall || 2 * each.likelyFreeMb < each.memoryMb);
  const isCramped = (each: GpuOffer): boolean =>
    (each.isSmall || cell.neededMb === 0) &&
    roomyMb > 0 &&
    each.likelyFreeMb + (isTight ? yieldingMb(each) : 0) < roomyMb;
  // Idle notebooks make room for a newcomer that grows, but outside programs do not.
  const freeableMb = Math.max(...offers.map((each) => each.freeMb + yieldingMb(each)));
  const isTakenFromOutside = ({ memoryMb, outsideMb = 0 }: GpuOffer): boolean =>
    cell.neededMb === 0 && memoryMb - outsideMb < ROOMY_SHARE * Math.min(memoryMb, freeableMb);
  return minBy(offers, (each) => [
    Number(cell.prefersLast && !each.isLast),
    Number(each.ends > 0),
    Number(isTakenFromOutside(each)),
    Number(isCramped(each)),
    each.longCells,
    -each.likelyFreeMb,
    cellsOn(each),
    Number(!each.isLast),
  ]);
}

function cellsOn({ processes }: GpuOffer): number {
  return processes.filter(({ state }) => state === 'running' || state === 'suspended').length;
}

/** The memory that idle processes can free without being ended. */
function yieldingMb({ processes }: GpuOffer): number {
  const idle = processes.filter(({ state }) => state === 'idle');
  return idle.reduce((sum, each) => sum + (each.canPark ? each.memoryMb : each.cacheMb), 0);
}
