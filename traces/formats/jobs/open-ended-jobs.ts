import type { ImportNoteList } from '../../native/import-notes.ts';
import type { JobRows } from './job-rows.ts';
import type { TimeUnitChoice } from './time-unit-guesses.ts';

/**
 * Tracks the jobs that lack a start or an end time, and their GPU time. Times are stored in the job
 * table's own units; `report` converts them to ms.
 */
export class OpenEndedJobs {
  /** the latest time in any row, taken as the end of the log */
  latest = 0;
  /** indexes of the imported jobs that began before the log starts or still ran when it ends */
  readonly #partial: number[] = [];
  readonly #outliving: number[] = [];
  /**
   * Running totals for estimating the GPU time of jobs that the import skipped. `gpuMillis` sums
   * the milli-GPUs of jobs that never ended, and `starts` sums their milli-GPUs × start time.
   * `runs` sums milli-GPUs × run time over the skipped jobs whose run time or time limit is known.
   */
  readonly #lost = { gpuMillis: 0, starts: 0, runs: 0 };
  /**
   * Total milli-GPUs of the skipped jobs with unknown run time, which are assumed to run as long as
   * the average job.
   */
  #untimedGpuMillis = 0;

  /** Records that job number `job` lies only partly within the log. */
  keep(job: number): void {
    this.#partial.push(job);
  }

  /**
   * Records a job that was still running when the log ended. The caller stores the job's start time
   * in `JobRows.duration`, and `close` later replaces that value with the run time.
   */
  keepToEnd(job: number): void {
    this.#partial.push(job);
    this.#outliving.push(job);
  }

  /**
   * Records a skipped job. `run` is its run time, or NaN if the job never ended; `start` is NaN if
   * the job never began.
   */
  leaveOut(gpuMillis: number, start: number, run: number): void {
    if (run >= 0) this.#lost.runs += gpuMillis * run;
    else if (start >= 0) {
      this.#lost.gpuMillis += gpuMillis;
      this.#lost.starts += gpuMillis * start;
    }
  }

  /**
   * Records a skipped job whose run time is unknown. The job's time limit, `limit`, stands in for
   * the run time, and is NaN if the table gives no limit.
   */
  leaveOutUntimed(gpuMillis: number, limit: number): void {
    if (limit > 0) this.#lost.runs += gpuMillis * limit;
    else this.#untimedGpuMillis += gpuMillis;
  }

  /** Ends the unfinished jobs at the end of the log. */
  close({ duration }: JobRows): void {
    for (const job of this.#outliving) duration.data[job] = this.latest - duration.data[job]!;
  }

  /**
   * Adds the GPU time of skipped jobs and of partly recorded jobs to the import notes about them.
   * The jobs' durations must already be converted to ms.
   */
  report(
    notes: ImportNoteList,
    { duration, shape, shapes }: JobRows,
    reading: TimeUnitChoice,
  ): void {
    const { gpuMillis, starts, runs } = this.#lost;
    const unended = Math.max(0, gpuMillis * this.latest - starts) * reading.submitMs;
    let untimed = 0;
    for (let job = 0; this.#untimedGpuMillis > 0 && job < duration.length; job++)
      untimed += (this.#untimedGpuMillis * duration.data[job]!) / duration.length;
    notes.concerns('jobs-without-times', 'dropped', unended + untimed + runs * reading.durationMs);
    let partial = 0;
    for (const job of this.#partial)
      partial += shapes.shapes[shape.data[job]!]!.gpuMillis * duration.data[job]!;
    notes.concerns('jobs-unfinished', 'cut', partial);
  }
}
