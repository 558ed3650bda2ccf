import { randomUUID } from 'node:crypto';
import { closeSync, lstatSync, openSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isOverWithin } from '../../within.ts';

/** Result of parking. After `refused` the process is unchanged; after `failed` it is unusable. */
export interface ParkAnswer {
  readonly state: 'done' | 'refused' | 'failed';
  readonly reason: string;
}

/** A process that is suspended in the middle of a cell. */
export interface Held {
  readonly state: 'held';
  /** False if CUDA had not started, so that there was nothing to park. */
  readonly isParked: boolean;
  /** Restores the process and resumes its cell. The caller must unpause the process first. */
  letGo(limitMs: number): Promise<ParkAnswer>;
}

const POLL_MS = 5;
const STAGES = ['', '.parking', '.parked', '.held'];

/**
 * Has the helper park its process while a cell runs. The helper answers `ask` only when the cell
 * resumes. Until then the two communicate through a file; see the helper's gpu/suspension.py.
 */
export async function holdProcess(
  spool: string,
  ask: (name: string) => Promise<ParkAnswer>,
  limitMs: number,
): Promise<Held | ParkAnswer> {
  const name = `suspension-${randomUUID()}`;
  const file = join(spool, name);
  const isAt = (stage: string): boolean =>
    lstatSync(file + stage, { throwIfNoEntry: false }) !== undefined;
  // Delete in the order of the helper's renames, so that a concurrent rename is not missed.
  const remove = (): void => {
    for (const stage of STAGES) rmSync(file + stage, { force: true });
  };
  closeSync(openSync(file, 'wx', 0o600));
  let answer: ParkAnswer | undefined;
  const answered = ask(name)
    .catch((error: Error): ParkAnswer => ({ state: 'failed', reason: error.message }))
    .then((given) => (answer = given));
  const letGo = async (ms: number): Promise<ParkAnswer> => {
    remove();
    await isOverWithin(answered, ms);
    return answer ?? { state: 'failed', reason: `no answer in ${ms} ms` };
  };
  const until = performance.now() + limitMs;
  while (answer === undefined && performance.now() < until) {
    if (isAt('.parked') || isAt('.held'))
      return { state: 'held', isParked: isAt('.parked'), letGo };
    await sleep(POLL_MS);
  }
  if (answer === undefined && isAt('')) {
    remove();
    return { state: 'refused', reason: 'the cell keeps the interpreter for itself' };
  }
  const last = await letGo(limitMs);
  return last.state === 'done' ? { state: 'refused', reason: 'it took too long' } : last;
}
