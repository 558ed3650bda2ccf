import type { CpuAndMemory } from './job-resources.ts';

/** What a simulation needs to queue a job of `nbos run` as its site did. Part of the journal. */
export interface RecordedJob {
  /** the time from the job's submission until it got this kernel; 0 for a retry */
  readonly queuedMs: number;
  readonly cpus?: number | undefined;
  readonly memoryMb?: number | undefined;
  /** its time limit, which is the scheduler's estimate of its run time */
  readonly timeMs?: number | undefined;
  readonly background: boolean;
  readonly sharesGpu: boolean;
  /** the most cores and memory that a host of the site had */
  readonly machine: CpuAndMemory;
  /** the value of the site's option `jobsInLine` */
  readonly jobsInLine: number;
}
