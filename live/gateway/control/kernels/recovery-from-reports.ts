import { pickUndoHistorySizeReport } from '../../../protocol/log/entry-and-cell-summaries.ts';
import { isErrorReply } from '../../../protocol/log/stop-on-error.ts';
import type {
  EndedCellSummary,
  KernelReport,
  StoredKernelSummary,
} from '../../../protocol/wire/messages.ts';
import { LiveKernel } from './kernel.ts';
import { KernelLifecycleState } from './lifecycle-state.ts';

/** Derives a kernel's state from its hosts' reports. */

/**
 * How many cell, attempt and epoch numbers a new gateway skips, because an earlier gateway may have
 * used them in log entries that are not committed yet.
 */
const NUMBERS_APART = 1_000;
/**
 * Upper bound on the cell, attempt or epoch numbers that a kernel uses per ms. The kernel's age in
 * ms times this bound is therefore an unused number.
 */
const NUMBERS_A_MS = 16;

/** A kernel uses at most one Raft member id in this time, as a replica takes longer to start. */
const MEMBER_MS = 10;

/**
 * The number of the cell that failed while no gateway was running, so that later cells must not
 * run. Infinity if there is no such cell. A guess, for agents that do not report `isStopped`.
 */
export function cellFailedWhileDown(
  { decided, open }: KernelReport,
  kernel: LiveKernel,
  replied: number | undefined,
): number {
  const stopped = ({ entry }: EndedCellSummary): boolean =>
    entry.type === 'abort' && entry.entry.reason === 'stop-on-error';
  const last = decided.findLast((each) => !stopped(each));
  const runs = open.some(({ attempt }) => attempt > 0);
  if (last === undefined || runs || last.goesOn === true) return Number.POSITIVE_INFINITY;
  const { cell, entry } = last;
  const fails = entry.type === 'end' ? isErrorReply(entry.reply.content) : entry.entry.attempt > 0;
  return isReplyLikelyUnsent(kernel, last, replied) && fails ? cell : Number.POSITIVE_INFINITY;
}

/** Whether the previous gateway probably never sent a finished cell's reply. */
export function isReplyLikelyUnsent(
  { clients: { seenBefore } }: LiveKernel,
  { entry, at = 0 }: EndedCellSummary,
  replied: number | undefined,
): boolean {
  if (replied !== undefined) return at > replied;
  return entry.type === 'end' && entry.lastOutput > (seenBefore.get(entry.executor) ?? -1);
}

/** The highest log index up to which any host knows that replies were delivered. */
export function highestRepliedIndex(reports: Iterable<KernelReport>): number | undefined {
  const told = [...reports].flatMap(({ outputs }) => outputs.replied ?? []);
  return told.length === 0 ? undefined : Math.max(...told);
}

/** Builds a kernel from its latest report or its stored record. */
export function kernelFromReport(
  best: StoredKernelSummary,
  session: number,
  log?: 'archived' | 'lost' | 'unreported',
): LiveKernel {
  const life = new KernelLifecycleState(best.meta, log, best.beginsEmpty);
  const kernel = new LiveKernel(life, session);
  const line = kernel.mutable.cellQueue;
  life.created = true;
  const highest = Math.max(0, ...(best.members ?? []).map(({ member }) => member));
  const ageMs = Math.max(0, Math.floor(Date.now() - best.meta.createdAt));
  // If the clock was set back, the logged cell, attempt and epoch numbers still give a lower bound
  // on the kernel's age.
  const loggedMs = Math.max(best.nextCell, best.nextAttempt, best.epoch) / NUMBERS_A_MS;
  // Raft member ids must not be reused, and reports omit members that were removed or have not
  // joined. So derive an unused id from the kernel's age.
  const passed = Math.ceil(Math.max(ageMs, loggedMs) / MEMBER_MS);
  life.nextMember = Math.max(highest, best.meta.replicas + passed) + 1;
  // The previous gateway's log entries may still commit, so skip the cell, attempt and epoch
  // numbers that they could have.
  const own = ageMs * NUMBERS_A_MS;
  line.nextCell = Math.max(own, best.nextCell + NUMBERS_APART);
  line.nextIndex = best.nextIndex ?? best.nextCell;
  line.nextAttempt = Math.max(own, best.nextAttempt + NUMBERS_APART);
  line.epoch = Math.max(own, best.epoch + NUMBERS_APART);
  line.count = best.count;
  line.executor = best.executor;
  line.executed = best.count;
  life.resetAt = best.resetAt ?? 0;
  line.appliedIndex = best.applied;
  // Only the executor's own report says whether the variables are verified.
  const { unreplicated = [], pinned = [], pinKinds, pinVariables, stateBytes = 0 } = best;
  life.report = {
    unreplicated,
    pinned,
    pinKinds,
    pinVariables,
    stateBytes,
    ...pickUndoHistorySizeReport(best),
  };
  kernel.activity.used(best.activeAt ?? Date.now());
  return kernel;
}
