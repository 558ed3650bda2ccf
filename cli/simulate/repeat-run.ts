import { LEGACY_OPTION_VALUES } from '../../core/config/config.ts';
import type { Config, PartialConfig } from '../../core/config/options.ts';
import type { ReplyToCell, SchedulerEffect } from '../../core/effects.ts';
import { NbosError } from '../../core/errors.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { taskCompletionMs } from '../../core/record/cells-csv-row.ts';
import type { PastCell } from '../../core/record/recorded-run-history.ts';
import { REPLAY_DIVERGED_TEXT } from '../../core/record/replay-check.ts';
import { startDelayMs } from '../../core/state/execution.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import type { HistoryFromReports } from '../../experiments/fidelity/run-history.ts';
import type { RunReproductionInfo } from '../../experiments/run/perform-run.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { fitToCluster } from '../../sim/fit-to-cluster.ts';
import { buildRunConfig, type ResolvedPolicy, resolvePolicy } from '../../sim/policy-file.ts';
import { traceHash } from '../../traces/native/columns-file-format.ts';
import { ImportNoteList } from '../../traces/native/import-notes.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { type RunMetadata, readRun } from '../../traces/runs/run-folder.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import { dropRemovedOptionsAndWarn } from '../../util/config/removed-options.ts';
import { getString, isFlagSet, type ParsedArguments } from '../arguments.ts';
import { startProgressBar } from '../text/progress.ts';
import { loadTraceFromSpec } from '../trace/trace-spec.ts';
import type { Decision } from './step/answers.ts';
import { ProgramPolicy, programPolicyName } from './step/program-policy.ts';
import { readStoredAnswers } from './step/stored-answers.ts';

const SLICE = 20_000;

/** The field `source` of run.json, which says where the run's trace and policy came from. */
export interface RunSource extends RunReproductionInfo {
  /** Present if a program of `nbos step` made decisions. `decide` lists those that it asked for. */
  readonly program?: { readonly decide?: readonly Decision[] | undefined };
}

/** Makes the field `source` of run.json for a run that is started from the command line. */
export function runSourceOf(
  trace: RunSource['trace'],
  { policy, hash, file }: ResolvedPolicy,
  { seed }: Config,
  options: PartialConfig,
): RunSource {
  return { trace, seed, resample: false, policy: file ?? policy.name, policyHash: hash, options };
}

/** The inputs needed to simulate a finished run once more. */
export interface RepeatableRun {
  readonly trace: Trace;
  readonly policy: Policy;
  /** the policy's name, or the path of its file */
  readonly policyName: string;
  readonly config: Config;
}

/** Reloads the trace and policy of a simulated run, or returns the reason why it cannot. */
export async function loadRepeatableRun(
  given: ParsedArguments,
  folder: string,
): Promise<RepeatableRun | string> {
  const record = readRun(folder);
  const source = parseRunSource(record['source']);
  if (source === undefined) return 'its run.json does not name its trace and policy';
  try {
    const { policy: base, hash } = await resolvePolicy(source.policy);
    if (hash !== source.policyHash) return `${source.policy} has changed since the run`;
    const program =
      source.program && new ProgramPolicy(readStoredAnswers(folder), source.program.decide);
    const policy = program?.extend(base, programPolicyName(base)) ?? base;
    const stored = dropRemovedOptionsAndWarn(folder, record['config'] as object);
    const config = buildRunConfig(policy, LEGACY_OPTION_VALUES, stored as PartialConfig);
    const whole = await loadRunTrace(given, record, source);
    if (typeof whole === 'string') return whole;
    // Drop or resize sessions that are too large for the cluster, as the original run did, so that
    // session indices match those of that run.
    const trace = fitToCluster(whole, policy, config, new ImportNoteList());
    return { trace, policy, policyName: program ? policy.name : source.policy, config };
  } catch (error) {
    if (!(error instanceof NbosError) || error.code === 'interrupted') throw error;
    return `its policy cannot be loaded (${error.message})`;
  }
}

/** Loads the whole trace of a simulated run, or returns the reason why it cannot. */
export async function loadRunTrace(
  given: ParsedArguments,
  record: RunMetadata,
  source: RunReproductionInfo,
): Promise<Trace | string> {
  const moved = getString(given, 'trace');
  const spec = moved === undefined ? source.trace : { ...source.trace, path: moved };
  try {
    const { trace: whole } = await loadTraceFromSpec(given, spec, source);
    const recordedHash = (record['trace'] as { hash?: string } | undefined)?.hash;
    if (whole.hash === recordedHash) return whole;
    // Up to 0.9.0, a log was read without its node counts and waits.
    const earlier = {
      ...whole,
      cells: { ...whole.cells, hostCount: undefined, recordedWaitMs: undefined },
    };
    if (traceHash(earlier) === recordedHash) return { ...earlier, hash: recordedHash };
    return `${'path' in spec ? spec.path : 'the synthetic trace'} is not the trace of the run`;
  } catch (error) {
    if (!(error instanceof NbosError) || error.code === 'interrupted') throw error;
    return `its trace cannot be read (${error.message}; --trace names its new place)`;
  }
}

/**
 * Parses the field `source` of run.json. Returns undefined if the trace or the policy was an
 * in-memory object, and so cannot be loaded again.
 */
export function parseRunSource(value: unknown): RunSource | undefined {
  const source = value as Partial<RunSource> | undefined;
  const isAtHand = source?.trace === undefined || 'atHand' in source.trace;
  return !isAtHand && typeof source?.policy === 'string' ? (source as RunSource) : undefined;
}

