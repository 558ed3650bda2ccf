/**
 * Cluster-wide counts and their integrals over time, from which reports compute GPU-hours and
 * costs. GPUs are counted in thousandths, and integrals are counts times ms. Plain data.
 */
export interface ClusterTotals {
  at: number;
  // number of hosts that have come up and are not gone yet
  hosts: number;
  provisionedGpuMillis: number;
  /**
   * thousandths of a GPU that `provisionedGpuMillis` counts but that do not exist, because some
   * hosts have fewer GPUs than their host type
   */
  missingGpuMillis: number;
  /**
   * thousandths of a GPU that are allocated: to cells, to sessions that reserve their GPUs, and to
   * processes that cannot free theirs
   */
  allocatedGpuMillis: number;
  /** thousandths of a GPU that cells hold now */
  boundGpuMillis: number;
  /**
   * total GPU capacity, in thousandths, of the hosts on which at least part of a GPU is allocated
   */
  usedHostGpuMillis: number;
  /**
   * thousandths of a GPU that `usedHostGpuMillis` counts but that are not installed in the hosts
   */
  usedHostMissingGpuMillis: number;
  /**
   * GPU capacity, in thousandths, of the hosts that the autoscaler last wanted to release but could
   * not empty
   */
  surplusGpuMillis: number;
  demandedGpuMillis: number;
  subscribedGpuMillis: number;
  standbyReplicas: number;
  pricePerHour: number;
  /** the part of `pricePerHour` that is for GPUs which the policy bills to users */
  billedPricePerHour: number;
  // integral of `hosts` over time, from 0 to `at`; the `…Ms` fields below integrate the other
  // counts
  hostMs: number;
  provisionedGpuMs: number;
  allocatedGpuMs: number;
  boundGpuMs: number;
  usedHostGpuMs: number;
  /**
   * integral over time of `surplusGpuMillis` (GPUs of unneeded hosts), which at each moment is
   * capped by the GPUs of the hosts with nothing allocated
   */
  surplusGpuMs: number;
  demandedGpuMs: number;
  standbyMs: number;
  priceMs: number;
  billedPriceMs: number;
  /**
   * integral over time, in ms, of the cluster's oversubscription as computed by `subscriptionRatio`
   */
  ratioMs: number;
  ratioMax: number;
  sessionsOpen: number;
  running: number;
  runningGpuMillis: number;
  migrations: number;
  drainMigrations: number;
  failedMigrations: number;
  coldStarts: number;
  warmStarts: number;
  scaleOuts: number;
  scaleIns: number;
  hostsLost: number;
  hostsPeak: number;
  poolContainers: number;
  lostGpuMs: number;
  parkings: number;
  restarts: number;
  rebuiltCells: number;
  ownCardWaits: number;
  /**
   * number of times that a running cell was paused in its process to free its GPUs for another cell
   */
  suspensions: number;
  /** number of runs that failed for lack of memory on a shared GPU */
  oomErrors: number;
  /** number of times that an idle process was ended to leave the GPU of a long cell */
  gpuMoves: number;
}

export function newTotals(): ClusterTotals {
  return {
    at: 0,
    hosts: 0,
    provisionedGpuMillis: 0,
    missingGpuMillis: 0,
    allocatedGpuMillis: 0,
    boundGpuMillis: 0,
    usedHostGpuMillis: 0,
    usedHostMissingGpuMillis: 0,
    surplusGpuMillis: 0,
    demandedGpuMillis: 0,
    subscribedGpuMillis: 0,
    standbyReplicas: 0,
    pricePerHour: 0,
    billedPricePerHour: 0,
    hostMs: 0,
    provisionedGpuMs: 0,
    allocatedGpuMs: 0,
    boundGpuMs: 0,
    usedHostGpuMs: 0,
    surplusGpuMs: 0,
    demandedGpuMs: 0,
    standbyMs: 0,
    priceMs: 0,
    billedPriceMs: 0,
    ratioMs: 0,
    ratioMax: 0,
    sessionsOpen: 0,
    running: 0,
    runningGpuMillis: 0,
    migrations: 0,
    drainMigrations: 0,
    failedMigrations: 0,
    coldStarts: 0,
    warmStarts: 0,
    scaleOuts: 0,
    scaleIns: 0,
    hostsLost: 0,
    hostsPeak: 0,
    poolContainers: 0,
    lostGpuMs: 0,
    parkings: 0,
    restarts: 0,
    rebuiltCells: 0,
    ownCardWaits: 0,
    suspensions: 0,
    oomErrors: 0,
    gpuMoves: 0,
  };
}

/** The GPUs that the provisioned hosts really have. */
export function existingGpuMillis(totals: Readonly<ClusterTotals>): number {
  return totals.provisionedGpuMillis - totals.missingGpuMillis;
}

/**
 * How oversubscribed the cluster is: the GPUs that all replicas request, divided by the GPUs of all
 * hosts and by the number of replicas per kernel.
 */
export function subscriptionRatio(totals: Readonly<ClusterTotals>, replicas: number): number {
  const capacity = totals.provisionedGpuMillis * replicas;
  return capacity === 0 ? 0 : totals.subscribedGpuMillis / capacity;
}

/**
 * Advances the cluster's time integrals (host time, GPU time and cost) from `totals.at` to `at`.
 */
export function advanceTotals(totals: ClusterTotals, at: number, replicas: number): void {
  const elapsed = at - totals.at;
  if (elapsed <= 0) return;
  totals.at = at;
  totals.hostMs += totals.hosts * elapsed;
  totals.provisionedGpuMs += existingGpuMillis(totals) * elapsed;
  totals.allocatedGpuMs += totals.allocatedGpuMillis * elapsed;
  totals.boundGpuMs += totals.boundGpuMillis * elapsed;
  const used = totals.usedHostGpuMillis - totals.usedHostMissingGpuMillis;
  totals.usedHostGpuMs += used * elapsed;
  const unused = existingGpuMillis(totals) - used;
  totals.surplusGpuMs += Math.min(totals.surplusGpuMillis, unused) * elapsed;
  totals.demandedGpuMs += totals.demandedGpuMillis * elapsed;
  totals.standbyMs += totals.standbyReplicas * elapsed;
  totals.priceMs += totals.pricePerHour * elapsed;
  totals.billedPriceMs += totals.billedPricePerHour * elapsed;
  const ratio = subscriptionRatio(totals, replicas);
  totals.ratioMs += ratio * elapsed;
  if (ratio > totals.ratioMax) totals.ratioMax = ratio;
}
