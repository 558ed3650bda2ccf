import type { Host } from './host.ts';
import type { HostIndex, HostQuery } from './host-index.ts';
import type { HostOrder } from './host-sort-orders.ts';

/** A request for a host for one container: the filter, and the inputs to the choice. */
export interface PlacementRequest {
  readonly query: HostQuery;
  /**
   * true if the container gets its GPUs as soon as it is placed, false if only while a cell runs
   */
  readonly commits: boolean;
  readonly gpuMillis: number;
  readonly session: number;
  readonly replica: number;
  readonly attempt: number;
}

/** The hosts among which a placement chooses. */
export interface PlacementHosts {
  readonly config: { readonly seed: number };
  readonly hosts: readonly Host[];
  /** ids of the hosts that are up */
  readonly up: readonly number[];
  readonly index: HostIndex;
  /**
   * maps the name of each sort order of hosts to the number by which `index.find` knows that order
   */
  readonly orders: Readonly<Record<HostOrder, number>>;
}

/** A strategy for choosing among the hosts that match a request. Must be pure. */
export interface PlacementStrategy {
  readonly name: string;
  readonly summary: string;
  /** the order in which `choose` searches hosts if the placement allocates no GPUs */
  readonly claimOrder?: HostOrder;
  /** the order in which `choose` searches hosts if the placement allocates GPUs */
  readonly commitOrder?: HostOrder;
  /**
   * Maps an execution's GPU need to a host pool. An idle host joins the pool of its first
   * execution, and leaves the pool when it is idle again.
   */
  readonly poolOf?: (gpuMillis: number) => number;
  readonly choose: (hosts: PlacementHosts, request: PlacementRequest) => Host | undefined;
}
