/** The kinds of events in the simulator's heap, with the meaning of their arguments `a` and `b`. */
export const SIM_EVENT_KIND = {
  hostUp: 0, // argument `a` is the host id
  hostFailed: 1, // argument `a` is the host id
  hostReleased: 2, // argument `a` is the host id
  containerStarted: 3, // argument `a` is the container id
  containerFailed: 4, // argument `a` is the container id
  replicaJoined: 5, // argument `a` is the container id
  released: 6, // argument `a` is the execution's slot, `b` the id (ticket) of its run
  replied: 7, // argument `a` is the execution's slot, `b` the id (ticket) of its run
  yielded: 8, // argument `a` is the execution's slot, `b` the id (ticket) of its run
  suspended: 9, // argument `a` is the execution's slot, `b` the id (ticket) of its run
  timer: 10, // argument `a` is an index into TIMER_KINDS, `b` the `key` of the `set-timer` effect
  sessionOpen: 11, // argument `a` is the session id
  sessionClose: 12, // argument `a` is the session id
  cell: 13, // argument `a` is the session id, `b` the cell's number in the session
  hibernated: 14, // argument `a` is the session id
  suspension: 15, // argument `a` is the execution's slot, `b` the id (ticket) of its run
  codeStarted: 16, // on a shared GPU; the arguments are those of `released`
  observed: 17, // a host measures a running cell's memory; the arguments are those of `released`
  exhausted: 18, // a user repeats a cell that ran out of memory; the same arguments
  vacated: 19, // argument `a` is the session id, `b` the container id
  fault: 20, // argument `a` is an index into `FaultPlan.scheduled`
  // Random faults and their recoveries must come last: the engine tests `kind > KIND.fault`.
  hostLoss: 21, // argument `a` is the host id
  deviceFault: 22, // argument `a` is the host id, `b` the host's count of earlier GPU faults
  deviceBack: 23, // argument `a` is the host id, `b` the id of the GPU that recovers
  crash: 24, // argument `a` is the session id, `b` the session's count of earlier crashes
} as const;

/**
 * The order of simulated events within one millisecond, lowest number first. Events that free
 * capacity come before those that request capacity, and the autoscaler runs last.
 */
export const SIM_EVENT_PRIORITY = {
  outcome: 1,
  fault: 2,
  session: 3,
  cell: 4,
  close: 5,
  timer: 6,
  scaling: 100,
} as const;
