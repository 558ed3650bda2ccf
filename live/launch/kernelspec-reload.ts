import pLimit from 'p-limit';
import type { Logger } from 'pino';
import type { KernelSpecs } from '../gateway/index.ts';

/** How long kernelspecs are cached. */
const FRESH_MS = 1_000;

/**
 * Returns a getter that rereads the kernelspecs, so that a new one needs no restart. If reading
 * fails, the previous result stays in use.
 */
export function createKernelspecReloader<Specs extends KernelSpecs & { problems: string[] }>(
  first: Specs,
  find: () => Promise<Specs>,
  log: Logger,
  now = () => performance.now(),
): () => Promise<Specs> {
  const queue = pLimit(1);
  let known = first;
  let readAt = now();
  const told = new Set(first.problems);
  const read = async (before: Specs): Promise<Specs> => {
    try {
      const found = await find();
      for (const problem of found.problems) if (!told.has(problem)) log.warn(problem);
      for (const problem of found.problems) told.add(problem);
      // Keep the default kernelspec fixed. If the new list lacks it, keep the whole previous list.
      return found.specs[before.default] === undefined
        ? before
        : { ...found, default: before.default };
    } catch (error) {
      log.warn({ err: error }, 'kernelspecs were not read again');
      return before;
    }
  };
  return () => {
    if (now() - readAt >= FRESH_MS) {
      readAt = now();
      void queue(async () => {
        known = await read(known);
      });
    }
    return queue(() => known);
  };
}
