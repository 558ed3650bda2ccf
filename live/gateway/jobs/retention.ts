import { statfsSync } from 'node:fs';
import type { GatewayLimits } from '../limits.ts';
import { maxJobsPerUser } from './admission.ts';
import { jobRoleRulesOf } from './job-kind-rules.ts';
import type { JobRunner } from './job-runner.ts';

const DAY_MS = 86_400_000;
/** The logs of a whole site may be as large as those of this many users, and this much of a disk. */
const SITE_USERS = 20;
const DISK_SHARE = 0.1;
/** Pages get this long to fetch the last output of a closed terminal. */
const LAST_OUTPUT_MS = 10_000;

function oldestFirst(jobs: readonly JobRunner[]): JobRunner[] {
  const endOf = ({ record }: JobRunner): number => record.end?.at ?? Number.MAX_SAFE_INTEGER;
  return jobs.toSorted((a, b) => endOf(a) - endOf(b));
}

/** The finished jobs that are too old, or beyond the limits for their user. */
export function expiredJobs(
  all: readonly JobRunner[],
  limits: GatewayLimits,
  terminalsKeptBefore = 0,
): JobRunner[] {
  const kept = new Map<string, { jobs: number; bytes: number }>();
  const newestFirst = oldestFirst(all.filter(({ isOver }) => isOver)).reverse();
  const max = maxJobsPerUser(limits);
  return newestFirst.filter(({ record, output }) => {
    const { group, unseenMs } = jobRoleRulesOf(record);
    const key = `${group} ${record.user.id}`;
    const { jobs, bytes } = kept.get(key) ?? { jobs: 0, bytes: 0 };
    kept.set(key, { jobs: jobs + 1, bytes: bytes + output.bytes });
    const ageMs = Date.now() - record.end!.at;
    if (ageMs > limits.jobDays * DAY_MS || bytes >= limits.userJobLogsMb * 1e6) return true;
    if (group === 'terminals' && record.end!.at < terminalsKeptBefore) return false;
    if (group === 'jobs' && max > 0) return jobs >= max;
    // The log of an extension server says why it has failed.
    if (group === 'extensions' && record.cancelledAt === undefined) return jobs >= 1;
    return jobs >= max || ageMs > Math.max(LAST_OUTPUT_MS, record.closedFor ? unseenMs : 0);
  });
}

/** The size of the disk that holds `folder`. Some network file systems report none. */
export function diskBytesOf(folder: string): number {
  const { blocks, bsize } = statfsSync(folder);
  return blocks * bsize || Number.POSITIVE_INFINITY;
}

/**
 * Keeps the logs of the whole site within their limit. The user with the most output loses the
 * oldest of it, so that nobody's flood removes the small logs of others. Results stay.
 */
export function trimLogs(
  all: readonly JobRunner[],
  limits: GatewayLimits,
  diskBytes: number,
): void {
  const bytesOf = (jobs: readonly JobRunner[]): number =>
    jobs.reduce((sum, { output }) => sum + output.bytes, 0);
  const max = Math.min(SITE_USERS * limits.userJobLogsMb * 1e6, DISK_SHARE * diskBytes);
  if (bytesOf(all) <= max) return;
  const users = Array.from(new Set(all.map(({ record }) => record.user.id)), (user) =>
    oldestFirst(all.filter(({ record }) => record.user.id === user)),
  );
  while (bytesOf(all) > max) {
    const [largest] = users.sort((a, b) => bytesOf(b) - bytesOf(a));
    largest!.find(({ output }) => output.bytes > 0)!.output.dropOldest();
  }
}
