import type { Config } from '../core/config/options.ts';
import type { Policy } from '../core/policies/policy.ts';

/**
 * Only the simulator knows how long a cell will run, so results of a policy that reads `expectedMs`
 * are marked. It is looked for in the policy's code: watching every read would slow all policies.
 */
const READ = /\bexpectedMs\b/;

/** Guarded policies whose own code reads it; the guards hide that code. */
const READERS = new WeakSet<Policy>();

/** Remembers of `guarded` what the functions of `policy`, and the text of its file, say. */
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
