import type { Host } from './host.ts';
import type { HostIndex, HostQuery } from './host-index.ts';
import type { HostOrder } from './host-orders.ts';

/** A request for a host for one container: the filter, and the inputs to the choice. */
export interface PlacementRequest {
  readonly query: HostQuery;
  /** whether GPUs are allocated with the placement */
  readonly commits: boolean;
  readonly gpuMillis: number;
  readonly session: number;
  readonly replica: number;
  readonly attempt: number;
}

/** The hosts among which a placement chooses. */
export interface Hosts {
  readonly config: { readonly seed: number };
  readonly hosts: readonly Host[];
  /** ids of the hosts that are up */
  readonly up: readonly number[];
  readonly index: HostIndex;
  /** for each host order, the number to pass to `index.find` */
  readonly orders: Readonly<Record<HostOrder, number>>;
}

/** A strategy for choosing among the hosts that match a request. Must be pure. */
export interface Placement {
  readonly name: string;
  readonly summary: string;
  /**
   * the host orders that `choose` searches when a replica only subscribes, and when it allocates
   */
  readonly claimOrder?: HostOrder;
  readonly commitOrder?: HostOrder;
  /** the pool that an idle host joins with its first execution, until it is idle again */
  readonly poolOf?: (gpuMillis: number) => number;
  readonly choose: (hosts: Hosts, request: PlacementRequest) => Host | undefined;
}
