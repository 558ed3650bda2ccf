import type { Config } from '../config/options.ts';
import type { ReplyToCell, SchedulerEffect } from '../effects.ts';
import type { SchedulerEvent } from '../events.ts';
import type { RecordedJob } from '../jobs/recorded-job.ts';
import { CELL_STEPS } from '../state/execution.ts';
import type { SchedulerSnapshot } from '../state/snapshot.ts';
import type { CellOrJobOutcome } from '../status/cell-or-job-outcome.ts';
import type { GatewayKernelFacts } from '../status/notebook-state.ts';
import type { HistoryLine } from './history/lines.ts';

/** Name of an exported journal in a run folder. */
export const JOURNAL_FILE = 'journal.ndjson';
/**
 * Version of the journal format. Version 2 added the names of hosts, version 3 the states of
 * kernels and the outcomes of cells, and version 4 the history lines.
 */
export const JOURNAL_VERSION = 4;

/**
 * One line of an exported journal: what the pages show (`HistoryLine`), or what a live scheduler
 * was given and decided, so that a decision can be explained. Each part begins with `start`. A
 * gateway opens one when it starts, and another whenever a part has become large or old; parts that
 * nobody needs any more are removed whole.
 */
export type JournalLine =
  | JournalStart
  | JournalEvent
  | JournalSessionLine
  | JournalHostIdLine
  | JournalKernelFactsLine
  | JournalOutcome
  | JournalEffectsHash
  | HistoryLine;

/**
 * The first line of each part of a journal, with the settings and state needed to replay that part.
 */
export interface JournalStart {
  t: 'start';
  v: number;
  /** name of the policy, or path of its file */
  policy: string;
  /** the complete configuration, including defaults */
  config: Config;
  /** Unix time in ms that corresponds to 0 in the events' `at` timestamps */
  epochMs: number;
  /**
   * the scheduler's state at the start of this part of the journal; absent if the scheduler started
   * empty
   */
  snapshot?: SchedulerSnapshot;
  /**
   * Set if this part's event lines include the scheduler's decisions, in `decided`. Version 0.1.0
   * wrote only a hash of the effects.
   */
  hasDecisions?: true;
}

/** An event that the scheduler accepted. */
export interface JournalEvent {
  t: 'event';
  event: SchedulerEvent;
  /**
   * set if another event of the same batch follows, so that scheduling was deferred (simulator
   * only)
   */
  more?: true;
  /**
   * the host requests, cell starts and replies that the event caused; omitted if there were none
   */
  decided?: JournalDecision[];
}

/**
 * A decision that readers need in order to show a run without repeating it. This is a stored format
 * and separate from `SchedulerEffect`, which may change with the scheduler: only add members here.
 */
export type JournalDecision =
  /** a request for a new host; `type` is an index into the configured host types */
  | { kind: 'provision'; host: number; type: number }
  | { kind: 'run'; session: number; cell: number; host: number }
  | ReplyDecision;

/**
 * The recorded outcome of a cell. Each field means the same as the matching column of cells.csv.
 */
export interface ReplyDecision {
  kind: 'reply';
  session: number;
  cell: number;
  status: 'completed' | 'aborted' | 'rejected';
  reason: string;
  host: number;
  replica: number;
  attempts: number;
  migrations: number;
  immediate: boolean;
  reused: boolean;
  /**
   * time in ms that the cell spent in each step, by step name; steps that took no time are omitted
   */
  steps: Record<string, number>;
}

/** A journal line that gives the id of the host to which the scheduler's events refer by number. */
export interface JournalHostIdLine {
  t: 'host';
  host: number;
  id: string;
}

/**
 * A journal line that gives the kernel, user and notebook behind a session number in the events.
 */
export interface JournalSessionLine {
  t: 'session';
  session: number;
  kernel: string;
  user: string;
  /** path of the session's notebook; '' if the session has no notebook */
  path: string;
  name: string;
  /** set if the notebook was opened under an earlier gateway */
  isAdopted?: true;
  /** set for the kernel of a batch job */
  job?: RecordedJob | undefined;
}

