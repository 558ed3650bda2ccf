import { aheadPolicy } from './ahead.ts';
import { batchEasyPolicy } from './batch-easy.ts';
import { batchFcfsPolicy } from './batch-fcfs.ts';
import { cullingPolicy } from './culling.ts';
import { cullingSavedPolicy } from './culling-saved.ts';
import { fairPolicy } from './fair.ts';
import { gandivaPolicy } from './gandiva.ts';
import { lcpPolicy } from './lcp.ts';
import { notebookosPolicy } from './notebookos.ts';
import { plainSharingPolicy } from './plain-sharing.ts';
import type { Policy } from './policy.ts';
import { reservationPolicy } from './reservation.ts';
import { sharedPolicy } from './shared.ts';

/** All built-in policies by name. To add one, write its file and list it here. */
export const POLICIES: Readonly<Record<string, Policy>> = {
  [reservationPolicy.name]: reservationPolicy,
  [batchFcfsPolicy.name]: batchFcfsPolicy,
  [notebookosPolicy.name]: notebookosPolicy,
  [lcpPolicy.name]: lcpPolicy,
  [gandivaPolicy.name]: gandivaPolicy,
  [cullingPolicy.name]: cullingPolicy,
  [aheadPolicy.name]: aheadPolicy,
  [fairPolicy.name]: fairPolicy,
  [cullingSavedPolicy.name]: cullingSavedPolicy,
  [sharedPolicy.name]: sharedPolicy,
  [plainSharingPolicy.name]: plainSharingPolicy,
  [batchEasyPolicy.name]: batchEasyPolicy,
};
