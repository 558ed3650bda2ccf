/** Prints the events and allocated bytes per cell of every built-in policy, as JSON. */
import { GCProfiler, getHeapStatistics } from 'node:v8';
import { resolveConfig } from '../../core/config/config.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { simulate } from '../../sim/simulate.ts';
import { clusterFor, dayOf } from './sized-day.ts';

const SIZES = [30, 300];
const UNTIL_MS = 3 * 3_600_000;

const traces = SIZES.map(dayOf);
const counts: Record<string, number> = {};
for (const policy of Object.values(POLICIES)) {
  // The first run is repeated, so that the bytes of compiled code do not count.
  for (const at of [0, ...SIZES.keys()]) {
    const size = SIZES[at]!;
    const config = resolveConfig(policy.defaults, {
      ...clusterFor(policy.name, size),
      untilMs: UNTIL_MS,
    });
    const profiler = new GCProfiler();
    profiler.start();
    const before = getHeapStatistics().used_heap_size;
    const { events, summary } = await simulate({ trace: traces[at]!, policy, config });
    let bytes = getHeapStatistics().used_heap_size - before;
    for (const { beforeGC, afterGC } of profiler.stop().statistics)
      bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    const cells = Number(summary['cells']);
    counts[`${policy.name}, ${size} notebooks: events`] = events / cells;
    counts[`${policy.name}, ${size} notebooks: bytes`] = bytes / cells;
  }
}
console.log(JSON.stringify(counts));
