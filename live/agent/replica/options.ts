import type { JupyterMessage } from '../../protocol/jupyter/message.ts';
import {
  limitDefaultsOf,
  limitsToOptions,
  ZERO_ALLOWED_BOUNDS,
} from '../../protocol/limit-definitions.ts';
import type { AgentReplicaDependencies } from '../agent-options.ts';
import { type Logger, RAFT_GROUP_LIMITS, type RaftGroupLimits } from '../raft/options.ts';
import { SUPERVISOR_LIMITS, SUPERVISOR_OPTION_SPECS } from '../supervisor/options.ts';
import type { SupervisorDependencies } from '../supervisor/supervisor.ts';

const KERNEL = {
  collectAfterMs: [1_000, 'delay after a cell until background changes are recorded'],
  verifyMs: [
    300_000,
    'timeout of test-loading saved variables in another process, plus 1 s per 10 MB; 0: no such test',
    ZERO_ALLOWED_BOUNDS,
  ],
  verifyIdleMs: [
    1_800_000,
    "idle time after which a temporary process test-loads a kernel's saved variables, unless a standby copy has loaded them",
  ],
  mostTableBytes: [
    33_554_432,
    "size limit of the list that names a kernel's saved variables and their files; a cell fails if its new variables would make the list larger",
  ],
  replyBytes: [
    262_144,
    'size limit of the reply to a cell; of a larger reply, only the status is sent',
    { min: 1, max: 2 ** 22 },
  ],
  undoStates: [
    30,
    'earlier states that a kernel keeps for %undo; 0: no undo',
    { min: 0, max: 1_000 },
  ],
  undoMb: [
    2_048,
    "most disk space for a kernel's earlier states, on each of its hosts",
    ZERO_ALLOWED_BOUNDS,
  ],
  saveWithCellMs: [
    500,
    'longest delay that saving variables may add to a short cell; changes that would take longer are saved when the kernel is idle; 0: no limit',
    ZERO_ALLOWED_BOUNDS,
  ],
  slowSaveMs: [
    0,
    'if saving variables takes longer than this, the next save is postponed; 0: never. For example, with saveShare=0.1, a save of 6 s postpones the next until cells have run for 60 s. The next save is also made once the kernel has been idle for saveIdleMs',
    ZERO_ALLOWED_BOUNDS,
  ],
  maxLagMs: [
    300_000,
    "how long a busy kernel's variables may stay unsaved; after that, its next cell waits until they are saved",
  ],

  /** Interval of recording changes while threads or timers run. */
  collectEveryMs: 2_000,
  /** Largest state change stored inline in the log; larger ones become blobs. */
  entryBytes: 1_048_576,
  /** Most inline state per kernel; further changes become blobs. */
  tableBytes: 4_194_304,
} as const;

const DEFAULTS = { ...limitDefaultsOf(KERNEL), ...SUPERVISOR_LIMITS };
/** Timeouts and size limits of a replica, including those of its supervisor and its Raft log. */
export type ReplicaLimits = typeof DEFAULTS & { readonly group: RaftGroupLimits };
export const REPLICA_LIMITS: ReplicaLimits = { ...DEFAULTS, group: RAFT_GROUP_LIMITS };
export const REPLICA_LIMIT_OPTIONS = limitsToOptions('kernel', {
  ...SUPERVISOR_OPTION_SPECS,
  ...KERNEL,
});

/** A kernel's output message with its sequence number, as sent to the gateway. */
export interface NumberedKernelOutput {
  readonly seq: number;
  readonly after: number;
  readonly cell: number;
  readonly attempt: number;
  readonly message: JupyterMessage;
}

/** Numbers and buffers one kernel's outputs; see KernelOutputBuffer. */
export interface ReplicaOutputBuffer {
  readonly next: number;
  readonly first: number;
  readonly seen: number;
  advanceTo(next: number): void;
  add(cell: number, attempt: number, message: JupyterMessage): NumberedKernelOutput;
  outputsSeen(seq: number): void;
  decided(cell: number): void;
  has(from: number): boolean;
  read(from: number): Promise<NumberedKernelOutput[]>;
  close(): Promise<void>;
}

/** A replica's dependencies: those from its agent, plus its own clock and outputs. */
export interface ReplicaOptions extends Omit<AgentReplicaDependencies, 'log' | 'outputs'> {
  readonly log: Logger;
  readonly outputs: ReplicaOutputBuffer;
  /** Returns a random number in [0, 1), for Raft's election timeouts. */
  readonly random: () => number;
  /** Returns the time in ms, on the same monotonic clock as `Peers.lastContact`. */
  readonly now: () => number;
  readonly limits: ReplicaLimits;
  readonly afterStep?: SupervisorDependencies['afterStep'];
}
