import type { AgentNotification } from '../../protocol/wire/messages.ts';
import type { NotifyGateway, PeerTransport } from '../interfaces.ts';
import type { RaftGroupMember } from '../raft/group.ts';

export interface NotifierDependencies {
  readonly group: Pick<RaftGroupMember, 'node' | 'leaderHost'>;
  readonly peers: PeerTransport;
  readonly notify: NotifyGateway;
  readonly now: () => number;
}

/**
 * After a request from the gateway, even a follower reports applied entries for this long, because
 * the gateway may be unable to reach the other replicas.
 */
const ASKED_MS = 10_000;
/**
 * How long a follower keeps its unsent reports of applied entries, in case the leader is lost.
 * Detecting a lost leader takes less time than this.
 */
const KEPT_MS = 10_000;

/**
 * Reports applied entries to the gateway. Normally only the leader sends them. Followers buffer
 * them for a while, and send them if the leader is lost or cannot reach the gateway. The gateway
 * ignores duplicates.
 */
export class AppliedEntryNotifier {
  readonly #deps: NotifierDependencies;
  readonly #kept: { readonly at: number; readonly notice: AgentNotification }[] = [];
  #askedAt = Number.NEGATIVE_INFINITY;

  constructor(deps: NotifierDependencies) {
    this.#deps = deps;
  }

  /**
   * Call when the gateway proposes entries here. This replica then reports applied entries itself.
   */
  asked(): void {
    this.#askedAt = this.#deps.now();
    this.tick();
  }

  applied(notice: AgentNotification): void {
    // Queue behind the buffered notices, because the gateway ignores older ones after a newer one.
    this.#kept.push({ at: this.#deps.now(), notice });
    this.tick();
  }

  get isBusy(): boolean {
    return this.#kept.length > 0;
  }

  tick(): void {
    if (this.#kept.length === 0) return;
    if (this.#speaks()) for (const { notice } of this.#kept.splice(0)) this.#deps.notify(notice);
    const since = this.#deps.now() - KEPT_MS;
    while (this.#kept.length > 0 && this.#kept[0]!.at < since) this.#kept.shift();
  }

  #speaks(): boolean {
    const { group, peers, now } = this.#deps;
    if (group.node.role === 'leader' || now() - this.#askedAt < ASKED_MS) return true;
    const { leaderHost } = group;
    return leaderHost !== '' && !peers.hearsGateway(leaderHost);
  }
}
