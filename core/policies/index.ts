import { ahead } from './ahead.ts';
import { batchEasy } from './batch-easy.ts';
import { batchFcfs } from './batch-fcfs.ts';
import { culling } from './culling.ts';
import { cullingSaved } from './culling-saved.ts';
import { fair } from './fair.ts';
import { gandiva } from './gandiva.ts';
import { lcp } from './lcp.ts';
import { notebookos } from './notebookos.ts';
import { plainSharing } from './plain-sharing.ts';
import type { Policy } from './policy.ts';
import { reservation } from './reservation.ts';
import { shared } from './shared.ts';

/** All built-in policies by name. To add one, write its file and list it here. */
export const POLICIES: Readonly<Record<string, Policy>> = {
  [reservation.name]: reservation,
  [batchFcfs.name]: batchFcfs,
  [notebookos.name]: notebookos,
  [lcp.name]: lcp,
  [gandiva.name]: gandiva,
  [culling.name]: culling,
  [ahead.name]: ahead,
  [fair.name]: fair,
  [cullingSaved.name]: cullingSaved,
  [shared.name]: shared,
  [plainSharing.name]: plainSharing,
  [batchEasy.name]: batchEasy,
};
