// Runs each cell as a batch job on hosts that serve jobs of the same GPU count, or on any other
// host if those are full (after Xiao et al., OSDI 2018, as in the reference implementation).
import { batchFcfsPolicy } from './batch-fcfs.ts';
import type { Policy } from './policy.ts';

export const gandivaPolicy = {
  ...batchFcfsPolicy,
  name: 'gandiva',
  summary: 'a container per execution on hosts pooled by GPU count',
  defaults: { ...batchFcfsPolicy.defaults, placement: 'gandiva-pools' },
} satisfies Policy;
