import { createHash } from 'node:crypto';

/** An id in the form of a kernel's, the same for the same parts. */
export function deterministicKernelId(...parts: readonly (string | number)[]): string {
  const hash = createHash('sha256').update(parts.join('/')).digest('hex');
  return hash.replace(/(.{8})(.{4})(.{4})(.{4})(.{12}).*/, '$1-$2-$3-$4-$5');
}
