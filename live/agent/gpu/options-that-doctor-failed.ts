import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';

/** Options that `nbos doctor --gpu` tries. A file `OPTION.off` says why one does not work here. */
const TRIED = ['parking', 'parkedMoves'] as const;

/**
 * Saves the results of `nbos doctor --gpu` for the agents of this data directory: writes
 * `OPTION.off` for each option that failed, and deletes that file for each that worked.
 */
export async function recordGpuOptionResults(
  data: string,
  tried: Readonly<Record<string, unknown>>,
  why: string,
): Promise<void> {
  for (const option of TRIED) {
    const file = join(data, `${option}.off`);
    if (tried[option] === true) await rm(file, { force: true });
    if (tried[option] !== false) continue;
    await mkdir(data, { recursive: true, mode: 0o700 });
    await writeFileAtomically(file, `${why}\n`);
  }
}

/** Why the option failed `nbos doctor --gpu` on this host; undefined if it did not. */
export async function readOptionFailureReason(
  data: string,
  option: (typeof TRIED)[number],
): Promise<string | undefined> {
  return (await readFile(join(data, `${option}.off`), 'utf8').catch(() => undefined))?.trim();
}

/** Returns the limits with those options turned off that failed `nbos doctor --gpu` here. */
export async function disableFailedOptions<Limits extends object>(
  limits: Limits | undefined,
  data: string,
  log: Logger,
): Promise<Limits> {
  const off: Record<string, number> = {};
  for (const option of TRIED) {
    const file = join(data, `${option}.off`);
    const why = await readOptionFailureReason(data, option);
    if (why === undefined) continue;
    off[option] = 0;
    log.warn({ file, why }, `${option} is off until \`nbos doctor --gpu\` finds it working`);
  }
  return { ...limits, ...off } as Limits;
}
