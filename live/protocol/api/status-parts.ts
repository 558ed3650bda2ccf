import type { SystemStatus } from './admin-types.ts';
import { type GpuHolderNames, mapGpuHolders, type NamedClusterGpuUsage } from './gpu-usage.ts';
import { stuckDrainProblems } from './host-stop-risks.ts';

/** `SystemStatus` in two parts, so that the gateway builds the large part once for all users. */

/** The part that is the same for all administrators, and the same for all other users. */
export interface ClusterStatus
  extends Pick<
    SystemStatus,
    | 'gateway'
    | 'totals'
    | 'keptKernels'
    | 'hosts'
    | 'fullDisks'
    | 'problems'
    | 'intervenedAt'
    | 'idleBatch'
  > {
  /** For ordinary users, each holder has a `session` in place of its names. */
  gpuUsage: NamedClusterGpuUsage;
}

/** The part about the work that one user may see. */
export interface UserStatus extends Omit<SystemStatus, keyof ClusterStatus> {
  /** the names of an ordinary user's own kernels, by the scheduler's session number */
  holderNames: Readonly<Record<number, GpuHolderNames>>;
}

export function combineStatus(
  { problems: shared = [], gpuUsage, ...cluster }: ClusterStatus,
  { holderNames, ...own }: UserStatus,
): SystemStatus {
  const stuck = own.user?.admin ? stuckDrainProblems({ ...cluster, ...own }) : [];
  const problems = [...shared, ...stuck];
  return {
    ...cluster,
    ...own,
    gpuUsage: mapGpuHolders(gpuUsage, ({ session = -1, ...holder }) => ({
      ...holderNames[session],
      ...holder,
    })),
    ...(problems.length > 0 && { problems }),
  };
}
