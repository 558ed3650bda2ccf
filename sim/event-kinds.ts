/**
 * The kinds of events in the simulator's heap, with the meaning of their arguments `a` and `b`.
 * Within one millisecond, lower priorities come first: events that free capacity, then those that
 * request it, then scaling rounds.
 */
export const KIND = {
  hostUp: 0, // a: host
  hostFailed: 1, // a: host
  hostReleased: 2, // a: host
  containerStarted: 3, // a: container
  containerFailed: 4, // a: container
  replicaJoined: 5, // a: container
  released: 6, // a: execution, b: ticket
  replied: 7, // a: execution, b: ticket
  yielded: 8, // a: execution, b: ticket
  suspended: 9, // a: execution, b: ticket
  timer: 10, // a: index of the timer's kind, b: key
  sessionOpen: 11, // a: session
  sessionClose: 12, // a: session
  cell: 13, // a: session, b: cell
  hibernated: 14, // a: session
  suspension: 15, // a: execution, b: ticket
  fault: 16, // a: index in the fault plan
  // Random faults and their recoveries must come last: the engine tests `kind > KIND.fault`.
  hostLoss: 17, // a: host
  deviceFault: 18, // a: host, b: how many it had before
  deviceBack: 19, // a: host, b: device
  crash: 20, // a: session, b: how many it had before
} as const;

export const PRIORITY = {
  outcome: 1,
  fault: 2,
  session: 3,
  cell: 4,
  close: 5,
  timer: 6,
  scaling: 100,
} as const;
