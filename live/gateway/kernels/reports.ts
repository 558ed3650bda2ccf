import { historyOf } from '../../log/summaries.ts';
import type { DecidedCell, KernelReport, StoredKernel } from '../../wire/messages.ts';
import { LiveKernel } from './kernel.ts';
import type { Life } from './life.ts';
import { isFailure } from './request.ts';

/** Derives a kernel's state from its hosts' reports. */

/** Gap that skips the numbers that an earlier gateway may have used in uncommitted entries. */
const NUMBERS_APART = 1_000;
/** More numbers per ms than a gateway can use, so a kernel's age gives a safe starting number. */
const NUMBERS_A_MS = 16;

/** Less than a replica takes to start, so a kernel uses at most one member number in this time. */
const MEMBER_MS = 10;

/** The cell that failed while no gateway was running, so later ones must not run; else Infinity. */
export function failedCell(
  { decided, open }: KernelReport,
  kernel: LiveKernel,
  replied: number | undefined,
): number {
  const stopped = ({ entry }: DecidedCell): boolean =>
    entry.type === 'abort' && entry.entry.reason === 'stop-on-error';
  const last = decided.findLast((each) => !stopped(each));
  const runs = open.some(({ attempt }) => attempt > 0);
  if (last === undefined || runs || last.goesOn === true) return Number.POSITIVE_INFINITY;
  const { cell, entry } = last;
  const fails = entry.type === 'end' ? isFailure(entry.reply.content) : entry.entry.attempt > 0;
  return isMissed(kernel, last, replied) && fails ? cell : Number.POSITIVE_INFINITY;
}

/** Whether a decided cell's reply was probably never sent. */
export function isMissed(
  { seenBefore }: LiveKernel,
  { entry, at = 0 }: DecidedCell,
  replied: number | undefined,
): boolean {
  if (replied !== undefined) return at > replied;
  return entry.type === 'end' && entry.lastOutput > (seenBefore.get(entry.executor) ?? -1);
}

/** The highest log index up to which any host knows that replies were delivered. */
export function repliedIn(reports: Iterable<KernelReport>): number | undefined {
  const told = [...reports].flatMap(({ outputs }) => outputs.replied ?? []);
  return told.length === 0 ? undefined : Math.max(...told);
}

/** Builds a kernel from its latest report or its stored record. */
export function kernelOf(best: StoredKernel, session: number, life?: Life): LiveKernel {
  const kernel = new LiveKernel(best.meta, session, life);
  kernel.created = true;
  const highest = Math.max(0, ...(best.members ?? []).map(({ member }) => member));
  const ageMs = Math.max(0, Math.floor(Date.now() - best.meta.createdAt));
  // If the clock was set back, the numbers in the log still give a lower bound on the age.
  const loggedMs = Math.max(best.nextCell, best.nextAttempt, best.epoch) / NUMBERS_A_MS;
  // Removed and not yet joined members are unknown, so derive a fresh number from the age.
  const passed = Math.ceil(Math.max(ageMs, loggedMs) / MEMBER_MS);
  kernel.nextMember = Math.max(highest, best.meta.replicas + passed) + 1;
  // The previous gateway's entries may still commit, so their numbers must not be reused.
  const own = ageMs * NUMBERS_A_MS;
  kernel.nextCell = Math.max(own, best.nextCell + NUMBERS_APART);
  kernel.nextAttempt = Math.max(own, best.nextAttempt + NUMBERS_APART);
  kernel.epoch = Math.max(own, best.epoch + NUMBERS_APART);
  kernel.count = best.count;
  kernel.executor = best.executor;
  kernel.executed = best.count;
  kernel.resetAt = best.resetAt ?? 0;
  kernel.appliedIndex = best.applied;
  kernel.unreplicated = best.unreplicated ?? [];
  kernel.pinned = best.pinned ?? [];
  kernel.pinKinds = best.pinKinds;
  kernel.stateBytes = best.stateBytes ?? 0;
  kernel.history = historyOf(best);
  kernel.lastActivityMs = best.activeAt ?? Date.now();
  return kernel;
}