/** What the caller wants to observe while a finished run is simulated again. */
export interface RepeatRunOptions {
  /**
   * the cell for which to record why each host was refused; the rerun may stop once that cell ends
   */
  readonly explain?: { readonly session: number; readonly cell: number };
  /** Called with the rerun's simulation engine. Returns the listener for the engine's events. */
  readonly watch: (
    engine: SimulationEngine,
  ) => (event: SchedulerEvent, effects: readonly SchedulerEffect[]) => void;
}

/**
 * Simulates a run again and compares the outcome with the run's saved reports. Returns '' if they
 * match, else the reason why the run cannot be reproduced.
 * @throws NbosError interrupted
 */
export async function repeatRun(
  given: ParsedArguments,
  run: RepeatableRun,
  history: HistoryFromReports,
  { explain, watch }: RepeatRunOptions,
): Promise<string> {
  const { trace, policy, config } = run;
  const check = new RecordCheck(history, trace);
  let isAnswered = false;
  // The engine handles its first event in its constructor, so buffer it for the listener.
  const early: Parameters<ReturnType<typeof watch>>[] = [];
  let notify: ReturnType<typeof watch> = (event, effects) => early.push([event, effects]);
  const after = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    if (isAnswered) return;
    notify(event, effects);
    for (const effect of effects) {
      if (effect.kind !== 'reply') continue;
      check.reply(effect);
      const isWanted = effect.session === explain?.session && effect.cell === explain.cell;
      // Stop at the requested cell's reply only if the run saved cells.csv. Otherwise the rerun
      // must finish, because only its totals can be checked against the original run.
      isAnswered ||= isWanted && history.hasCells;
    }
  };
  const options = { endsWithUsers: true, facts: explain !== undefined, explain: explain ?? null };
  const progress = startProgressBar('repeating', {
    unit: 'cells',
    quiet: isFlagSet(given, 'quiet'),
  });
  try {
    const engine = new SimulationEngine(
      trace,
      policy,
      config,
      { before: () => undefined, after },
      options,
    );
    notify = watch(engine);
    for (const [event, effects] of early) notify(event, effects);
    const untilMs = config.untilMs > 0 ? config.untilMs : history.untilMs;
    while (engine.advance(SLICE, untilMs) && !isAnswered && !check.hasFailed) {
      progress.update(engine.replies, trace.cells.count);
      await new Promise((resolve) => setImmediate(resolve));
      if (interruptController.signal.aborted)
        throw new NbosError('interrupted', 'it was interrupted');
    }
    if (!isAnswered) check.end(engine.core.state);
    return check.hasFailed ? REPLAY_DIVERGED_TEXT : '';
  } catch (error) {
    if (!(error instanceof NbosError) || error.code === 'interrupted') throw error;
    return `it cannot be simulated again (${error.message})`;
  } finally {
    progress.end();
  }
}

/**
 * Checks that a second simulation of a run matches the run's saved reports: each cell's outcome (or
 * the totals, if cells were not saved), and when each host started and ended.
 */
class RecordCheck {
  hasFailed = false;
  readonly #history: HistoryFromReports;
  readonly #trace: Trace;
  readonly #cells: Iterator<PastCell, undefined>;
  #completed = 0;
  #delayMs = 0;
  #tctMs = 0;

  constructor(history: HistoryFromReports, trace: Trace) {
    this.#history = history;
    this.#trace = trace;
    this.#cells = history.cells[Symbol.iterator]();
  }

  reply({ session, cell, status, execution }: ReplyToCell): void {
    if (status === 'completed') {
      this.#completed++;
      this.#delayMs += startDelayMs(execution);
      this.#tctMs += taskCompletionMs(execution);
    }
    if (!this.#history.hasCells) return;
    const past = this.#cells.next().value;
    const isSame =
      past?.cell === cell &&
      this.#history.sessions[past.session]!.id === this.#trace.sessions.ids[session] &&
      past.status === status &&
      past.reason === execution.reason &&
      past.submittedAt === execution.submittedAt &&
      past.ranOn === execution.ranOn &&
      past.steps.every((ms, step) => ms === execution.steps[step]);
    this.hasFailed ||= !isSame;
  }

  end(state: SchedulerState): void {
    const { hosts, summary, hasCells } = this.#history;
    // When comparing hosts' start and end times, treat times at or after the rerun's end as -1
    // (never). Runs saved in format version 1 went on releasing hosts after the last user had left,
    // which is where the rerun stops.
    const soFar = (at: number): number => (at >= state.now ? -1 : at);
    const areHostsSame = hosts.every(({ host, upAt, endAt }) => {
      const again = state.hosts[host] ?? { upAt: -1, endAt: -1 };
      return soFar(again.upAt) === soFar(upAt) && soFar(again.endAt) === soFar(endAt);
    });
    const isMean = (sum: number, column: string): boolean =>
      Math.abs(sum / Math.max(1, this.#completed) - Number(summary?.[column])) < 1e-3;
    const areCellsSame = hasCells
      ? (this.#cells.next().value?.status ?? 'unfinished') === 'unfinished'
      : summary?.['completed'] === this.#completed &&
        isMean(this.#delayMs, 'delay_mean_ms') &&
        isMean(this.#tctMs, 'tct_mean_ms');
    this.hasFailed ||= !areHostsSame || !areCellsSame;
  }
}
