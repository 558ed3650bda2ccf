import { NbosError } from '../../../core/errors.ts';
import { hasGpusFor, jobFitsOnMachine } from '../../../core/jobs/job-resources.ts';
import { gpusText } from '../../../core/number-text.ts';
import { combineGpuTypes } from '../../../core/state/gpu-type-matching.ts';
import type { ControlPlane } from '../control/control-plane.ts';
import { resourcesOfGpus } from '../control/kernels/execute-request.ts';
import { GATEWAY_LIMITS, type GatewayLimits } from '../limits.ts';
import type { User } from '../users/known-users.ts';
import { jobRoleRulesOf } from './job-kind-rules.ts';
import type { JobRecord, JobRequest } from './job-record.ts';
import { jobTermsOf, knownMachines } from './job-terms.ts';
import { cpuAndMemoryText } from './wording.ts';

/** Refuses at submission the jobs that could never run, since an accepted job waits for ever. */

const MAX_TERMINALS = 50;

export function areJobsDisabledFor(limits: GatewayLimits, job: JobRecord): boolean {
  return limits.jobsPerUser === 0 && !jobRoleRulesOf(job).isAlwaysOffered;
}

/** The most unfinished jobs of a user, and the most finished ones that are kept. */
export function maxJobsPerUser({ jobsPerUser }: GatewayLimits): number {
  return jobsPerUser || GATEWAY_LIMITS.jobsPerUser;
}

/**
 * Fills in the site's default environment, and that environment's GPUs.
 * @throws NbosError request-invalid
 */
export async function resolveJobEnvironment(
  { kernels }: ControlPlane,
  request: JobRequest,
  user: User,
) {
  const asker = request.environment ? { user, near: request.cwd } : undefined;
  const { specs, default: usual } = await kernels.specs(asker);
  const environment = request.environment || usual;
  const names = Object.keys(specs).filter((name) => specs[name]!.spec['language'] === 'python');
  if (!names.includes(environment))
    throw new NbosError(
      'request-invalid',
      `no Python environment is called "${environment}"`,
      `Give --environment one of: ${names.join(', ')}.`,
    );
  const gpus = request.gpus ?? kernels.usualGpus(specs[environment]!);
  if (request.gpuType && gpus === 0)
    throw new NbosError('request-invalid', '--gpu-type is for a job with GPUs', 'Add --gpus 1.');
  const gpuType = combineGpuTypes(kernels.usualGpuType(specs[environment]!), request.gpuType);
  return { environment, gpuType, gpus: resourcesOfGpus(gpus).gpuMillis / 1000 };
}

/**
 * `unfinished` are the user's other unfinished jobs.
 * @throws NbosError request-invalid, quota
 */
export function assertJobAdmissible(
  controlPlane: ControlPlane,
  job: JobRecord,
  unfinished: readonly JobRecord[],
): void {
  const { limits, loop, quotas } = controlPlane;
  const { id: user } = job.user;
  if (areJobsDisabledFor(limits, job))
    throw new NbosError(
      'quota',
      'jobs are switched off on this site (jobsPerUser is 0)',
      'Use a notebook, or ask the operator.',
    );
  const { group } = jobRoleRulesOf(job);
  const open = unfinished.filter((each) => jobRoleRulesOf(each).group === group).length;
  if (group === 'terminals' && open >= MAX_TERMINALS)
    throw new NbosError('quota', `${user} has ${open} terminals: close one first`);
  if (group === 'jobs' && open >= maxJobsPerUser(limits))
    throw new NbosError(
      'quota',
      `${user} has ${open} unfinished jobs, and may have no more (jobsPerUser)`,
      'Wait for one to end, or use nbos cancel.',
    );
  if (job.background && !loop.core.state.takesTurns)
    throw new NbosError(
      'request-invalid',
      'background jobs need a policy that can suspend them',
      'Leave --background out, or ask the operator for --policy shared.',
    );
  const { most } = quotas.usageOf(user).gpus;
  if (most > 0 && job.gpus > most)
    throw new NbosError(
      'quota',
      `${user} may have ${gpusText(most)}, and this job takes ${job.gpus}`,
      `Ask for fewer with --gpus, or ask an administrator for: nbos quota ${user} --gpus N.`,
    );
  refuseTooLarge(controlPlane, job);
}

function refuseTooLarge(controlPlane: ControlPlane, record: JobRecord): void {
  const { allowance } = controlPlane;
  const job = jobTermsOf(record);
  const max = allowance.maxOnOneHost();
  if (job.gpus > max)
    throw new NbosError(
      'request-invalid',
      `${gpusText(job.gpus)} cannot be provided: no host has more than ${max}`,
      'Ask for fewer with --gpus.',
    );
  const why = allowance.whyNoType(job.gpuType ?? '', job.gpus * 1000);
  if (why !== '') throw new NbosError('request-invalid', why, 'Change --gpu-type or --gpus.');
  const able = knownMachines(controlPlane).filter((machine) => hasGpusFor(machine, job));
  if (able.length === 0 || able.some((machine) => jobFitsOnMachine(machine, job))) return;
  throw new NbosError(
    'request-invalid',
    `no host has ${cpuAndMemoryText(job)}`,
    `Lower --cpus or --memory. Hosts have ${[...new Set(able.map(cpuAndMemoryText))].join(', or ')}.`,
  );
}
