// The policy `fair` with shared GPUs: cells run side by side while their memory fits, and take
// turns only when it does not.
import { fair } from './fair.ts';
import type { Policy } from './policy.ts';

export const shared = {
  ...fair,
  name: 'shared',
  summary: 'as fair, but cells share a GPU while their memory fits',
  defaults: { ...fair.defaults, gpuSharing: 'managed' },
} satisfies Policy;
