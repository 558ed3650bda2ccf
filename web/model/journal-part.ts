import type { Config } from '../../core/config/options.ts';
import { JOURNAL_VERSION, type JournalLine, type JournalStart } from '../../core/record/journal.ts';
import { historyOfJournalPart } from '../../core/record/journal-history.ts';
import {
  type HistoryViewMessage,
  notReplayedText,
} from '../../core/record/recorded-run-history.ts';
import { compareReplayWithJournal, REPLAY_DIVERGED_TEXT } from '../../core/record/replay-check.ts';
import type { HistorySegment } from './chart-series.ts';
import { knownPolicies } from './policy-registry.ts';
import { viewFromRecord } from './record-view.ts';
import { JournalReplay } from './replay.ts';
import { type ViewRequest, viewFromReplay } from './replay-view.ts';
import { segmentFromRecord } from './rows-from-record.ts';
import type { DashboardView } from './view-types.ts';

/** A line of a journal part (one file of a run's history), from a gateway or from `nbos view`. */
export type DashboardJournalLine = JournalLine | HistoryViewMessage;

/**
 * One time range of a run, as the dashboard holds it. Its state comes either from replaying the
 * journal through the scheduler, or from the recorded outcomes alone.
 */
export interface LoadedJournalPart {
  readonly epochMs: number;
  /** time of the latest scheduler event, in ms since `epochMs` */
  readonly at: number;
  /** name of the policy, or path of its file */
  readonly policy: string;
  readonly config: Config;
  /**
   * Applies the next journal line.
   * @throws NbosError for an event that contradicts the scheduler's state
   */
  take(line: JournalLine): void;
  view(wanted: ViewRequest): DashboardView;
  /** Returns the data for the usage chart up to the time `until`, in ms since `epochMs`. */
  stretch(until?: number): HistorySegment;
}

/**
 * Creates a Part that rebuilds the cluster's state by replaying journal lines through the
 * scheduler.
 * @throws NbosError format-version, policy-unknown
 */
export function replayedJournalPart(start: JournalStart): LoadedJournalPart {
  const replay = new JournalReplay(start);
  const { epochMs, samples, cells, core } = replay;
  return {
    epochMs,
    policy: start.policy,
    config: core.state.config,
    get at() {
      return replay.at;
    },
    take: (line) => replay.take(line),
    view: (wanted) => viewFromReplay(replay, wanted),
    stretch: (until = replay.at) => ({
      epochMs,
      cells,
      active: core.state.sessions
        .flatMap((session) => core.state.executions.slots[session?.active ?? -1] ?? [])
        .map((execution) => replay.openRow(execution, until)),
      resumptions: replay.resumptions,
      hostNames: replay.hostNames,
      hostSizes: core.state.hostTypes,
      sharedMemory: replay.gpuMemory.measured(),
      mostHosts: core.state.totals.hostsPeak,
      sessions: replay.sessions(),
      samples: [...samples.list, samples.upTo(until)],
      unfinished: core.state.executions.slots
        .filter(({ state }) => state !== 'done')
        .sort((a, b) => a.id - b.id)
        .map(({ session, submittedAt, need }) => ({
          session,
          submittedAt,
          gpuMillis: need.gpuMillis,
        })),
    }),
  };
}

/** Creates a Part from the recorded outcomes of a run, without running the scheduler. */
export function recordedJournalPart(record: HistoryViewMessage): LoadedJournalPart {
  const { history } = record;
  let stretch: HistorySegment | undefined;
  return {
    epochMs: history.epochMs,
    policy: history.policy,
    config: history.config,
    at: history.untilMs,
    take: () => undefined,
    view: (wanted) => viewFromRecord(record, wanted),
    stretch: () => {
      stretch ??= segmentFromRecord(history);
      return stretch;
    },
  };
}

/**
 * Replays a journal file through the scheduler bundled with the dashboard. Returns undefined if
 * that reproduces the recorded decisions. Otherwise returns the outcomes recorded in the file,
 * which the dashboard can show without a replay.
 */
export async function historyIfReplayDiverges(
  start: JournalStart,
  lines: readonly JournalLine[],
): Promise<HistoryViewMessage | undefined> {
  const why = await whyNotRepeated(start, lines);
  if (why === '') return undefined;
  const history = historyOfJournalPart(start, lines);
  return { t: 'record', note: notReplayedText(why, history), history };
}

async function whyNotRepeated(start: JournalStart, lines: readonly JournalLine[]): Promise<string> {
  if (!knownPolicies.has(start.policy)) return `this page does not have the policy ${start.policy}`;
  let left: ReturnType<typeof compareReplayWithJournal>;
  try {
    const { core } = new JournalReplay(start);
    left = compareReplayWithJournal(start, lines, ({ event, more }) => core.step(event, more));
  } catch (error) {
    if (start.v > JOURNAL_VERSION) throw error;
    // Treat any error as a failure to reproduce the run: events and snapshots from another version
    // of the scheduler can cause errors of any kind.
    return REPLAY_DIVERGED_TEXT;
  }
  if (typeof left !== 'object') return left ?? '';
  // Browsers offer SHA-256 only over HTTPS and on the loopback.
  const digest = await crypto.subtle?.digest('SHA-256', new TextEncoder().encode(left.text));
  if (digest === undefined) return 'the replay cannot be verified without HTTPS';
  const hash = Array.from(new Uint8Array(digest), (byte) => byte.toString(16).padStart(2, '0'));
  return hash.join('') === left.hash ? '' : REPLAY_DIVERGED_TEXT;
}
