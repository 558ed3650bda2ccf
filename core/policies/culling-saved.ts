// The strongest simple baseline: an idle kernel writes its variables to the store before it stops,
// and reads them back for its next cell.
import { cullingPolicy } from './culling.ts';
import type { Policy } from './policy.ts';

export const cullingSavedPolicy = {
  ...cullingPolicy,
  name: 'culling-saved',
  summary: 'as culling, but the kernel saves its variables before it stops, and reads them back',
  defaults: { ...cullingPolicy.defaults, reclaimKeepsState: true },
} satisfies Policy;
