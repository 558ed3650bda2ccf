import seedrandom from 'seedrandom';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';

export interface Job {
  readonly user: string;
  readonly gpus: number;
  readonly submitS: number;
  readonly runS: number;
  readonly partition?: string | undefined;
  readonly hostCount?: number | undefined;
  readonly estimateMs?: number | undefined;
}

/** As in published logs, most jobs have one GPU. */
const MIXED_SIZES = [...Array<number>(17).fill(1), 2, 4, 8];

/** Jobs of twelve users with long-tailed run times, which arrive `gapS` apart on average. */
export function drawJobs(count: number, gapS: number, sizes = MIXED_SIZES): Job[] {
  const random = seedrandom('jobs');
  const normal = (): number =>
    Math.sqrt(-2 * Math.log(1 - random())) * Math.cos(2 * Math.PI * random());
  let at = 0;
  return Array.from({ length: count }, () => {
    at -= gapS * Math.log(1 - random());
    return {
      user: `u${Math.floor(12 * random())}`,
      gpus: sizes[Math.floor(sizes.length * random())]!,
      submitS: Math.round(at),
      runS: Math.round(Math.min(40_000, 30 + Math.exp(6.8 + 1.3 * normal()))),
    };
  });
}

/** The jobs as a CSV file, to be read with `--time-unit s`. */
export function csvOfJobs(jobs: readonly Job[]): string {
  const rows = jobs.map((job, id) => `${id},${job.user},${job.gpus},${job.submitS},${job.runS}\n`);
  return `job_id,user,num_gpu,submit_time,duration\n${rows.join('')}`;
}

/** Sessions that start at once are ordered by their ids, as text. */
export function jobId(index: number): string {
  return String(index).padStart(7, '0');
}

/** A trace with one session for each job, named by `jobId`. */
export function traceOfJobs(jobs: readonly Job[]): Trace {
  const builder = new TraceBuilder();
  for (const [id, { user, gpus, submitS, runS, partition, ...ofLog }] of jobs.entries()) {
    const submitMs = 1000 * submitS;
    const durationMs = 1000 * runS;
    const about = { id: jobId(id), user, startMs: submitMs, endMs: submitMs + durationMs };
    const shape = { gpuMillis: 1000 * gpus, cpuMillis: 0, memoryMb: 0, vramMb: 0 };
    const session = builder.addSession({ ...about, partition });
    builder.addCell({ session, submitMs, durationMs, shape, ...ofLog });
  }
  return builder.build({ name: 'jobs', source: 'drawn for a test' });
}
