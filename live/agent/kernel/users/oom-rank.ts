import { readFileSync, writeFileSync } from 'node:fs';
import { residentMb } from '../tree/resident.ts';
import { orElse } from '../tree/tree.ts';

/** The values of `oom_score_adj` that the helper gives a kernel, and a process that only verifies. */
const KERNEL_SCORE = 500;
const TEMPORARY_SCORE = 1000;

/**
 * Makes Linux's OOM killer compare users instead of processes. It kills the process with the
 * highest sum of its share of the memory and its `oom_score_adj`, both in thousandths. With the
 * rest of the user's memory as adjustment, each user's largest process scores that user's total.
 */
export function rankProcesses(pids: readonly number[], userMb: number, hostMb: number): void {
  const all = pids.map((pid) => {
    const file = `/proc/${pid}/oom_score_adj`;
    const score = Number(orElse(() => readFileSync(file, 'utf8'), ''));
    return { file, score, mb: residentMb([pid]) ?? 0 };
  });
  const lasting = all.filter(({ score }) => score !== TEMPORARY_SCORE);
  const temporaryMb = all.reduce(
    (sum, { score, mb }) => sum + (score === TEMPORARY_SCORE ? mb : 0),
    0,
  );
  const largestMb = lasting.reduce((most, { mb }) => Math.max(most, mb), 0);
  const restMb = Math.max(0, userMb - temporaryMb - largestMb);
  const wanted = Math.min(TEMPORARY_SCORE - 1, KERNEL_SCORE + Math.round((1000 * restMb) / hostMb));
  for (const { file, score } of lasting)
    if (score !== wanted) orElse(() => writeFileSync(file, String(wanted)), undefined);
}
