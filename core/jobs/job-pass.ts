import { minBy } from '../min-by.ts';
import type { SchedulerState } from '../state/state.ts';
import { FreeHostCapacity } from './free-host-capacity.ts';
import { type JobTerms, reservesCpuOrMemory } from './job-resources.ts';
import type { JobSite, OpenJob } from './open-job.ts';

/** Decides which jobs get a kernel now, and where. The scheduler then gives them their GPUs. */

/** How long smaller jobs may overtake one that waits for cores or memory. */
const OVERTAKEN_MS = 1_800_000;

/**
 * One pass over the unfinished `jobs`, which are in the order of submission. Free room goes first
 * to the user who has the least, and then to the one who has waited longest.
 */
export function runJobPass<Job extends OpenJob>(site: JobSite<Job>, jobs: readonly Job[]): void {
  const room = new FreeHostCapacity(site, jobs);
  const sinceOf = (job: Job): number => job.awaitsRoomSince ?? site.now;
  const overtaken = jobs.filter((job) => site.now - sinceOf(job) > OVERTAKEN_MS);
  const longest = minBy(overtaken, (job) => [sinceOf(job)]);
  if (longest !== undefined) room.reserve(longest);
  const users = Array.from(
    Map.groupBy(jobs, ({ user }) => user),
    ([user, own]) => {
      const first = own.find(({ awaitsRoomSince }) => awaitsRoomSince !== undefined);
      return { own, since: first?.awaitsRoomSince ?? site.now, load: room.loadOf(user) };
    },
  );
  for (const { own } of users.sort((a, b) => a.load - b.load || a.since - b.since))
    advanceUser(site, room, own);
}

/**
 * Names the job's line. A user's jobs in the same line start in the order of submission. Jobs whose
 * environment fails to start get a separate line, so they do not hold up the user's other jobs.
 */
export function jobLineOf(state: SchedulerState, terms: JobTerms, isFailing: boolean): string {
  const { background, gpuType, gpus, cpus, memoryMb, kind, environment } = terms;
  const likeness = keepsOrder(state, terms)
    ? `${isFailing && environment}`
    : `${gpus}\0${cpus}\0${memoryMb}\0${kind}\0${environment}`;
  return `${background}\0${gpuType}\0${likeness}`;
}

function keepsOrder({ takesTurns }: SchedulerState, { gpus, isInteractive }: JobTerms): boolean {
  return takesTurns && gpus > 0 && !isInteractive;
}

function advanceUser<Job extends OpenJob>(
  site: JobSite<Job>,
  room: FreeHostCapacity,
  own: readonly Job[],
): void {
  const { state, isOpen } = site;
  const failing = own.filter(({ failedOn }) => failedOn !== undefined);
  const environments = new Set(failing.map(({ terms }) => terms.environment));
  /** the waiting jobs so far, for each line */
  const lines = new Map<string, Job[]>();
  for (const job of own) {
    if (job.stage === 'held') continue;
    const { terms } = job;
    const line = jobLineOf(state, terms, environments.has(terms.environment));
    const ahead = lines.getOrInsert(line, []);
    if (job.stage !== 'queued') {
      // Kernels that start together become ready in any order.
      const isEarly = keepsOrder(state, terms) && ahead.some((each) => each.isEnteringQueue);
      site.advance(job, isOpen && !isEarly);
      if (job.mayChangeHost && room.hasBetterHost(job)) site.displace(job);
    } else if (isOpen && site.now >= job.notBefore) {
      if (isBehind(job, ahead, site.jobsInLine)) site.defer(job, 'earlier-jobs');
      else if (!site.holdsBack(job, own)) admit(site, room, job, own);
    }
    const waits = job.stage !== 'running' && job.stage !== 'ended';
    if (waits && ahead.length < site.jobsInLine) ahead.push(job);
  }
}

/**
 * Whether the job must stay queued behind the earlier jobs of its line. Only a few may enter the
 * scheduler's queue, because each has a process there. They must also ask for the same number of
 * GPUs, because the scheduler would let a smaller job overtake a larger one.
 */
function isBehind({ terms }: OpenJob, ahead: readonly OpenJob[], jobsInLine: number): boolean {
  const isInTheWay = ({ terms: { gpus }, stage, failedOn }: OpenJob): boolean =>
    gpus !== terms.gpus || (stage === 'queued' && failedOn === undefined);
  return ahead.length >= (booksWhileWaiting(terms) ? 1 : jobsInLine) || ahead.some(isInTheWay);
}

/** Whether the job keeps cores or memory from others while it waits for its GPUs. */
export function booksWhileWaiting(terms: JobTerms): boolean {
  return terms.gpus > 0 && reservesCpuOrMemory(terms);
}

function admit<Job extends OpenJob>(
  site: JobSite<Job>,
  room: FreeHostCapacity,
  job: Job,
  own: readonly Job[],
): void {
  if (!reservesCpuOrMemory(job.terms)) {
    site.admit(job, undefined);
    return;
  }
  // Book for one job of each user at a time, so that users take turns. The next pass follows as
  // soon as that job's kernel exists.
  if (own.some(({ stage }) => stage === 'creating')) return;
  const host = room.hostFor(job);
  if (host === undefined) site.defer(job, room.hasHosts ? 'room' : 'host');
  else {
    site.admit(job, host);
    room.book(job);
  }
}
