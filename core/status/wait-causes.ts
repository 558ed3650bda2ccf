import { DELAY_REASONS, type DelayReason } from '../delay-reasons.ts';

/** What a host does while a cell that the scheduler has started waits there. */
export const HOST_WAIT_TEXTS = {
  preparing: 'its host is preparing it',
  loading: 'its variables are being loaded',
  saving: 'the variables on its GPU are being saved',
  'saving-for-undo': 'the variables are being saved or verified, so that it can be undone',
  restoring: 'its GPU memory is coming back from RAM',
  parking: 'its notebook was being parked for another one, and comes back afterwards',
  'making-room': 'other notebooks make room on its GPU',
  'testing-driver': 'its host is testing its GPU driver first',
} as const;

export type HostWaitCause = keyof typeof HOST_WAIT_TEXTS;

/** The cause of one part of a cell's wait. Journals store these names, so only add members. */
export type WaitCause =
  | DelayReason
  | HostWaitCause
  /** the cell was in the queue for GPUs, and what it lacked is not known */
  | 'queue'
  | 'no-host'
  /** the way from the client to the scheduler */
  | 'gateway'
  | 'election';

const PAST_TEXTS: Readonly<Record<WaitCause, string>> = {
  ...DELAY_REASONS,
  preparing: 'its host was preparing it',
  loading: 'its variables were being loaded',
  saving: 'the variables on its GPU were being saved',
  'saving-for-undo': 'the variables were being saved or verified, so that it could be undone',
  restoring: 'its GPU memory was coming back from RAM',
  parking: 'its notebook was being parked for another one',
  'making-room': 'other notebooks were making room on its GPU',
  'testing-driver': 'its host was testing its GPU driver',
  queue: 'it waited in the queue',
  'no-host': 'no host was in service',
  gateway: 'it was on its way to the scheduler',
  election: 'its replicas were electing the one that runs it',
};

const SHORTAGES: readonly string[] = [
  'waited-for-gpus',
  'waited-for-cores',
  'waited-for-ram',
  'waited-for-own-card',
];

/** A part of a wait in the past tense, such as "its variables were being loaded". */
export function waitCauseText(cause: WaitCause): string {
  return PAST_TEXTS[cause];
}

export function isHostWaitCause(cause: string): cause is HostWaitCause {
  return Object.hasOwn(HOST_WAIT_TEXTS, cause);
}

/** Whether the cell's code had begun, and stood still. */
export function isPauseCause(cause: string): boolean {
  return cause === 'suspended' || cause === 'waited-for-memory' || cause === 'needed-gpus';
}

/** Whether a reason of cells.csv names what a cell lacked in the queue for GPUs. */
export function isShortage(reason: string): reason is DelayReason {
  return SHORTAGES.includes(reason);
}
