import { NbosError } from '../../../../core/errors.ts';
import { HOST_SHORTAGE_HINT, HostShortageError } from '../../../protocol/api/host-shortage.ts';
import type { LiveKernel } from '../kernels/kernel.ts';

/** Errors that tell the user why a kernel could not be started. */

/** The error for a kernel start whose client has disconnected or timed out. */
export function startAbandonedError({ id }: LiveKernel): NbosError {
  return new NbosError('request-refused', `nobody waits for kernel ${id} any more`);
}

export function gatewayEndedError(): NbosError {
  return new NbosError('request-refused', 'the gateway was shut down');
}

export function kernelShutDownError({ id }: LiveKernel): NbosError {
  return new NbosError('kernel-failed', `kernel ${id} was shut down`);
}

export function startFailedError({ life: { lastFailure }, meta }: LiveKernel): NbosError {
  // JupyterLab shows only the message, so the advice is a part of it.
  if (meta.isOwnSpec) {
    const advice =
      meta.language === 'python'
        ? ` It needs ipykernel: ${meta.argv[0]} -m pip install ipykernel`
        : '';
    return new NbosError(
      'request-invalid',
      `Your kernel ${meta.spec} did not start.${advice} (${lastFailure})`,
    );
  }
  return new NbosError(
    'kernel-failed',
    lastFailure,
    'Run `nbos doctor` on the hosts: it checks their Python, images and data sets.',
  );
}

/** The error for a kernel of which no replica became ready within `ms`. */
export function startTimeoutError(kernel: LiveKernel, ms: number): NbosError {
  const failure = kernel.life.refusal || kernel.life.lastFailure || kernel.startFailure;
  const why = failure === '' ? '' : `: ${failure}`;
  return new NbosError(
    'kernel-failed',
    `no replica of kernel ${kernel.id} answered within ${ms} ms${why}`,
    '`nbos status --raft` shows its replicas and hosts.',
  );
}

export function tooFewHostsError(shortage: string): NbosError {
  return new HostShortageError(`the kernel ${shortage}`, HOST_SHORTAGE_HINT);
}
