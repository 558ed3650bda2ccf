import type { IdleGpuState } from '../state/idle-gpu-state.ts';
import type { MemoryBookingRules } from '../state/memory-booking-rules.ts';
import { gpuUseOf } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';

/** What people know of their GPU memory under plain sharing: each notebook's highest use so far. */

/** After an out-of-memory error, a person looks for room before this many cells. */
const CAREFUL_RUNS = 3;

function peakMbOf({ peakMb = 0, keptMb, cards }: IdleGpuState): number {
  return Math.max(peakMb, Math.ceil(keptMb / Math.max(1, cards.length)));
}

export const PLAIN_SHARING_MEMORY_RULES: MemoryBookingRules<SchedulerState> = {
  claimOf({ sessions }, cell) {
    const { peakMb, roomyRuns } = gpuUseOf(sessions[cell.session]!);
    return { needMb: roomyRuns > 0 ? peakMb : 0, spareMb: 0 };
  },
  sizeMb: ({ peakMb }) => peakMb,
  wantsLargest: () => false,
  rebook: () => -1,
  knows: ({ peakMb }, _proc, kept) => peakMb === peakMbOf(kept),
  observed({ sessions }, proc, kept) {
    gpuUseOf(sessions[proc.session]!).peakMb = peakMbOf(kept);
  },
  started(use) {
    use.earlierPeakMb = use.peakMb;
    use.roomyRuns = Math.max(0, use.roomyRuns - 1);
  },
  ended(use, _proc, keeps) {
    use.peakMb = keeps?.peakMb ?? use.peakMb;
    // `roomyRuns` equals CAREFUL_RUNS only if the cell that just ended ran out of memory.
    if (use.roomyRuns < CAREFUL_RUNS && use.peakMb > use.earlierPeakMb) use.roomyRuns = 0;
  },
  exhausted(use) {
    use.roomyRuns = CAREFUL_RUNS;
  },
  reset(use) {
    use.peakMb = 0;
    use.earlierPeakMb = 0;
  },
};
