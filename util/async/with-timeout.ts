import { setStallAwareTimeout } from './stall-aware-timeout.ts';

/**
 * Awaits `work` with a timeout. After `ms`, calls `late` and resolves with the result, or rejects
 * with the result if that is an Error.
 */
export async function withTimeout<T>(
  work: Promise<T>,
  ms: number,
  late: () => T | Error,
): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const limit = new Promise<T>((resolve, reject) => {
    timer = setStallAwareTimeout(() => {
      const result = late();
      if (result instanceof Error) reject(result);
      else resolve(result);
    }, ms);
  });
  try {
    return await Promise.race([work, limit]);
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Resolves true if `work` succeeds within `ms`, false on timeout. Rejects if `work` fails first.
 */
export function finishesWithin(work: Promise<unknown>, ms: number): Promise<boolean> {
  return withTimeout(
    work.then(() => true),
    ms,
    () => false,
  );
}
