import { NbosError } from '../../../core/errors.ts';
import {
  allMemberIds,
  type ConfigChange,
  isMember,
  isVoter,
  PROPOSAL_REFUSALS,
  type RaftNode,
} from '../../../core/raft/index.ts';
import type { MemberAddress } from '../../protocol/wire/messages.ts';
import { encodeMemberChange } from './identity.ts';
import {
  isTransientRefusal,
  type ProposalsDependencies,
  type RaftProposalTracker,
} from './proposals.ts';

/** Whether `member` is the group's only member, and so needs no votes to lead. */
export function isOnlyMember({ config }: RaftNode, member: number): boolean {
  return allMemberIds(config).length === 1 && config.voters[0] === member;
}

/** Changes a group's membership in steps, skipping those that are already done. */
export class MembershipChanger {
  readonly #deps: ProposalsDependencies;
  readonly #proposals: RaftProposalTracker;
  readonly #deadline: number;

  constructor(deps: ProposalsDependencies, proposals: RaftProposalTracker) {
    this.#deps = deps;
    this.#proposals = proposals;
    this.#deadline = deps.now() + deps.limits.catchUpMs;
  }

  /**
   * Adds `add` as a learner, promotes it once it has caught up, then removes `remove`. A retry
   * continues where it stopped. Rejects `not-leader` (naming the leader), `change-refused`.
   */
  async run(add: MemberAddress | undefined, remove: number | undefined): Promise<void> {
    const { node } = this.#deps;
    if (add !== undefined) {
      const { member } = add;
      if (!isMember(node.config, member)) await this.#step({ kind: 'add-learner', member }, add);
      if (!isVoter(node.config, member)) await this.#step({ kind: 'promote', member }, add);
    }
    if (remove !== undefined && isMember(node.config, remove))
      await this.#step({ kind: 'remove', member: remove }, undefined);
    await this.#committed();
  }

  /**
   * An earlier attempt may have left its entry uncommitted. The gateway deletes a removed member's
   * log when it hears of success, and the others need that vote until they have the entry.
   */
  async #committed(): Promise<void> {
    const { kernel, node, now } = this.#deps;
    while (node.configPending) {
      if (this.#proposals.stopped !== undefined) throw this.#proposals.stopped;
      if (node.role !== 'leader') throw this.#notLeader();
      if (now() >= this.#deadline)
        throw new NbosError(
          'no-quorum',
          `kernel ${kernel}: its last change of members is not committed`,
        );
      await this.#proposals.pause();
    }
  }

  async #step(change: ConfigChange, add: MemberAddress | undefined): Promise<void> {
    const { node, now } = this.#deps;
    for (;;) {
      if (this.#proposals.stopped !== undefined) throw this.#proposals.stopped;
      const answer = node.proposeChange(change, encodeMemberChange(add));
      if (answer.ok) {
        const fate = this.#proposals.fateOf(answer.last, answer.term, this.#deadline);
        this.#deps.pump();
        const known = await fate;
        if (known === 'committed' || isDone(node, change)) return;
      } else if (answer.reason === 'not-leader') throw this.#notLeader();
      else if (!isTransientRefusal(answer.reason))
        throw this.#refused(change, PROPOSAL_REFUSALS[answer.reason]);
      if (now() >= this.#deadline) throw this.#refused(change, 'it took too long');
      await this.#proposals.pause();
    }
  }

  #notLeader(): NbosError {
    const { kernel, node, hostOf } = this.#deps;
    const leader = hostOf(node.leader) ?? 'not known';
    return new NbosError(
      'not-leader',
      `kernel ${kernel}: this host does not lead; the leader is ${leader}`,
      'Ask the host of the leader.',
    );
  }

  #refused({ kind, member }: ConfigChange, why: string): NbosError {
    const { kernel } = this.#deps;
    return new NbosError(
      'change-refused',
      `kernel ${kernel}: ${kind} of member ${member}: ${why}`,
      'Check with `nbos status` whether all members of the kernel are up, and try again.',
    );
  }
}

function isDone({ config, configPending }: RaftNode, { kind, member }: ConfigChange): boolean {
  if (configPending) return false;
  switch (kind) {
    case 'add-learner':
      return isMember(config, member);
    case 'promote':
      return isVoter(config, member);
    default:
      return !isMember(config, member);
  }
}
