import { Excuses } from '../../support/excuses.ts';

/**
 * What a day may contain besides waits, and how often in 100 days. Each is a limit that the manual
 * names: in reference/gpu-rules.md under "Asking for room", or reference/scheduling.md under
 * "Shared GPUs". A cap is about twice the usual count.
 */
export const excuses = new Excuses({
  'a library that cannot ask for room fails for a neighbour': 40,
  'a CUDA context fails before the host has measured one': 0.5,
  'a CUDA context would fit, but not its margin': 0.5,
  'an allocation fails where a process on its GPU cannot be parked': 55,
  'variables do not load in a library that cannot ask, and only just fit': 1,
  'variables do not load beside a stuck notebook, or a waiting cell that cannot be parked': 1,
  'a repeat fails beside a stuck notebook, and no GPU that it can reach has room': 7,
  'a repeat of a pinned notebook fails on a GPU that is too small for it': 7,
  'a notebook moves away from a training on a day that fits': 12,
  'a long queue is served in batches': 5,
});
