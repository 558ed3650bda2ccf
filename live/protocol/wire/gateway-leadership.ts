/**
 * Requests by which a pair of gateways uses the hosts as voters, so that at most one gateway leads.
 * See live/gateway/leadership.
 */
export type LeadershipRequest =
  /** Asks the host to follow only the gateway `by` for the next `forMs`. */
  | { t: 'follow'; by: string; forMs: number }
  /**
   * Reserves a leadership term number for the sending gateway. The host answers once the
   * reservation is on disk, and refuses a term that is already taken.
   */
  | { t: 'claim-term'; term: number }
  /** Stores a copy of the gateway's state. Answered once this or a newer version is on disk. */
  | ({ t: 'keep-state' } & SealedGatewayState)
  /** Fetches the host's copy of the gateway's state, if it has one. */
  | { t: 'kept-state' };

/** Orders gateway states: by the term of the leader that wrote them, then by change number. */
export interface GatewayStateVersion {
  /** Leadership term number. It rises each time a gateway takes over, and is unique to a leader. */
  term: number;
  change: number;
}

/** Gateway state that hosts keep in case the gateway's machine is lost. Hosts cannot decrypt it. */
export interface SealedGatewayState extends GatewayStateVersion {
  /** The gateway's state, encrypted and encoded in base64. */
  sealed: string;
}

/** A host's vote on a gateway's request to be its only leader for a time. */
export interface LeaderVoteAnswer {
  /** False if the host has promised to follow another gateway. */
  follows: boolean;
  /** Version of the backup copy of the gateway's state that this host keeps. */
  kept: GatewayStateVersion;
  /** Highest leadership term that any gateway has reserved on this host. */
  claimed: number;
}

/** HTTP response header by which a standby gateway says that it has not handled the request. */
export const STANDBY_HEADER = 'nbos-standby';

export const NO_STATE_VERSION: GatewayStateVersion = { term: 0, change: 0 };

export function isNewer(one: GatewayStateVersion, other: GatewayStateVersion): boolean {
  return one.term === other.term ? one.change > other.change : one.term > other.term;
}
