// EASY backfilling (Lifka, 1995): as `batch-fcfs`, but a job may overtake the first waiting job
// only if it is not expected to delay that job. `hosts/backfill.ts` has the rule.
import { batchFcfsPolicy } from './batch-fcfs.ts';
import type { Policy } from './policy.ts';

export const batchEasyPolicy = {
  ...batchFcfsPolicy,
  name: 'batch-easy',
  summary: 'as batch-fcfs, with EASY backfilling: no job delays the first one that waits',
  // The first job's reservation prevents starvation, so no host needs to be kept idle.
  defaults: { ...batchFcfsPolicy.defaults, placement: 'most-loaded', starvationMs: 0 },
  backfills: true,
} satisfies Policy;
