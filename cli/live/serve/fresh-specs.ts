import type { Logger } from 'pino';
import type { KernelSpecs } from '../../../live/gateway/kernels/service.ts';

/** Kernelspecs that were read so long ago are read again. */
const FRESH_MS = 1_000;

/**
 * Kernelspecs as they are when they are asked for, so that a new one needs no restart. When they
 * cannot be read the last ones count.
 */
export function freshSpecs<Specs extends KernelSpecs & { problems: string[] }>(
  first: Specs,
  find: () => Promise<Specs>,
  log: Logger,
  now = () => performance.now(),
): () => Promise<Specs> {
  let known: Promise<Specs> = Promise.resolve(first);
  let readAt = now();
  const told = new Set(first.problems);
  const read = async (before: Specs): Promise<Specs> => {
    try {
      const found = await find();
      for (const problem of found.problems) if (!told.has(problem)) log.warn(problem);
      for (const problem of found.problems) told.add(problem);
      // The one that clients get who name none stays the same.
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
      known = known.then(read);
    }
    return known;
  };
}
