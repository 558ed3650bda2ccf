// What a lab does without a scheduler, at its best: everybody uses the GPUs at once, picks the
// emptiest in `nvidia-smi`, and has idle kernels culled after an hour. Only the simulator runs it.
import type { Policy } from './policy.ts';

export const plainSharingPolicy = {
  name: 'plain-sharing',
  summary: 'no scheduler: people pick the emptiest GPU, and may run out of memory',
  defaults: {
    replicas: 1,
    placement: 'emptiest',
    prewarmPool: 'minimum',
    prewarmPerHost: 1,
    gpuSharing: 'plain',
    parking: false,
    reclamation: 'custom',
    reclaimAfterMs: 3_600_000,
    reclaimKeepsState: false,
    starvationMs: 0,
    maxSubscriptionRatio: 100,
    subscriptionSamples: 0,
  },
  container: 'session',
  commit: 'execution',
  replicated: false,
  stateRead: 'never',
  stateWrite: 'none',
  deviceLoad: 'each',
  migrates: false,
  dynamicRequests: true,
  billing: 'committed',
} satisfies Policy;
