import { within } from '../../within.ts';
import { type ApiContext, Refusal } from '../http/responses.ts';
import type { KernelModel } from '../kernels/service.ts';

/** Aborted when the client of this request leaves before it has its answer. */
export function clientGone({ env }: ApiContext): AbortSignal {
  const { outgoing } = env;
  const gone = new AbortController();
  outgoing.once('close', () => {
    if (!outgoing.writableFinished) gone.abort();
  });
  return gone.signal;
}

/**
 * A kernel for those who wait for it. When they have left, or were told that it takes too long, it
 * would belong to no notebook: then `make` is told to give it up.
 * @throws Refusal 504 when it takes longer than `ms`
 */
export function kernelFor(
  gone: AbortSignal,
  ms: number,
  make: (signal: AbortSignal) => Promise<KernelModel>,
): Promise<KernelModel> {
  const late = new AbortController();
  return within(make(AbortSignal.any([gone, late.signal])), ms, () => {
    late.abort();
    return tooLate('start', ms);
  });
}

export function tooLate(what: string, ms: number): Refusal {
  return new Refusal(504, `The kernel did not ${what} within ${Math.round(ms / 1000)} s`);
}
