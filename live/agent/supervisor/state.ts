import type { GpuWork } from '../../../core/gpus/kept.ts';
import type { StartEntry, SubmitEntry } from '../../log/entries.ts';
import type { HistoryCommand } from '../../log/history-command.ts';
import type { SuspendAnswer } from '../../wire/messages.ts';
import type { CellResult } from '../kernel/runtime.ts';
import type { Fence } from './fence.ts';

/**
 * The supervisor's state for one kernel on this host. Only `step` writes it. Where the kernel's GPU
 * memory is (resident, parked or stuck) is recorded in the host's ledger, which neighbours read.
 */
export interface Supervised {
  /** `resting`: no process until one is needed. `stopped` is final. */
  mode: 'running' | 'resting' | 'stopped';
  process: Process | undefined;
  /** How many processes have been started. */
  generations: number;
  /** Consecutive processes that ended before they were healthy. */
  failures: number;
  /** Set from the end of a failed process until the next one is up. */
  failure: { readonly why: string; readonly at: number; restartAt: number } | undefined;
  cell: Cell | undefined;
  lease: Lease | undefined;
  /** The one operation in progress. The result of any other task is dropped. */
  task: Task | undefined;
  idleSince: number;
  /** After a failed save, the process counts as unable to free its GPUs until this time. */
  stuckUntil: number;
  /** Lines to show under the next cell. */
  notes: string[];
}

/** The kernel's process and all its descendants. */
export interface Process {
  is: 'starting' | 'up' | 'paused';
  readonly generation: number;
  readonly startedAt: number;
  /** The tree is on another kernel's GPU. Unless it can be parked, it is killed with this text. */
  eviction?: string | undefined;
}

/** A lease belongs to its cell, so it stays in place when the process is replaced. */
export interface Lease {
  readonly cell: Cell;
  readonly gpus: readonly number[];
  /** Whether variables may be loaded onto the GPUs: from their opening until the cell runs. */
  allowsLoading: boolean;
}

/** One attempt to run a cell, from its START until the log has decided it. */
export interface Cell {
  readonly start: StartEntry;
  readonly submit: SubmitEntry;
  /** An injected fault: yields the cell, or kills its process. */
  readonly fault: 'yield' | 'fail' | undefined;
  readonly fence: Fence;
  readonly acceptedAt: number;
  phase: Phase;
  /** Set when the code is sent to a process. */
  run?: Run;
  /** The code has ended. The outcome waits for a suspension that is under way. */
  result?: CellResult;
  /** Unanswered requests, oldest first. */
  requests: SuspensionRequest[];
  /** Start of the current suspension and length of the earlier ones, with parking and restoring. */
  suspendedAt: number | undefined;
  suspendedMs: number;
  /** An interrupt waits for the end of the suspension. */
  isInterrupted: boolean;
}

export interface Run {
  readonly generation: number;
  readonly at: number;
  readonly notes: readonly string[];
  readonly work: GpuWork | undefined;
}

export type Phase =
  | Preparing
  | { readonly is: 'running' }
  | Suspended
  | { readonly is: 'over'; readonly wasSuspended: boolean };

export interface Preparing {
  readonly is: 'preparing';
  /** The next step, in this order. A new process starts again at `load`. */
  stage: 'load' | 'count' | 'book' | 'open' | 'restore' | 'probe' | 'load-gpu' | 'run';
  stageAt: number;
  /** When the stage stops waiting, and the cell is yielded. */
  giveUpAt: number;
  retryAt: number;
  replacements: number;
  isProbed: boolean;
  /** The cell uses variables on the process's GPUs without leasing them. */
  borrows: boolean;
}

export interface Suspended {
  readonly is: 'suspended';
  readonly answer: SuspendAnswer;
  retryAt: number;
}

/** `resume-alone` is the supervisor's own request, made while the gateway is silent. */
export type SuspensionRequest =
  | { readonly to: 'suspend'; readonly mostMb: number }
  | { readonly to: 'resume' | 'resume-alone' };

/** An operation that the runner performs. `cell` is undefined for work between cells. */
export type Task = { readonly cell?: Cell | undefined } & (
  | { readonly to: 'load' }
  | { readonly to: 'command'; readonly command: HistoryCommand }
  /** Asks how many GPUs hold the variables that this code can reach. */
  | { readonly to: 'count'; readonly code: string }
  /** Asks the driver whether the tree has left its GPUs, and frees them if so. */
  | { readonly to: 'vacate' }
  | { readonly to: 'open' | 'restore' | 'probe'; readonly gpus: readonly number[] }
  | { readonly to: 'save'; readonly before?: 'park' }
  /** Saves the GPU state that the last cell could not copy to host memory. */
  | { readonly to: 'finish-save' }
  /** Saves, and has another process load the result, before a voluntary replacement. */
  | { readonly to: 'verify' }
  /** `countedMb`: the size with which the ledger has planned. */
  | { readonly to: 'measure'; readonly countedMb: number }
  | { readonly to: 'park'; readonly usedMb: number }
  /** Waits for exclusive use of the process, and then runs the cell. */
  | { readonly to: 'run' }
);

export function newSupervised(): Supervised {
  return {
    mode: 'resting',
    process: undefined,
    generations: 0,
    failures: 0,
    failure: undefined,
    cell: undefined,
    lease: undefined,
    task: undefined,
    idleSince: 0,
    stuckUntil: 0,
    notes: [],
  };
}

/** Whether the current process has run at least part of the current cell. */
export function isCellInProcess({ cell, process }: Supervised): boolean {
  return process !== undefined && cell?.run?.generation === process.generation;
}
