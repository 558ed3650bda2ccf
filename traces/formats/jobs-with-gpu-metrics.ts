import { NbosError } from '../../core/errors.ts';
import type { Trace } from '../native/trace.ts';
import { TraceBuilder } from '../native/trace-builder.ts';
import {
  isUnassigned,
  MAX_GAP_INTERVALS,
  readUtilisation,
  warnOfUnmatchedGpuActivity,
} from './dcgm.ts';
import type { LabelLookup } from './dcgm-hardware.ts';
import { importMetricsOnly } from './gpu-metrics-importer.ts';
import type { TraceFormat } from './import-options.ts';
import type { ImportContext, ImportResult } from './importer.ts';
import { addSampledSession, splitAtGaps } from './sampled-sessions.ts';

/** How to read a job's id from the labels of a DCGM time series. */
interface JobLabels {
  readonly idOf: (label: LabelLookup) => string;
  readonly expected: string;
}

const SLURM: JobLabels = {
  idOf: (label) => label('hpc_job'),
  expected: 'a label hpc_job with the job id (for job arrays, export JobIDRaw instead of JobID)',
};

export const JOB_METRIC_LABELS_BY_FORMAT: Partial<Record<TraceFormat, JobLabels>> = {
  sacct: SLURM,
  'sacct-json': SLURM,
  'slurm-db': SLURM,
  kubernetes: {
    idOf(label) {
      const pod = label('exported_pod') || label('pod');
      return pod && `${label('exported_namespace') || label('namespace')}/${pod}`;
    },
    expected: 'the labels namespace and pod',
  },
};

/**
 * Turns each job into a session whose cells are the periods in which its GPUs were busy. All times
 * come from the samples, because sacct prints local times without a zone.
 * @throws NbosError trace-empty, and as `readUtilisation`
 */
export async function jobsToMeasuredSessions(
  context: ImportContext,
  jobs: Trace,
  { idOf, expected }: JobLabels,
): Promise<ImportResult> {
  const { notes, options, name, source, licence } = context;
  const use = await readUtilisation(context, idOf);
  const { samples, memory, owners, orders, shares, site } = use;
  if (owners.every(isUnassigned)) return importMetricsOnly(context, expected);
  const { intervalMs } = site;
  const time = samples.timeMs.data;
  const orderOf = new Map(owners.map((owner, at) => [owner, orders[at]!]));
  const isUsed = new Uint8Array(samples.timeMs.length);
  const builder = new TraceBuilder();
  let unmeasured = 0;
  for (const [job, id] of jobs.sessions.ids.entries()) {
    // Strip the attempt suffix (#2, #3 …): all attempts of a requeued job have one id in the
    // metrics.
    const owner = id.replace(/#\d+$/, '');
    const order = orderOf.get(owner) ?? new Uint32Array();
    const { gpuMillis } = jobs.shapes[jobs.sessions.shape[job]!]!;
    if (order.length === 0 && gpuMillis > 0) {
      notes.add('jobs-unmeasured', 'jobs without samples, weighed as if always busy', `"${id}"`);
      unmeasured += gpuMillis * jobs.cells.durationMs[jobs.sessions.firstCell[job]!]!;
    }
    // Skip a requeued job whose GPU samples were already imported with its first attempt. Also skip
    // jobs that request no GPU: the DCGM exporter's own pod is one, and would otherwise get the
    // samples of all unassigned GPUs, which Prometheus labels with that pod.
    if (gpuMillis === 0 || isUsed[order[0]!] === 1) continue;
    const user = jobs.users[jobs.sessions.user[job]!]!;
    for (const [part, own] of splitAtGaps(order, time, MAX_GAP_INTERVALS * intervalMs).entries()) {
      if (part > 0)
        notes.add('metrics-gap', "gaps in a job's samples, taken as restarts", `"${id}"`);
      const [startMs, endMs] = [time[own[0]!]!, time[own.at(-1)!]! + intervalMs];
      const span = { id: part === 0 ? id : `${id}#${part + 1}`, user, startMs, endMs };
      const gpuMemoryMb = memory.peakMb(owner, span);
      addSampledSession(
        builder,
        options,
        { samples, own, intervalMs, shares },
        { ...span, gpuMemoryMb, partition: jobs.sessions.partition?.[job] },
      );
    }
    for (const i of order) isUsed[i] = 1;
  }
  if (builder.sessionCount === 0)
    throw new NbosError(
      'trace-empty',
      `${options.gpuMetrics}: no sample belongs to a job of ${context.path}; found GPUs of ` +
        owners.slice(1, 4).join(', '),
      `Expected the same days in both files, and ${expected}.`,
    );
  // Warnings about the job log state what share of the GPU-hours they affect. Compute these shares
  // now, from the hours for which jobs held GPUs; the returned trace has only busy hours.
  notes.weigh(jobs);
  notes.concerns('jobs-unmeasured', 'dropped', unmeasured);
  const surveyed = warnOfUnmatchedGpuActivity(context, use, isUsed, 'jobs');
  return { trace: builder.build({ name, source, licence, rebase: true }), site: surveyed };
}
