import type { Config } from '../core/config/options.ts';
import type { Policy } from '../core/policies/policy.ts';
import type { Trace } from '../traces/native/trace.ts';

/**
 * Detects policies that read `expectedMs` or `expectedPeakMb`. Only the simulator knows those in
 * advance, so their results are flagged. The policy's source is searched, because intercepting
 * reads would slow every policy down.
 */
const READ = /\bexpected(Ms|PeakMb)\b/;

/**
 * Policies wrapped by `guardPolicy` whose original code reads the future. They are listed here
 * because searching the wrappers' source text would not find the read.
 */
const READERS = new WeakSet<Policy>();

/**
 * Records that the wrapped policy `guarded` knows the future, if the original `policy` or its
 * source file mentions such a field. Returns `guarded`.
 */
export function markIfPolicyReadsFuture(guarded: Policy, policy: Policy, fileText = ''): Policy {
  const code = fileText.replace(/\/\*.*?\*\/|\/\/[^\n]*/gs, '');
  if (READ.test(code) || reads(policy)) READERS.add(guarded);
  return guarded;
}

/** Records that the policy passes the cells' run times on to another program. Returns it. */
export function markAsReadingFuture(policy: Policy): Policy {
  READERS.add(policy);
  return policy;
}

/** Whether scheduling uses cells' run times or peaks in advance, which only a simulation can know. */
export function knowsFuture(policy: Policy, { queueOrder }: Config, trace?: Trace): boolean {
  // Time limits are known in advance on a real cluster too.
  const isEstimated = trace?.cells.estimateMs?.includes(-1) === false;
  if (isEstimated) return trace.sessions.gpuMemoryMb !== undefined && reads(policy);
  return queueOrder === 'sjf' || policy.backfills === true || reads(policy);
}

function reads(policy: Policy): boolean {
  const isReader = (part: unknown) => typeof part === 'function' && READ.test(String(part));
  return READERS.has(policy) || Object.values(policy).some(isReader);
}
