import type { NoteList } from '../../native/notes.ts';
import type { Jobs } from './jobs.ts';
import type { Reading } from './readings.ts';

/**
 * Jobs whose start or end a table lacks, and the work that they stand for. Times are as the table
 * has them until `report`.
 */
export class OpenEnds {
  /** the last moment that any row names: where the log ends */
  latest = 0;
  /** jobs that are kept though they began before the log or outlived it */
  readonly #partial: number[] = [];
  readonly #outliving: number[] = [];
  /** of jobs that are left out: sums of GPUs, of GPUs times start, and of GPUs times run time */
  readonly #lost = { gpuMillis: 0, starts: 0, runs: 0 };

  /** Job number `job` is only partly in the log. */
  keep(job: number): void {
    this.#partial.push(job);
  }

  /** Job number `job` has no end: its run time holds its start, until `close`. */
  keepToEnd(job: number): void {
    this.#partial.push(job);
    this.#outliving.push(job);
  }

  /** A job is left out. `run` is NaN for one that never ended, `start` for one that never began. */
  leaveOut(gpuMillis: number, start: number, run: number): void {
    if (run >= 0) this.#lost.runs += gpuMillis * run;
    else if (start >= 0) {
      this.#lost.gpuMillis += gpuMillis;
      this.#lost.starts += gpuMillis * start;
    }
  }

  /** Cuts the jobs without an end where the log ends. */
  close({ duration }: Jobs): void {
    for (const job of this.#outliving) duration.data[job] = this.latest - duration.data[job]!;
  }

  /** Gives the notes about these jobs their work, once the times of `jobs` are in ms. */
  report(notes: NoteList, { duration, shape, shapes }: Jobs, reading: Reading): void {
    const { gpuMillis, starts, runs } = this.#lost;
    const unended = Math.max(0, gpuMillis * this.latest - starts) * reading.submitMs;
    notes.concerns('jobs-without-times', 'dropped', unended + runs * reading.durationMs);
    let partial = 0;
    for (const job of this.#partial)
      partial += shapes.shapes[shape.data[job]!]!.gpuMillis * duration.data[job]!;
    notes.concerns('jobs-unfinished', 'cut', partial);
  }
}
