import type { NoteList } from '../../native/notes.ts';
import type { Jobs } from './jobs.ts';
import type { Reading } from './readings.ts';

/**
 * Tracks jobs that lack a start or an end, and the work that they represent. Times are in the
 * table's own units until `report`.
 */
export class OpenEnds {
  /** the latest time in any row, taken as the end of the log */
  latest = 0;
  /** jobs that are kept though they began before the log or outlived it */
  readonly #partial: number[] = [];
  readonly #outliving: number[] = [];
  /** sums over the skipped jobs: of GPUs, GPUs × start, and GPUs × run time */
  readonly #lost = { gpuMillis: 0, starts: 0, runs: 0 };
  /** GPUs of the skipped jobs that are taken to run as long as the average job */
  #untimedGpuMillis = 0;

  /** Records that job number `job` lies only partly within the log. */
  keep(job: number): void {
    this.#partial.push(job);
  }

  /** Records a job without an end. Until `close`, its `duration` entry holds its start time. */
  keepToEnd(job: number): void {
    this.#partial.push(job);
    this.#outliving.push(job);
  }

  /** Records a skipped job. `run` is NaN if it never ended, and `start` if it never began. */
  leaveOut(gpuMillis: number, start: number, run: number): void {
    if (run >= 0) this.#lost.runs += gpuMillis * run;
    else if (start >= 0) {
      this.#lost.gpuMillis += gpuMillis;
      this.#lost.starts += gpuMillis * start;
    }
  }

  /** Records a skipped job whose run time is unknown. `limit` is NaN if that is unknown too. */
  leaveOutUntimed(gpuMillis: number, limit: number): void {
    if (limit > 0) this.#lost.runs += gpuMillis * limit;
    else this.#untimedGpuMillis += gpuMillis;
  }

  /** Ends the unfinished jobs at the end of the log. */
  close({ duration }: Jobs): void {
    for (const job of this.#outliving) duration.data[job] = this.latest - duration.data[job]!;
  }

  /** Adds the affected GPU time to the notes on these jobs. `jobs` must be in ms by now. */
  report(notes: NoteList, { duration, shape, shapes }: Jobs, reading: Reading): void {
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
