import { availableParallelism, totalmem } from 'node:os';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { NbosError } from '../../core/errors.ts';

const MIB = 2 ** 20;
const POLL_MS = 50;
/**
 * The heap counts as full when live objects take this fraction of its limit. Beyond that, V8
 * collects garbage almost continuously and soon aborts.
 */
const FULL_SHARE = 0.8;
/** Matches V8's messages for a failed allocation. */
const REFUSED =
  /allocation failed|Invalid (string|array buffer) length|(Map|Set) maximum size exceeded|could not allocate/i;
const REFUSED_CODES: readonly unknown[] = ['ENOMEM', 'ERR_MEMORY_ALLOCATION_FAILED'];
const LESS = 'take a part of the trace (nbos trace sample), or fewer --jobs';

/**
 * V8's old-space limit: --max-old-space-size if given, else 95 % of the heap limit that Node
 * reports, which also includes the small young generation.
 */
function heapLimitBytes(): number {
  const flags = `${process.env['NODE_OPTIONS']} ${process.execArgv.join(' ')}`;
  const given = [...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1];
  return Number(given) * MIB || 0.95 * getHeapStatistics().heap_size_limit;
}

/** Default number of workers: one per core, but no more than fit into memory with full heaps. */
export function defaultWorkerCount(): number {
  const memory = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
  return Math.max(1, Math.min(availableParallelism(), Math.floor(memory / heapLimitBytes())));
}

export function heapFullError(): NbosError {
  const mb = Math.round(heapLimitBytes() / MIB);
  return new NbosError(
    'out-of-memory',
    `the work does not fit Node's heap of ${mb} MB`,
    `Set NODE_OPTIONS=--max-old-space-size=${2 * mb}, or ${LESS}.`,
  );
}

/**
 * Converts a failed memory allocation into an `out-of-memory` error with advice; else undefined.
 */
export function toOutOfMemoryError(error: unknown): NbosError | undefined {
  if (!(error instanceof Error) || error instanceof NbosError) return undefined;
  const { code } = error as NodeJS.ErrnoException;
  const isRefused = error instanceof RangeError && REFUSED.test(error.message);
  if (!isRefused && !REFUSED_CODES.includes(code)) return undefined;
  return new NbosError(
    'out-of-memory',
    `the work needs more memory than this process gets (${error.message})`,
    `Give it more memory, or ${LESS}.`,
  );
}

/**
 * Calls `onFull` shortly before the heap is full. After that V8 would abort the process with a
 * native stack trace, which no program can catch. Returns the timer of its polls.
 */
export function watchHeap(onFull: (error: NbosError) => void): NodeJS.Timeout {
  const max = FULL_SHARE * heapLimitBytes();
  let collectAt = max;
  return setInterval(() => {
    if (getHeapStatistics().used_heap_size < collectAt) return;
    // Force a collection, so that only live objects count.
    setFlagsFromString('--expose-gc');
    runInNewContext('gc()');
    const live = getHeapStatistics().used_heap_size;
    if (live >= max) onFull(heapFullError());
    collectAt = Math.max(max, live + max / 16);
  }, POLL_MS).unref();
}
