import type { Config } from '../core/config/options.ts';
import type { Policy } from '../core/policies/policy.ts';

/**
 * Detects policies that read `expectedMs`. Only the simulator knows run times in advance, so their
 * results are flagged. The policy's source is searched, because intercepting reads would slow every
 * policy down.
 */
const READ = /\bexpectedMs\b/;

/** Guarded policies that read `expectedMs`. Their wrappers hide the source from the search. */
const READERS = new WeakSet<Policy>();

/** Flags `guarded` if the functions of the original `policy`, or its file, read `expectedMs`. */
export function noteForesight(guarded: Policy, policy: Policy, fileText = ''): Policy {
  const code = fileText.replace(/\/\*.*?\*\/|\/\/[^\n]*/gs, '');
  if (READ.test(code) || reads(policy)) READERS.add(guarded);
  return guarded;
}

export function knowsFuture(policy: Policy, { queueOrder }: Config): boolean {
  return queueOrder === 'sjf' || reads(policy);
}

function reads(policy: Policy): boolean {
  const isReader = (part: unknown) => typeof part === 'function' && READ.test(String(part));
  return READERS.has(policy) || Object.values(policy).some(isReader);
}
