import { NbosError } from '../core/errors.ts';
import type { UserShareChanged } from '../core/events.ts';
import type { SchedulerState } from '../core/state/state.ts';
import type { Trace } from '../traces/native/trace.ts';
import { didYouMeanHint } from '../util/text/suggest.ts';

/**
 * The weights and priorities that the options give to the trace's users.
 * @throws NbosError config-bad-value
 */
export function userShareEvents(
  { users }: Trace,
  { config, takesTurns }: SchedulerState,
): UserShareChanged[] {
  if (!takesTurns) return [];
  const weights = new Map(Object.entries(config.userWeights));
  const priorities = new Map(Object.entries(config.userPriorities));
  return [...new Set([...weights.keys(), ...priorities.keys()])].map((name) => {
    // The scheduler's user ids are one lower than the trace's, where user 0 means unknown.
    const user = users.indexOf(name) - 1;
    const [weight = 1, priority = 0] = [weights.get(name), priorities.get(name)];
    const place = `${weights.has(name) ? 'userWeights' : 'userPriorities'}.${name}`;
    if (user < 0) {
      const hint = didYouMeanHint(name, users, 'Use the names in the column user of its sessions.');
      throw new NbosError('config-bad-value', `${place}: the trace has no such user`, hint);
    }
    return { kind: 'user-shared', at: 0, user, weight, priority };
  });
}
