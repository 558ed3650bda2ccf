import type { DecidedCell, KernelReport, StoredKernel } from '../../wire/messages.ts';
import { LiveKernel } from '../kernels/kernel.ts';
import type { Life } from '../kernels/life.ts';
import { isFailure } from '../kernels/request.ts';

/** What can be told from the reports of one kernel's hosts. */

/** Numbers that a gateway before this one may have given out in entries that are on their way. */
const NUMBERS_APART = 1_000;
/** More than any gateway gives out: each begins beyond all before it, committed or not. */
const NUMBERS_A_MS = 16;

/** Less than it takes to start a replica, which begins a log on a disk. */
const MEMBER_MS = 10;

/** Cells behind this one must not run: it failed, and no gateway was there to see it. */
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

/** Whether its reply has not left yet, as far as can be told. */
export function isMissed(
  { seenBefore }: LiveKernel,
  { entry, at = 0 }: DecidedCell,
  replied: number | undefined,
): boolean {
  if (replied !== undefined) return at > replied;
  return entry.type === 'end' && entry.lastOutput > (seenBefore.get(entry.executor) ?? -1);
}

/** Replies up to this index of the log have left, as far as some host was told. */
export function repliedIn(reports: Iterable<KernelReport>): number | undefined {
  const told = [...reports].flatMap(({ outputs }) => outputs.replied ?? []);
  return told.length === 0 ? undefined : Math.max(...told);
}

/** As its log told of it last: nothing else is known of it. */
export function kernelOf(best: StoredKernel, session: number, life?: Life): LiveKernel {
  const kernel = new LiveKernel(best.meta, session, life);
  kernel.created = true;
  const highest = Math.max(0, ...(best.members ?? []).map(({ member }) => member));
  const ageMs = Math.max(0, Math.floor(Date.now() - best.meta.createdAt));
  // The clock may have been set back, but numbers in the log grow with the time of its gateways.
  const loggedMs = Math.max(best.nextCell, best.nextAttempt, best.epoch) / NUMBERS_A_MS;
  // Members that were removed or have not joined are not known: time says which numbers are new.
  const passed = Math.ceil(Math.max(ageMs, loggedMs) / MEMBER_MS);
  kernel.nextMember = Math.max(highest, best.meta.replicas + passed) + 1;
  // An entry of the gateway before may be committed yet, and must not be taken for one of ours.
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
  kernel.stateBytes = best.stateBytes ?? 0;
  kernel.lastActivityMs = best.activeAt ?? Date.now();
  return kernel;
}
