import { createHash } from 'node:crypto';
import { isShareable } from '../../../core/state/gpu.ts';
import type { ControlPlane } from '../control/control-plane.ts';
import type { JobRecord, JobRequest } from './job-record.ts';

/**
 * Whether a new job with `gpus` GPUs shares like a cell. A whole number that the user has given
 * asks for whole GPUs, but JupyterLab's terminal has no other way to ask for one.
 */
export function jobSharesGpu(
  { loop }: ControlPlane,
  request: JobRequest & Pick<JobRecord, 'labName'>,
  gpus: number,
): boolean {
  const { sharesGpus, hosts } = loop.core.state;
  if (!sharesGpus || gpus === 0 || gpus > 1) return false;
  // A terminal that shares may stay for weeks, which it must not do on a GPU that is lent whole.
  if (request.labName !== undefined)
    return hosts.some((host) => host.state === 'up' && host.gpus.some(isShareable));
  return gpus < 1 || request.gpus === undefined;
}

/** Equal for one user's jobs whose commands differ only in numbers, options or parameters. */
export function parameterSweepKey({
  user,
  kind,
  command,
}: Pick<JobRecord, 'user' | 'kind' | 'command'>): string {
  const script = command.findIndex((word) => /\.(py|sh)$/.test(word));
  const option = command.findIndex((word) => word.startsWith('--'));
  const words = kind === 'notebook' ? 1 : script + 1 || (option === -1 ? command.length : option);
  const program = command
    .slice(0, words)
    .join(' ')
    .replace(/[\d.]+/g, '');
  return createHash('sha256').update(`${user.id}\0${program}`).digest('hex').slice(0, 16);
}
