import { NbosError } from '../../core/errors.ts';

/** The error for a temporary outage or malfunction of the store. */
export function storeUnreachableError(store: string, reason: string): NbosError {
  return new NbosError(
    'store-unreachable',
    `${store}: ${reason}`,
    'Kernels keep running, and the request is retried. Check that the store is up and reachable.',
  );
}

export function storeDeniedError(store: string, reason: string): NbosError {
  return new NbosError(
    'store-denied',
    `${store}: ${reason}`,
    'Give this process valid credentials that may read, write, list and delete there.',
  );
}

export function storeFullError(store: string, reason: string): NbosError {
  return new NbosError('disk-full', `${store}: ${reason}`, 'Make room in the store.');
}

export function storeCorruptError(store: string, key: string, reason: string): NbosError {
  return new NbosError(
    'store-corrupt',
    `${store}: object ${key}: ${reason}`,
    'It was damaged or changed from outside; it is not used.',
  );
}

/** The message of an error's innermost cause, as one line. */
export function rootCauseMessage(error: unknown): string {
  let inner = error as { message?: string; cause?: unknown; errors?: unknown[]; code?: string };
  while (inner?.cause instanceof Error) inner = inner.cause as typeof inner;
  // When several addresses were tried, the first error is enough.
  if (inner?.errors?.[0] instanceof Error) inner = inner.errors[0] as typeof inner;
  const text = inner?.message || inner?.code || String(error);
  return text.split('\n')[0]!.slice(0, 300);
}
