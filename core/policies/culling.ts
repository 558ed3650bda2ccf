// Reserves a session's GPUs and stops its kernel after an idle time, as JupyterHub, Colab and
// Kaggle do. Its user then loses all variables. A warm pool and a spare host keep restarts short.
import type { Policy } from './policy.ts';
import { reservationPolicy } from './reservation.ts';

export const cullingPolicy = {
  ...reservationPolicy,
  name: 'culling',
  summary:
    'as reservation, but a kernel that idles for reclaimAfterMs stops and loses its variables',
  defaults: {
    replicas: 1,
    placement: 'most-loaded',
    scaling: 'predictive',
    scaleOutFactor: 1,
    scaleInFactor: 1,
    bufferHosts: 1,
    prewarmPool: 'minimum',
    reclamation: 'custom',
    reclaimKeepsState: false,
  },
} satisfies Policy;
