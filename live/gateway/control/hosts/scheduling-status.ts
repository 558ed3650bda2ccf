const TEXTS = {
  unknown: 'it is not known',
  unreported: 'its agent has not reported yet',
  waiting: 'waits for a place in the cluster',
  used: '',
  unneeded: 'not needed now',
  released: 'given back',
  lost: 'no heartbeat: the host, its agent or the network is down',
  revoked: 'its key was revoked',
};

/** Whether the scheduler uses a host, and if not, why. */
export type HostSchedulingStatus =
  { kind: keyof typeof TEXTS } | { kind: 'partly-used'; counted: number; gpus: number };

export function schedulingStatusText(note: HostSchedulingStatus): string {
  if (note.kind !== 'partly-used') return TEXTS[note.kind];
  const { counted, gpus } = note;
  return `${counted} of its ${gpus} GPUs are used: start the gateway with --gpus-per-host ${gpus}`;
}
