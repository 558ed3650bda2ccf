import type { JobMachine, JobTerms } from '../../../core/jobs/job-resources.ts';
import type { RecordedJob } from '../../../core/jobs/recorded-job.ts';
import type { ControlPlane } from '../control/control-plane.ts';
import type { LiveHost } from '../control/hosts/host-registry.ts';
import { gpuListOf } from '../control/hosts/host-type.ts';
import { jobRoleRulesOf } from './job-kind-rules.ts';
import type { JobRecord } from './job-record.ts';

/** Describes the gateway's jobs and hosts to core, which orders, places and simulates jobs. */

export function machineSpecOf(host: LiveHost | undefined): JobMachine | undefined {
  if (host?.hello === undefined) return undefined;
  const { gpus, cpuMillis, memoryMb, machine } = host.hello;
  const real = gpuListOf(host.hello);
  const gpuList = real && { ...real, gpuLabel: host.gpuLabel };
  return { gpus, gpuList, cpus: cpuMillis / 1000, memoryMb, ...machine };
}

export function knownMachines({ hosts }: ControlPlane): JobMachine[] {
  return hosts.all().flatMap((host) => machineSpecOf(host) ?? []);
}

export function jobTermsOf(record: JobRecord): JobTerms {
  const { gpus, gpuType, cpus, memoryMb, background, kind, environment } = record;
  const { isInteractive } = jobRoleRulesOf(record);
  return { gpus, gpuType, cpus, memoryMb, background, kind, environment, isInteractive };
}

/** The journal's record of a batch job whose kernel was created at `createdAt`. */
export function recordedJobOf(
  controlPlane: ControlPlane,
  record: JobRecord,
  createdAt: number,
): RecordedJob | undefined {
  const machines = knownMachines(controlPlane);
  if (jobRoleRulesOf(record).isInteractive || machines.length === 0) return undefined;
  const { cpus, memoryMb, timeMs, background, restarts, submittedAt } = record;
  return {
    queuedMs: restarts > 0 ? 0 : Math.max(0, createdAt - submittedAt),
    cpus,
    memoryMb,
    timeMs,
    background,
    sharesGpu: record.sharesGpu === true,
    machine: {
      cpus: Math.max(...machines.map((each) => each.cpus)),
      memoryMb: Math.max(...machines.map((each) => each.memoryMb)),
    },
    jobsInLine: controlPlane.limits.jobsInLine,
  };
}
