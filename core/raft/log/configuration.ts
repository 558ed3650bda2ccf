/** A member's identity in its group: an integer from 1, never given to another member again. */
export type MemberId = number;

/** No member: no vote cast, no leader known. */
export const NO_MEMBER: MemberId = 0;

/**
 * The membership of a group. Voters decide elections and commits; learners only receive the log.
 * The lists are sorted and disjoint.
 */
export interface Configuration {
  readonly voters: readonly MemberId[];
  readonly learners: readonly MemberId[];
}

export const NO_CONFIGURATION: Configuration = { voters: [], learners: [] };

/**
 * A single membership change. A new member joins as a learner and is promoted once it has caught
 * up, so commits never wait for an empty log. A change affects at most one voter, so the old and
 * new majorities always overlap (thesis, section 4.1).
 */
export type ConfigChange =
  | { readonly kind: 'add-learner'; readonly member: MemberId }
  | { readonly kind: 'promote'; readonly member: MemberId }
  | { readonly kind: 'demote'; readonly member: MemberId }
  | { readonly kind: 'remove'; readonly member: MemberId };

export type ConfigChangeError =
  | 'already-member'
  | 'not-a-learner'
  | 'not-a-voter'
  | 'not-a-member'
  | 'last-voter'
  | 'too-many-members';

export function configurationOf(
  voters: readonly MemberId[],
  learners: readonly MemberId[] = [],
): Configuration {
  return { voters: ascending(voters), learners: ascending(learners) };
}

export function isVoter(config: Configuration, member: MemberId): boolean {
  return config.voters.includes(member);
}

export function isMember(config: Configuration, member: MemberId): boolean {
  return config.voters.includes(member) || config.learners.includes(member);
}

/** The ids of all members of the group: first the voters, then the learners. */
export function allMemberIds(config: Configuration): readonly MemberId[] {
  return config.learners.length === 0 ? config.voters : [...config.voters, ...config.learners];
}

/** The configuration after `change`, or the reason why the change is invalid. */
export function applyConfigChange(
  config: Configuration,
  change: ConfigChange,
  maxMembers: number,
): Configuration | ConfigChangeError {
  const { member } = change;
  const voter = isVoter(config, member);
  const learner = config.learners.includes(member);
  const without = (members: readonly MemberId[]): MemberId[] => members.filter((m) => m !== member);
  switch (change.kind) {
    case 'add-learner':
      if (voter || learner) return 'already-member';
      if (allMemberIds(config).length >= maxMembers) return 'too-many-members';
      return configurationOf(config.voters, [...config.learners, member]);
    case 'promote':
      if (!learner) return 'not-a-learner';
      return configurationOf([...config.voters, member], without(config.learners));
    case 'demote':
      if (!voter) return 'not-a-voter';
      if (config.voters.length === 1) return 'last-voter';
      return configurationOf(without(config.voters), [...config.learners, member]);
    case 'remove':
      if (!voter && !learner) return 'not-a-member';
      if (voter && config.voters.length === 1) return 'last-voter';
      return configurationOf(without(config.voters), without(config.learners));
  }
}

/** Validates an untrusted value as a configuration. */
export function isConfiguration(value: unknown): value is Configuration {
  if (typeof value !== 'object' || value === null) return false;
  const { voters, learners } = value as Record<string, unknown>;
  if (!isAscending(voters) || !isAscending(learners)) return false;
  return !voters.some((member) => learners.includes(member));
}

function isAscending(value: unknown): value is MemberId[] {
  if (!Array.isArray(value)) return false;
  return value.every(
    (member, at) => Number.isSafeInteger(member) && member > (at === 0 ? 0 : value[at - 1]),
  );
}

function ascending(members: readonly MemberId[]): MemberId[] {
  return [...new Set(members)].sort((a, b) => a - b);
}
