import type { Configuration } from './log/configuration.ts';
import type { MemberId } from './log/entry.ts';

export function majoritySize(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/**
 * The highest value that a majority of the voters has reached; 0 without voters. For match indexes,
 * this is the last index replicated on a majority (section 5.3).
 */
export function reachedByQuorum(
  { voters }: Configuration,
  reached: (member: MemberId) => number,
): number {
  if (voters.length === 0) return 0;
  const sorted = voters.map(reached).sort((a, b) => b - a);
  return sorted[majoritySize(voters.length) - 1]!;
}

export type ElectionResult = 'won' | 'lost' | 'open';

/** Counts an election. Only voters count, each once (section 5.2). */
export function tallyVotes(
  { voters }: Configuration,
  votes: ReadonlyMap<MemberId, boolean>,
): ElectionResult {
  const needed = majoritySize(voters.length);
  let granted = 0;
  let open = 0;
  for (const voter of voters) {
    const vote = votes.get(voter);
    if (vote === true) granted++;
    else if (vote === undefined) open++;
  }
  if (granted >= needed) return 'won';
  return granted + open >= needed ? 'open' : 'lost';
}
