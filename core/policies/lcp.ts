// Runs each cell in a container from a large shared pool of prewarmed ones, into which the kernel's
// state is loaded (LCP in Carver et al., ASPLOS 2026; `middle-ground` in that paper's code).
import type { Policy } from './policy.ts';

export const lcpPolicy = {
  name: 'lcp',
  summary: 'a large pool of warm containers; state is read before each cell unless it is there',
  defaults: {
    replicas: 1,
    placement: 'warm-first',
    scaling: 'predictive',
    loadBufferHosts: 0,
    prewarmPool: 'minimum',
    prewarmPerHost: -1,
    prewarmMaxPerHost: -1,
  },
  container: 'pool',
  commit: 'placement',
  replicated: false,
  stateRead: 'unless-warm',
  stateWrite: 'critical',
  deviceLoad: 'each',
  migrates: false,
  dynamicRequests: true,
  billing: 'committed',
} satisfies Policy;
