import type { Config } from '../config/options.ts';
import type { RecordedJob } from '../jobs/recorded-job.ts';
import { CELL_STEP_INDEX, CELL_STEPS } from '../state/execution.ts';
import type { ResourceVector } from '../state/resources.ts';
import type { FinishedExecution } from './cells-csv-row.ts';

/**
 * The history of a run, as recorded in a run folder or a journal part. Reading it needs no
 * scheduler, so it stays valid when the scheduler changes. Times are ms on the run's clock; -1
 * means never.
 */
export interface RecordedRunHistory {
  /** name of the policy, or path of its file */
  readonly policy: string;
  /**
   * the run's configuration; `resolveRecordedConfig` fills in options that did not exist at the time of
   * the run
   */
  readonly config: Config;
  /** ms since the epoch at which the run's clock is 0; 0 when the run has no date */
  readonly epochMs: number;
  readonly fromMs: number;
  readonly untilMs: number;
  readonly hosts: readonly PastHost[];
  readonly sessions: readonly PastSession[];
  /**
   * the run's cells; an iterable, so that a reader can search a million cells without holding them
   * all
   */
  readonly cells: Iterable<PastCell>;
  /**
   * cluster-wide counts of hosts, GPUs and cells over time; only if the run lacks cell or host
   * records
   */
  readonly levels: readonly ClusterCountsSample[];
  /** a sentence that tells the user which information about the run was not recorded */
  readonly missing: string;
  /** set for a simulation, in which a completed cell has succeeded */
  readonly isSimulated?: boolean | undefined;
}

export interface PastHost {
  readonly host: number;
  readonly name: string;
  gpuMillis: number;
  readonly gpuType: string;
  readonly pricePerHour: number;
  readonly requestedAt: number;
  upAt: number;
  endAt: number;
  /** the host's final state: 'up', 'released', 'lost' or 'failed' */
  end: string;
}

export interface PastSession {
  readonly session: number;
  /** the kernel's id in a live system, or the session's id in a trace */
  readonly id: string;
  readonly path: string;
  readonly user: string;
  /**
   * false if the session's kernel id, path and user were withheld, as for another user's notebook
   */
  readonly isKnown: boolean;
  readonly openedAt: number;
  closedAt: number;
  readonly need: Readonly<ResourceVector>;
  readonly gpuType: string;
  /** see `JournalSessionLine` */
  readonly isAdopted?: boolean | undefined;
  readonly job?: RecordedJob | undefined;
}

/**
 * A cell of a recorded run. `reason` is '' and the host `ranOn` is -1 if they were not recorded.
 */
export interface PastCell extends FinishedExecution {
  readonly session: number;
  readonly need: Readonly<ResourceVector>;
  /**
   * how the cell ended; 'unknown' if only its submission was recorded, so it may or may not have
   * run
   */
  status: 'completed' | 'aborted' | 'rejected' | 'unfinished' | 'unknown';
  /** when the cell was answered, in ms on the run's clock; -1 if no answer was recorded */
  endedAt: number;
  /** bit set of the GPUs of its latest run, which only history lines have */
  readonly devices?: number;
  /** the run time without slowdown by neighbours or hosts, which only a run's reports have */
  readonly durationMs?: number;
}

/**
 * The cluster's counts of hosts, GPUs, notebooks and cells at one time, from a row of timeline.csv.
 */
export interface ClusterCountsSample {
  readonly at: number;
  readonly hosts: number;
  readonly gpus: number;
  readonly allocatedGpus: number;
  readonly boundGpus: number;
  readonly demandedGpus: number;
  readonly oracleGpus: number;
  readonly notebooks: number;
  readonly running: number;
  readonly waiting: number;
}

const ON_GPUS = [
  CELL_STEP_INDEX.state_read,
  CELL_STEP_INDEX.election,
  CELL_STEP_INDEX.device_load,
  CELL_STEP_INDEX.run,
  CELL_STEP_INDEX.device_unload,
  CELL_STEP_INDEX.state_commit,
];

/**
 * When a cell ran on its host; undefined when it never did. The record has sums of steps and not
 * their order, so a cell that was suspended or restarted counts as waiting first and running last.
 */
export function cellRunInterval(
  cell: PastCell,
): readonly [fromMs: number, untilMs: number] | undefined {
  const { steps, submittedAt, status } = cell;
  const ranMs = ON_GPUS.reduce((sum, step) => sum + steps[step]!, 0);
  const lostMs = status === 'aborted' ? steps[CELL_STEP_INDEX.lost]! : 0;
  if (ranMs + lostMs === 0) return undefined;
  const untilMs = steps.reduce((sum, ms) => sum + ms, submittedAt) - steps[CELL_STEP_INDEX.reply]!;
  return [untilMs - ranMs - lostMs, untilMs];
}

/** Whether any cell was suspended. `cellRunInterval` is then wrong about when it ran. */
export function anyCellWasSuspended(cells: Iterable<PastCell>): boolean {
  for (const { steps } of cells) if (steps[CELL_STEP_INDEX.suspended]! > 0) return true;
  return false;
}

export const SUSPENSION_ORDER_UNKNOWN_TEXT =
  'The record has how long each cell was suspended, but not when: ' +
  'such a cell is shown as waiting first and running last.';

/** A cell of which only the submission is known so far. */
export function newSubmittedPastCell(
  asked: Pick<PastCell, 'session' | 'cell' | 'submittedAt' | 'need'>,
): PastCell {
  return {
    session: asked.session,
    cell: asked.cell,
    submittedAt: asked.submittedAt,
    need: asked.need,
    status: 'unknown',
    endedAt: -1,
    reason: '',
    immediate: false,
    reused: false,
    attempt: 1,
    migrations: 0,
    ranOn: -1,
    replica: -1,
    steps: CELL_STEPS.map(() => 0),
  };
}

/**
 * Whether `at` lies in [since, until). A `since` of -1 never began; an `until` of -1 never ended.
 */
export function isWithinLifetime(since: number, until: number, at: number): boolean {
  return since !== -1 && since <= at && (until === -1 || at < until);
}

/**
 * Tells the user why a run's stored history is shown instead of a replay, and what that history
 * lacks.
 */
export function notReplayedText(
  why: string,
  { missing }: Pick<RecordedRunHistory, 'missing'>,
): string {
  return `From the record alone, because ${why}. ${missing}`.trimEnd();
}

/** Facts about a run that the page shows beside its history. */
export interface ViewedRunInfo {
  readonly name: string;
  /** GPU-hours saved, from the run's comparison report; only if both policies did the same work */
  readonly saved?: { readonly gpuHours: number; readonly against: string };
}

/** What `nbos view` tells its page. */
export interface ServedRun extends ViewedRunInfo {
  /** lets another browser open a link to this run */
  readonly token: string;
}
