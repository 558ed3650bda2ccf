import type { CellRunWithCount } from './notebook.ts';

/** Runs that one person made in one kernel, in the order of time and without overlaps. */
export type WorkSession = readonly CellRunWithCount[];

/**
 * Divides the runs of one notebook into sittings. A sitting ends where another account takes over,
 * where the execution count falls because the kernel was restarted, or at a pause above `gapMs`.
 */
export function splitIntoWorkSessions(
  runs: readonly CellRunWithCount[],
  gapMs: number,
): WorkSession[] {
  const sittings: CellRunWithCount[][] = [];
  // Sort by the end: for Run All, older versions of Colab give all cells nearly the same start.
  const inOrder = runs.toSorted((a, b) => a.endMs - b.endMs || (a.count ?? 0) - (b.count ?? 0));
  for (const run of inOrder) {
    const previous = sittings.at(-1)?.at(-1);
    // A kernel runs one cell at a time. Any overlap was spent waiting for the previous cell.
    const own = { ...run, startMs: Math.max(run.startMs, previous?.endMs ?? 0) };
    if (previous !== undefined && follows(run, previous, gapMs)) sittings.at(-1)!.push(own);
    else sittings.push([own]);
  }
  return sittings;
}

function follows(run: CellRunWithCount, previous: CellRunWithCount, gapMs: number): boolean {
  const pauseMs = run.startMs - previous.endMs;
  // No restart fits between two runs that touch, whatever their counts say.
  const isRestarted = pauseMs > 0 && (run.count ?? Infinity) < (previous.count ?? 0);
  return run.account === previous.account && !isRestarted && pauseMs <= gapMs;
}

/** The number of runs that the execution counts prove, including those that were overwritten. */
export function runCountFromCounters(sitting: WorkSession): number {
  const counts = sitting.flatMap(({ count }) => count ?? []);
  return Math.max(sitting.length, (counts.at(-1) ?? 0) - (counts[0] ?? 0) + 1);
}