/** What the gateway knows of a kernel from the time `at` on. */
export interface JournalKernelFactsLine {
  t: 'kernel';
  /** the kernel's owner, who alone gets this line beside administrators */
  user: string;
  session: number;
  at: number;
  facts: GatewayKernelFacts;
  /** ids of the hosts of its replicas; empty if it has a process only while a cell runs */
  hosts: readonly string[];
}

/** How a cell or job has ended. The scheduler's reply says only that it has given its GPUs back. */
export interface JournalOutcome {
  t: 'outcome';
  user: string;
  session: number;
  /** `WHOLE_JOB_CELL_NUMBER` for a job, whose session has one cell at most */
  cell: number;
  at: number;
  outcome: CellOrJobOutcome;
  /** the number beside the cell in its notebook; absent if it has none, and before version 4 */
  count?: number | undefined;
}

export const WHOLE_JOB_CELL_NUMBER = -1;

/**
 * Hash of all effects of this part so far: hex SHA-256 over the texts `JSON.stringify(effects)` +
 * '\n' of each event, in order, `fact` effects left out. Written at least at the end.
 */
export interface JournalEffectsHash {
  t: 'effects';
  /** number of events that the hash covers, counted from the start of this journal part */
  events: number;
  hash: string;
  /** when the gateway stopped, on the scheduler's clock; only in its last line */
  stoppedAt?: number;
}

/**
 * Serializes the effects of one event for the journal's hash, against which a replay is checked.
 */
export function effectsTextForHash(effects: readonly SchedulerEffect[]): string {
  const decided = effects.filter(({ kind }) => kind !== 'fact');
  const hasWait = decided.some((each) => each.kind === 'reply' && each.execution.wait);
  return `${JSON.stringify(decided, hasWait ? withoutExplanation : undefined)}\n`;
}

/**
 * JSON replacer that omits `cause` and `shortage` from the `CellWait` in a cancelled cell's reply.
 * These fields only explain a decision, and must stay out of the hash so that journals of version
 * 0.7.0 still match on replay.
 */
function withoutExplanation(key: string, value: unknown): unknown {
  return key === 'wait' && value ? { ...value, cause: undefined, shortage: undefined } : value;
}

/**
 * Builds the journal line for an event, with the host requests, cell starts and replies it caused.
 */
export function buildJournalEventLine(
  event: SchedulerEvent,
  effects: readonly SchedulerEffect[],
): JournalEvent {
  const decided = decisionsIn(effects);
  return decided.length === 0 ? { t: 'event', event } : { t: 'event', event, decided };
}

/**
 * Whether the effects of a replayed event contain exactly the host requests, cell starts and
 * replies that the journal recorded for the event.
 */
export function matchesRecordedDecisions(
  { decided = [] }: JournalEvent,
  effects: readonly SchedulerEffect[],
): boolean {
  return JSON.stringify(decisionsIn(effects)) === JSON.stringify(decided);
}

function decisionsIn(effects: readonly SchedulerEffect[]): JournalDecision[] {
  const decided: JournalDecision[] = [];
  for (const effect of effects)
    if (effect.kind === 'provision-host')
      decided.push({ kind: 'provision', host: effect.host, type: effect.type });
    else if (effect.kind === 'execute')
      decided.push({ kind: 'run', session: effect.session, cell: effect.cell, host: effect.host });
    else if (effect.kind === 'reply') decided.push(replyDecision(effect));
  return decided;
}

function replyDecision({ session, cell, status, execution }: ReplyToCell): ReplyDecision {
  const steps = CELL_STEPS.map((step, index) => [step, execution.steps[index]!] as const);
  return {
    kind: 'reply',
    session,
    cell,
    status,
    reason: execution.reason,
    host: execution.ranOn,
    replica: execution.replica,
    attempts: execution.attempt,
    migrations: execution.migrations,
    immediate: execution.immediate,
    reused: execution.reused,
    steps: Object.fromEntries(steps.filter(([, ms]) => ms !== 0)),
  };
}
