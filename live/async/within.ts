/** Resolves as `work` does or, after `ms`, with `late()`. Rejects if that returns an Error. */
export async function within<T>(work: Promise<T>, ms: number, late: () => T | Error): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const limit = new Promise<T>((resolve, reject) => {
    timer = setTimeout(() => {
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

/** Whether `work` succeeds within `ms`. */
export function isOverWithin(work: Promise<unknown>, ms: number): Promise<boolean> {
  return within(
    work.then(() => true),
    ms,
    () => false,
  );
}
