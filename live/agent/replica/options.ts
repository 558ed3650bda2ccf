import { INBOX_LIMITS } from '../../jupyter/inbox.ts';
import type { JupyterMessage } from '../../jupyter/message.ts';
import { defaultsOf, optionsOf } from '../../limits.ts';
import type { ReplicaParts } from '../agent-options.ts';
import { GROUP_LIMITS, type GroupLimits, type Logger } from '../raft/options.ts';

const KERNEL = {
  fenceMarginMs: [
    500,
    'a cell on a host that is cut off stands still so long before it is given up',
  ],
  contactMs: [500, '… and goes on when the host was heard again for so long'],
  applyMs: [60_000, 'a process must take over variables within so long, plus 1 s per 10 MB'],
  collectAfterMs: [1_000, 'so long after a cell it is looked what changed since'],
  collectEveryMs: [2_000, '… and this often while threads or timers live on'],
  maxStarts: [5, 'starts of a process in a row that may fail'],
  restartMs: [250, 'wait before a second start; doubled for each one after'],
  healthyMs: [10_000, 'a process that lived so long did not fail at its start'],
  entryBytes: [1_048_576, 'a change of variables that is larger goes to files'],
  tableBytes: [4_194_304, '… and so do further ones when all variables together have more'],
  mostTableBytes: [33_554_432, 'a cell fails that makes the list of variables and files larger'],
  replyBytes: [262_144, 'a longer reply is cut to how the cell ended', { min: 1, max: 2 ** 22 }],
  devicesMs: [2_000, 'a cell whose GPUs are not free by then runs elsewhere'],
  // A process that ends says itself whether its cell had begun, and user code may lie.
  maxYields: [2, 'a cell that was given back so often counts as begun'],
} as const;

const DEFAULTS = { ...defaultsOf(KERNEL), ...INBOX_LIMITS };
export type ReplicaLimits = typeof DEFAULTS & { readonly group: GroupLimits };
export const REPLICA_LIMITS: ReplicaLimits = { ...DEFAULTS, group: GROUP_LIMITS };
export const REPLICA_OPTIONS = optionsOf('kernel', KERNEL);

/** An output with its number; see `output` on the wire. */
export interface Numbered {
  readonly seq: number;
  readonly after: number;
  readonly cell: number;
  readonly attempt: number;
  readonly message: JupyterMessage;
}

/** Outputs of one kernel on this host: numbered, and kept until nobody asks for them again. */
export interface ReplicaOutputs {
  readonly next: number;
  readonly first: number;
  readonly seen: number;
  advanceTo(next: number): void;
  add(cell: number, attempt: number, message: JupyterMessage): Numbered;
  outputsSeen(seq: number): void;
  decided(cell: number): void;
  has(from: number): boolean;
  read(from: number): Promise<Numbered[]>;
  close(): Promise<void>;
}

/**
 * What one replica is made with: its agent's parts, and its own of the clock and outputs.
 */
export interface ReplicaOptions extends Omit<ReplicaParts, 'log' | 'outputs'> {
  readonly log: Logger;
  readonly outputs: ReplicaOutputs;
  /** 0 ≤ x < 1 */
  readonly random: () => number;
  /** ms on the clock of Peers.lastContact */
  readonly now: () => number;
  readonly limits: ReplicaLimits;
}
