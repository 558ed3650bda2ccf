import { isCount } from '../log/type-guards.ts';

/**
 * What the helper says about its process, apart from the variables. The agent and the gateway pass
 * these facts on whole, so a new one arrives in `LiveKernel.report` with no change but here. A fact
 * holds until the helper gives another value, or the process ends.
 */
export interface HelperProcessFacts {
  /** The process has imported libraries whose replication is untested. */
  hasUntested?: boolean | undefined;
  /** When a cell last used a leftover, such as an autograd graph, in ms since the epoch. */
  leftoversUsedAt?: number | undefined;
}

/** Takes the valid facts from a record of the helper, which user code can forge. */
export function parseProcessFacts(
  record: { [Name in keyof HelperProcessFacts]?: unknown },
): HelperProcessFacts {
  const { hasUntested, leftoversUsedAt } = record;
  return {
    ...(hasUntested === true && { hasUntested }),
    ...(isCount(leftoversUsedAt) && { leftoversUsedAt: Math.min(leftoversUsedAt, Date.now()) }),
  };
}
