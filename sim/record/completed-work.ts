import { formatDuration } from '../../core/config/duration.ts';
import { formatInUnit, summaryValue, workGpuHours } from './measures.ts';
import type { RunSummary } from './summary.ts';

/** Two runs whose completed work differs by more than this share have not done the same work. */
const SAME_WORK = 0.01;
/**
 * A finished run counts as late only if it overran the trace by more than this fraction of the
 * trace's length, because a policy with a container for each cell always ends slightly after the
 * trace. An unfinished run counts as late if more than this fraction of its work was left.
 */
const LATE = 0.1;
/**
 * A finished run counts as late only if more than this fraction of its work remained at the trace's
 * end.
 */
const LEFT = 0.01;

/** Whether two runs completed nearly the same work, so that their costs can be compared. */
export function isSameWork(run: RunSummary, baseline: RunSummary): boolean {
  const completed = (summary: RunSummary): number => summaryValue(summary, 'completed');
  return [workGpuHours, completed].every(
    (of) => Math.abs(of(run) - of(baseline)) <= SAME_WORK * of(baseline),
  );
}

/** A remark for reports that a policy finished the trace's work late, or left some undone. */
export interface WorkRemark {
  readonly kind: 'late' | 'undone';
  /** short answer, for a table cell, to whether the policy kept up with the trace */
  readonly short: string;
  /**
   * the full remark, worded to follow the policy's name, as in "could not keep up with the trace"
   */
  readonly text: string;
}

/** Remarks on work that finished late or not at all. Usually there are none. */
export function workRemarks(run: RunSummary): WorkRemark[] {
  const of = (column: string): number => summaryValue(run, column);
  const remarks: WorkRemark[] = [];
  const endMs = of('trace_end_ms');
  const lateMs = of('done_ms') - endMs;
  const isFinished = of('unfinished') === 0;
  const left =
    1 - workGpuHours(run, 'trace_end_') / (isFinished ? workGpuHours(run) : of('oracle_gpu_hours'));
  const share = formatInUnit(left, 'share');
  if (isFinished && left > LEFT && lateMs > LATE * endMs)
    remarks.push({
      kind: 'late',
      short: `no, ${formatDuration(lateMs)} late`,
      text:
        `could not keep up with the trace: when it ended, ${share} of the work was left, ` +
        `which took ${formatDuration(lateMs)} more`,
    });
  if (!isFinished && left > LATE)
    remarks.push({
      kind: 'late',
      short: `no, ${share} left`,
      text:
        `could not keep up with the trace: after ${formatDuration(endMs)}, ` +
        `${share} of the work due by then was left`,
    });
  // If the user's time limit stopped the run, do not blame the policy for unfinished cells.
  const wasCut = lateMs === 0;
  const states = ['aborted', 'rejected', ...(wasCut ? [] : ['unfinished'])];
  const parts = states.filter((state) => of(state) > 0).map((state) => `${run[state]} ${state}`);
  if (parts.length > 0)
    remarks.push({
      kind: 'undone',
      short: `no, ${parts.join(', ')}`,
      text: `did not complete all ${run['cells']} ${isFinished ? 'cells' : 'cells submitted so far'}: ${parts.join(', ')}`,
    });
  return remarks;
}
