/**
 * Codes that explain a cell's delay or failure, each with the sentence that `explain` prints. The
 * codes appear in cells.csv, the logs and the web page. A completed cell gets the most significant
 * of the reasons that applied to it.
 */
export const DELAY_REASONS = {
  immediate: 'one of its hosts had GPUs free at once',
  'executor-reused': "the host that ran the notebook's previous cell had GPUs free at once",
  prewarmed: 'it used a prewarmed container',
  'cold-start': 'a container had to be started',
  migrated: 'none of its hosts had GPUs free, so a replica moved to one that had',
  'waited-for-own-card':
    'it waited for the GPUs that its kernel is tied to, which another notebook was using',
  'waited-for-gpus': 'no host in service had enough GPUs or GPU memory free',
  'waited-for-cores': 'hosts had enough GPUs free, but too few cores',
  'waited-for-ram': 'hosts had enough GPUs and cores free, but too little RAM',
  'waited-for-quota': "its user's other cells had all the GPUs that the user may hold at once",
  'scaled-out': 'it waited for a new host to start',
  'kernel-busy': 'it waited for an earlier cell of the same notebook',
  'kernel-starting': 'it waited for its kernel to start',
  restarted: 'the host that ran it was lost, so it ran again from its start',
  'out-of-memory': 'it ran out of memory on a shared GPU, and its user ran it again',
  'needed-gpus': 'it began without GPUs, and called CUDA',
  'waited-for-memory': 'an allocation waited for GPU memory that other notebooks held',
  suspended: 'the policy stopped it for a while in favour of others',
  'rejected-queue-full': 'too many cells were waiting already',
  'rejected-kernel-queue-full': 'too many cells of the same notebook were waiting already',
  'rejected-attempts': 'every attempt to run it failed, as often as the limit allows',
  'rejected-too-large': 'it asks for more than any host has',
  'aborted-executor-lost':
    'its process was lost; on a live site, a cell that waits for its unreachable host is recorded as aborted, and then again as a new run',
  'aborted-cancelled': 'it was cancelled before it ran',
} as const;

export type DelayReason = keyof typeof DELAY_REASONS;

/** Why one host was refused for one piece of work; `explain` prints them host by host. */
export const HOST_REFUSALS = {
  'not-up': 'the host does not answer',
  draining: 'the host is draining',
  'replica-present': 'it holds another replica of this kernel',
  'gpu-type': 'its GPUs are of another type',
  partition: "it is not in the job's partition",
  'idle-gpus': 'too few GPUs are free',
  'idle-devices': 'parts of GPUs are free, but too few whole ones',
  'idle-cpu': 'too little CPU is free',
  'idle-memory': 'too little memory is free',
  'idle-vram': 'too little GPU memory is free',
  'too-small': 'the host is smaller than what the cell asks for',
  'subscription-limit': "adding this kernel would oversubscribe the host's GPUs beyond the limit",
  reserved: 'it is kept for a cell that has waited too long',
  'would-delay': 'running the cell there would delay the first job in the queue',
  avoided: 'this kernel failed to start there a moment ago',
  failing: 'several kernels in a row failed to start there',
  'replica-starting': "the kernel's replica on this host has not started yet",
  'own-cards':
    'the kernel is tied to particular GPUs of this host, and another notebook is using them',
  yielded: "the kernel's replica on this host was already offered the cell, and declined it",
} as const;

export type HostRefusal = keyof typeof HOST_REFUSALS;

/** The explanation of a reason code for users. An unknown code is returned unchanged. */
export function reasonText(code: string): string {
  if (code === '') return 'the reason was not recorded';
  return DELAY_REASONS[code as DelayReason] ?? code;
}

export function refusalText(code: string, hasReplica: boolean): string {
  const words = HOST_REFUSALS[code as HostRefusal];
  const refused = words === undefined ? code : `refused: ${words}`;
  return hasReplica ? `${refused} (it holds a replica of this kernel)` : refused;
}
