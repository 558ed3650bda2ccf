import { readFileSync, writeFileSync } from 'node:fs';
import { tryOrDefault } from '../process-tree/process-tree.ts';
import { residentMb } from '../process-tree/resident-memory.ts';

/** The values of `oom_score_adj` that the helper gives a kernel, and a process that only verifies. */
const KERNEL_SCORE = 500;
const TEMPORARY_SCORE = 1000;
/** A kernel is shielded from this total score on, which leaves it room to grow. */
const SHIELDED_FROM_SCORE = 750;

/** The usual adjustment, by process id, of the kernels that `shieldKernelsFromOom` has set to 0. */
const shielded = new Map<number, number>();

function scoreOf(pid: number): number {
  return Number.parseInt(
    tryOrDefault(() => readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8'), ''),
    10,
  );
}

function setScore(pid: number, score: number): void {
  tryOrDefault(() => writeFileSync(`/proc/${pid}/oom_score_adj`, String(score)), undefined);
}

/** Until `unshieldKernels`, Linux kills a temporary process before any of these kernels. */
export function shieldKernelsFromOom(pids: readonly number[], totalMb: number): void {
  for (const pid of pids) {
    const score = scoreOf(pid);
    const total = score + (1000 * (residentMb([pid]) ?? 0)) / totalMb;
    if (!(score >= KERNEL_SCORE && total >= SHIELDED_FROM_SCORE)) continue;
    shielded.set(pid, score);
    setScore(pid, 0);
  }
}

/** Restores the adjustments of those shielded kernels that are among the living `pids`. */
export function restoreKernelOomScores(pids: readonly number[]): void {
  for (const [pid, score] of shielded) if (pids.includes(pid)) setScore(pid, score);
  shielded.clear();
}

/**
 * Makes Linux's OOM killer compare users instead of processes. It kills the process with the
 * highest sum of its share of the memory and its `oom_score_adj`, both in thousandths. With the
 * rest of the user's memory as adjustment, each user's largest process scores that user's total.
 */
export function adjustOomScoresByUser(
  pids: readonly number[],
  userMb: number,
  hostMb: number,
): void {
  const all = pids.map((pid) => ({ pid, score: scoreOf(pid), mb: residentMb([pid]) ?? 0 }));
  const lasting = all.filter(({ score }) => score !== TEMPORARY_SCORE);
  const temporaryMb = all.reduce(
    (sum, { score, mb }) => sum + (score === TEMPORARY_SCORE ? mb : 0),
    0,
  );
  const largestMb = lasting.reduce((max, { mb }) => Math.max(max, mb), 0);
  const restMb = Math.max(0, userMb - temporaryMb - largestMb);
  const wanted = Math.min(TEMPORARY_SCORE - 1, KERNEL_SCORE + Math.round((1000 * restMb) / hostMb));
  for (const { pid, score } of lasting)
    if (shielded.has(pid)) shielded.set(pid, wanted);
    else if (score !== wanted) setScore(pid, wanted);
}
