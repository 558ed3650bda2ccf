interface Quota {
  /** name of the gateway option that sets this quota's default for all users */
  option: string;
  /** the flag of `nbos quota`, and its help */
  flag: string;
  help: string;
  /** the heading in `nbos users` */
  column: string;
  /** what the quota counts, as in "ada has 3 of 3 kernels" */
  unit: string;
}

/**
 * Every per-user quota. The API, the stored file and the commands derive from this table. For a new
 * entry, the compiler asks for its option in gateway/limits.ts and its use in users/quotas.ts.
 */
export const QUOTAS = {
  kernels: {
    option: 'kernelsPerUser',
    flag: 'kernels',
    help: 'most kernels',
    column: 'kernels',
    unit: 'kernels',
  },
  gpus: {
    option: 'gpusPerUser',
    flag: 'gpus',
    help: 'most GPUs that cells hold at once',
    column: 'GPUs',
    unit: 'GPUs in all kernels',
  },
  gpuHours: {
    option: 'gpuHoursPerWeek',
    flag: 'gpu-hours',
    help: 'most GPU-hours in seven days',
    column: 'GPU-hours in 7 days',
    unit: 'GPU-hours in 7 days',
  },
  stateMb: {
    option: 'userStateMb',
    flag: 'state-mb',
    help: 'most MB of variables',
    column: 'variables, MB',
    unit: 'MB of variables',
  },
} as const satisfies Record<string, Quota>;

export type QuotaKind = keyof typeof QUOTAS;
export const QUOTA_KINDS = Object.keys(QUOTAS) as QuotaKind[];

/** An object with one value for each quota. */
export function perQuota<Value>(of: (kind: QuotaKind) => Value): Record<QuotaKind, Value> {
  const entries = QUOTA_KINDS.map((kind) => [kind, of(kind)]);
  return Object.fromEntries(entries) as Record<QuotaKind, Value>;
}
