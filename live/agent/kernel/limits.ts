import { INBOX_LIMITS } from '../../protocol/jupyter/inbox-limits.ts';
import { limitDefaultsOf, limitsToOptions } from '../../protocol/limit-definitions.ts';

const PROCESS = {
  processStartMs: [60_000, "timeout of a process's start, not counting waits for a CPU"],
  loadMs: [600_000, 'timeout of loading variables into a process, even with progress'],
  idleMs: [10_000, "longest wait for a kernel's Jupyter status `idle` after a cell's reply"],
  outputBytes: [
    64 * 2 ** 20,
    'size limit of one output of a cell; a larger output is replaced by a note',
    { min: 2 ** 20, max: 2 ** 28 },
  ],
  outputBuffers: [10_000, 'most binary buffers in an output'],
  frameBytes: [
    2 ** 30,
    'size limit of a ZeroMQ frame from a kernel, or a message from a container; a larger one closes the connection',
    { min: 2 ** 20, max: 2 ** 31 - 1 },
  ],
  unreadMessages: [
    100_000,
    'most messages on one channel of a kernel that the agent has not read; further ones are dropped',
  ],

  /** Timeout of a small request to a kernel process. */
  answerMs: 30_000,
  /** Timeout of a process's shutdown. */
  shutdownMs: 5_000,
  /** Timeout of an interrupt request, after which a signal is sent. */
  interruptMs: 1_000,
  /** Most that waiting for a CPU adds to processStartMs. */
  coreWaitMs: 600_000,
  /** Largest record of a cell's changes, excluding blobs. */
  recordBytes: 16 * 2 ** 20,
  /** Size at which a process's kernel.log is emptied. */
  processLogBytes: 16 * 2 ** 20,
  /** Standbys that a host starts concurrently; 0 means one per CPU. */
  standbysAtOnce: 0,
  /** Longest time that a starting standby holds up the next. */
  standbyTurnMs: 30_000,
  /** Delay of a standby's start where CPU priorities are unavailable. */
  standbyDelayMs: 400,
} as const;

const OUTPUTS = {
  memoryBytes: [
    8 * 2 ** 20,
    'bytes of output per kernel that a host keeps in memory before spilling to disk',
  ],
  fileBytes: [
    256 * 2 ** 20,
    'bytes of output per kernel that a host keeps on disk; beyond that, the oldest outputs are dropped',
  ],
} as const;

/** Default limits on how many bytes of a kernel's outputs a host buffers in memory and on disk. */
export const OUTPUT_BUFFER_LIMITS = limitDefaultsOf(OUTPUTS);
export type OutputBufferLimits = typeof OUTPUT_BUFFER_LIMITS;

/** Limits of a kernel's process, with their defaults. */
export const KERNEL_LIMITS = { ...limitDefaultsOf(PROCESS), ...INBOX_LIMITS };
export type KernelLimits = typeof KERNEL_LIMITS;

export const KERNEL_LIMIT_OPTIONS = limitsToOptions('kernel', { ...PROCESS, ...OUTPUTS });
