import { type Execution, hasRunInProgress } from '../state/execution.ts';
import { hasCudaStarted, processInContainer } from '../state/gpu.ts';
import type { Host } from '../state/host.ts';
import type { SchedulerState } from '../state/state.ts';
import { fairShareUserOf } from '../state/user-fair-share.ts';

/** Paces jobs on shared GPUs. Nobody repeats a failed job, so a sweep measures before it adds one. */

/** A job has been measured once its memory has not grown for this long. */
const STEADY_MS = 10_000;
/** A sweep waits at most this long for a job to start CUDA and stop growing. */
export const MAX_SWEEP_MEASURING_MS = 600_000;
/** More jobs of one user would only slow each other and notebooks, and fill the host's memory. */
export const MAX_USER_JOBS_PER_GPU = 4;

/** The memory of the largest job of the same sweep that is under way; 0 if none has any. */
export function largestSweepJobMb(
  { executions, hosts }: SchedulerState,
  { sharing }: Execution,
): number {
  const sweep = sharing?.sweep;
  if (sweep === undefined) return 0;
  const siblings = executions.slots.filter(
    (each) => each.sharing?.sweep === sweep && hasRunInProgress(each),
  );
  return Math.max(
    0,
    ...siblings.map((each) => processInContainer(hosts[each.ranOn]!, each.container)?.keptMb ?? 0),
  );
}

/** When the job may join its user's jobs on this GPU; Infinity while there are too many. */
export function sweepJobMayStartAt(
  state: SchedulerState,
  job: Execution,
  host: Host,
  gpu: number,
): number {
  const sweep = job.sharing?.sweep;
  if (sweep === undefined || job.state === 'suspended') return state.now;
  const user = fairShareUserOf(state.sessions[job.session]!);
  const jobs = state
    .runs!.on(host.id)
    .filter(
      (each) =>
        each.sharing?.sweep !== undefined &&
        each.sharedDevice === gpu &&
        fairShareUserOf(state.sessions[each.session]!) === user,
    );
  if (jobs.length >= MAX_USER_JOBS_PER_GPU) return Infinity;
  const siblings = jobs.filter(({ sharing }) => sharing?.sweep === sweep);
  return Math.max(state.now, ...siblings.map((each) => measuredAt(host, each)));
}

function measuredAt(host: Host, { container, executedAt }: Execution): number {
  const proc = processInContainer(host, container);
  const steadyAt = hasCudaStarted(proc) ? (proc!.grewAt ?? executedAt) + STEADY_MS : Infinity;
  return Math.min(steadyAt, executedAt + MAX_SWEEP_MEASURING_MS);
}
