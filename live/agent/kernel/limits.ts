import { INBOX_LIMITS } from '../../jupyter/inbox.ts';
import { defaultsOf, OR_ZERO, optionsOf } from '../../limits.ts';

const PROCESS = {
  processStartMs: [
    60_000,
    'a process must answer within so long after its start, waits for a core apart',
  ],
  answerMs: [30_000, 'it must answer a small question within so long'],
  loadMs: [600_000, 'it must have loaded variables within so long'],
  shutdownMs: [5_000, 'it must end within so long when it is asked to'],
  interruptMs: [1_000, 'it must answer an interrupt within so long, or gets a signal'],
  idleMs: [10_000, 'a cell that has replied must be idle within so long, and the other way round'],
  coreWaitMs: [
    600_000,
    'the most that waits for a core add to processStartMs',
    { min: 0, max: 86_400_000 },
  ],
  recordBytes: [
    16 * 2 ** 20,
    'a longer list of changes is refused; large values are in files apart from it',
    { min: 8 * 2 ** 20, max: 2 ** 28 },
  ],
  outputBytes: [
    64 * 2 ** 20,
    'a larger output is replaced by a note',
    { min: 2 ** 20, max: 2 ** 28 },
  ],
  outputBuffers: [10_000, '… and so is a message with more binary buffers'],
  frameBytes: [
    2 ** 30,
    'a larger part of a message from a kernel is not read, and its connection is closed',
    { min: 2 ** 20, max: 2 ** 31 - 1 },
  ],
  processLogBytes: [16 * 2 ** 20, 'the file of what a process writes past Jupyter is then emptied'],
  headStartMs: [
    500,
    'a new cell comes before older cells for so long (plain processes of root); 0: not',
    OR_ZERO,
  ],
  standbysAtOnce: [0, 'standbys that a host starts at the same time; 0: one for each core'],
  standbyTurnMs: [
    30_000,
    'after so long, a standby that is still starting lets the next one start',
  ],
  standbyDelayMs: [
    400,
    'a standby starts so much later where processes cannot have less priority',
    OR_ZERO,
  ],
} as const;

const OUTPUTS = {
  memoryBytes: [
    8 * 2 ** 20,
    'outputs of a kernel that its host keeps in memory; older ones go to files',
  ],
  fileBytes: [256 * 2 ** 20, 'outputs of a kernel in files; the oldest are given up'],
} as const;

/** Limits on what is kept of outputs, with their defaults. */
export const OUTPUT_LIMITS = defaultsOf(OUTPUTS);
export type OutputLimits = typeof OUTPUT_LIMITS;

/** Limits of a kernel's process, with their defaults. */
export const KERNEL_LIMITS = { ...defaultsOf(PROCESS), ...INBOX_LIMITS };
export type KernelLimits = typeof KERNEL_LIMITS;

export const KERNEL_OPTIONS = optionsOf('kernel', { ...PROCESS, ...OUTPUTS });
