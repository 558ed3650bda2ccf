/** Prints the events and allocated bytes per cell of every built-in policy, as JSON. */
import { GCProfiler, getHeapSpaceStatistics, type HeapSpaceStatistics } from 'node:v8';
import { resolveConfig } from '../../core/config/config.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { clusterFor, dayOf } from './sized-day.ts';

const SIZES = [30, 300];
const UNTIL_MS = 3 * 3_600_000;

/** Objects are born in these spaces. The sizes of the others depend on when they are swept. */
const YOUNG_SPACES = ['new_space', 'new_large_object_space'];

function youngBytes(
  spaces: readonly Pick<HeapSpaceStatistics, 'spaceName' | 'spaceUsedSize'>[],
): number {
  return spaces
    .filter(({ spaceName }) => YOUNG_SPACES.includes(spaceName))
    .reduce((sum, { spaceUsedSize }) => sum + spaceUsedSize, 0);
}

function youngBytesNow(): number {
  return youngBytes(
    getHeapSpaceStatistics().map((space) => ({
      spaceName: space.space_name,
      spaceUsedSize: space.space_used_size,
    })),
  );
}

/** A collection between a reading and the profiler's start or stop would be counted twice. */
function collectYoung(): void {
  globalThis.gc!({ type: 'minor' });
}

const traces = SIZES.map(dayOf);
const counts: Record<string, number> = {};
for (const policy of Object.values(POLICIES)) {
  // The first run is repeated, so that one-time initialisation does not count.
  for (const at of [0, ...SIZES.keys()]) {
    const size = SIZES[at]!;
    const config = resolveConfig(policy.defaults, {
      ...clusterFor(policy.name, size),
      untilMs: UNTIL_MS,
    });
    const profiler = new GCProfiler();
    collectYoung();
    profiler.start();
    const before = youngBytesNow();
    const { events, summary } = await simulateToFolder({ trace: traces[at]!, policy, config });
    collectYoung();
    let bytes = youngBytesNow() - before;
    for (const { beforeGC, afterGC } of profiler.stop().statistics)
      bytes += youngBytes(beforeGC.heapSpaceStatistics) - youngBytes(afterGC.heapSpaceStatistics);
    const cells = Number(summary['cells']);
    counts[`${policy.name}, ${size} notebooks: events`] = events / cells;
    counts[`${policy.name}, ${size} notebooks: bytes`] = bytes / cells;
  }
}
console.log(JSON.stringify(counts));
