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
 * entry, the compiler asks for its option in gateway/limits.ts and its use in control/quotas.ts.
 */
export const QUOTA_DEFINITIONS = {
  kernels: {
    option: 'kernelsPerUser',
    flag: 'kernels',
    help: 'most kernels that the user may have',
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
    help: 'most MB of saved variables',
    column: 'variables, MB',
    unit: 'MB of variables',
  },
  memoryMb: {
    option: 'userMemoryMb',
    flag: 'memory-mb',
    help: "most MB of memory for all of the user's processes on a host",
    column: 'memory, MB',
    unit: 'MB of memory',
  },
  cpus: {
    option: 'cpusPerUser',
    flag: 'cpus',
    help: "most CPUs for all of the user's processes on a host",
    column: 'CPUs',
    unit: 'CPUs',
  },
} as const satisfies Record<string, Quota>;

export type QuotaKind = keyof typeof QUOTA_DEFINITIONS;
export const QUOTA_KINDS = Object.keys(QUOTA_DEFINITIONS) as QuotaKind[];

/** Whether to show a quota. Only hosts that give each user a cgroup measure memory and CPUs. */
export function isQuotaShown(
  kind: QuotaKind,
  usage: Partial<Record<QuotaKind, { used: number; most: number }>>,
): boolean {
  if (kind !== 'memoryMb' && kind !== 'cpus') return true;
  return Boolean(usage.memoryMb?.used || usage[kind]?.most);
}

/** An object with one value for each quota. */
export function mapQuotaKinds<Value>(of: (kind: QuotaKind) => Value): Record<QuotaKind, Value> {
  const entries = QUOTA_KINDS.map((kind) => [kind, of(kind)]);
  return Object.fromEntries(entries) as Record<QuotaKind, Value>;
}
