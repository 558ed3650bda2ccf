import { withTimeout } from '../../../../util/async/with-timeout.ts';
import type { KernelModel } from '../../control/kernels/service-interface.ts';
import { type ApiContext, HttpError } from '../../http/responses.ts';

/** A signal that aborts if the client disconnects before the response is sent. */
export function clientDisconnectSignal({ env }: ApiContext): AbortSignal {
  const { outgoing } = env;
  const gone = new AbortController();
  outgoing.once('close', () => {
    if (!outgoing.writableFinished) gone.abort();
  });
  return gone.signal;
}

/**
 * Creates a kernel with `make`, and aborts it if the client disconnects or `ms` elapses: the kernel
 * would then belong to no notebook.
 * @throws HttpError 504 after `ms`
 */
export function createKernelOrAbort(
  gone: AbortSignal,
  ms: number,
  make: (signal: AbortSignal) => Promise<KernelModel>,
): Promise<KernelModel> {
  const late = new AbortController();
  return withTimeout(make(AbortSignal.any([gone, late.signal])), ms, () => {
    late.abort();
    return kernelTimeoutError('start', ms);
  });
}

/** The 504 error for a kernel that did not start, restart or recover (`what`) within `ms`. */
export function kernelTimeoutError(what: string, ms: number): HttpError {
  return new HttpError(504, `The kernel did not ${what} within ${Math.round(ms / 1000)} s`);
}
