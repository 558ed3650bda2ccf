import { coarseDurationMs, mapGpuHolders } from '../../../protocol/api/gpu-usage.ts';
import type { JobLogPage } from '../../../protocol/api/job-types.ts';
import type { ClusterStatus, UserStatus } from '../../../protocol/api/status-parts.ts';
import type { AdminService } from '../../admin.ts';
import type { UserFileAccess } from '../../contents/user-files.ts';
import { HttpError } from '../../http/responses.ts';
import type { JobControl } from '../../jobs/job-control.ts';
import { monthlyUsageSeenBy, usersSeenBy } from '../../usage-queries.ts';
import type { User } from '../../users/known-users.ts';
import type { UserTokenStore } from '../../users/user-tokens.ts';
import type { WorkloadControl } from '../../workloads/workloads.ts';

const OFTEN_MS = 1_000;
const SELDOM_MS = 5_000;
const MINUTE_MS = 60_000;
/** The least time between two reports of a file that keeps changing. */
const FILE_MS = 250;
/** How much of the end of a job's log is shown. */
const LOG_BYTES = 100_000;

export interface ViewSources {
  admin: AdminService;
  users: UserTokenStore;
  files: UserFileAccess;
  jobs?: JobControl | undefined;
  workloads?: WorkloadControl | undefined;
}

/** Everything about a page's reader on which a value may depend. */
export interface Viewer {
  user: User;
  /** the user has logged in through OpenID */
  hasAccount: boolean;
}

/** How to read one value that pages can watch. */
export interface View {
  /** the time from one reading to the next */
  everyMs: number;
  /** The value depends only on `user.admin`, so that pages of different users can share it. */
  isShared?: true;
  /** May return a promise, which may wait until the value differs from `previous`. */
  read(viewer: Viewer, previous: unknown): unknown;
}

/** The view with a name such as `jobs` or `file:ann/a.ipynb`. An unknown view fails when read. */
export function viewNamed(name: string, sources: ViewSources): View {
  const { admin, users, files, jobs, workloads } = sources;
  const [, kind, argument = ''] = /^([^:]*)(?::(.*))?$/s.exec(name)!;
  const often = (read: View['read']): View => ({ everyMs: OFTEN_MS, read });
  const seldom = (read: View['read']): View => ({ everyMs: SELDOM_MS, read });
  if (name === 'cluster')
    return {
      ...often(({ user }) => withCoarseTimes(admin.clusterStatus(user.admin))),
      isShared: true,
    };
  if (name === 'own')
    return often(({ user, hasAccount }) => ({
      ...withIdleMinutes(admin.userStatus(user)),
      hasAccount,
    }));
  if (name === 'users') return seldom(({ user }) => usersSeenBy(user, sources));
  if (name === 'closed') return seldom(({ user }) => admin.closedNotebooks(user));
  if (name === 'tokens') return seldom(forAdmins(() => users.list()));
  if (kind === 'usage') {
    const dates = Object.fromEntries(new URLSearchParams(argument));
    return seldom(({ user }) => monthlyUsageSeenBy(user, admin, dates));
  }
  if (name === 'jobs' && jobs)
    return often(({ user }) => jobs.list(user).map((job) => job.status()));
  if (kind === 'job-log' && jobs)
    return often(({ user }, previous) => readLog(jobs, argument, user, previous as JobLogPage));
  if (name === 'workloads' && workloads) return often(forAdmins(() => workloads.list()));
  if (kind === 'workload' && workloads) return often(forAdmins(() => workloads.get(argument)));
  if (kind === 'file')
    return {
      everyMs: FILE_MS,
      read: async ({ user }, previous) =>
        (await files.of(user)).nextStamp(argument, previous as string | undefined),
    };
  return seldom(() => {
    throw new HttpError(404, `The gateway has no "${name.slice(0, 40)}". Reload this page.`);
  });
}

function forAdmins(read: () => unknown): View['read'] {
  return ({ user }) => {
    if (!user.admin) throw new HttpError(403, 'Only an admin may see this');
    return read();
  };
}

/** Rounds the times of GPU holders as pages show them, so that few change in each second. */
function withCoarseTimes(status: ClusterStatus): ClusterStatus {
  const gpuUsage = mapGpuHolders(status.gpuUsage, (holder) =>
    holder.forMs === undefined ? holder : { ...holder, forMs: coarseDurationMs(holder.forMs) },
  );
  return { ...status, gpuUsage };
}

/** Only administrators select notebooks by their exact idle time. Others see whole minutes. */
function withIdleMinutes(status: UserStatus): UserStatus {
  if (status.user?.admin) return status;
  const kernels = status.kernels.map((kernel) => {
    const { idleMs = 0 } = kernel;
    return { ...kernel, idleMs: idleMs - (idleMs % MINUTE_MS) };
  });
  return { ...status, kernels };
}

async function readLog(
  jobs: JobControl,
  id: string,
  user: User,
  previous: JobLogPage | undefined,
): Promise<JobLogPage> {
  const job = jobs.get(id, user);
  if (!jobs.mayRead(job, user))
    throw new HttpError(403, 'Only its owner may read the output of a closed terminal');
  const log = previous?.end === job.output.end ? previous : await job.output.tail(LOG_BYTES);
  return { ...log, job: job.status() };
}
