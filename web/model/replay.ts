import { resolveRecordedConfig } from '../../core/config/config.ts';
import type { ReplyToCell, ReportFact, SchedulerEffect } from '../../core/effects.ts';
import { NbosError } from '../../core/errors.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { ParkingChangeDetector } from '../../core/gpus/parking-change-detector.ts';
import type { Policy } from '../../core/policies/policy.ts';
import {
  JOURNAL_VERSION,
  type JournalKernelFactsLine,
  type JournalLine,
  type JournalOutcome,
  type JournalSessionLine,
  type JournalStart,
  WHOLE_JOB_CELL_NUMBER,
} from '../../core/record/journal.ts';
import type { PastSession } from '../../core/record/recorded-run-history.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import { type Execution, totalSuspendedMs } from '../../core/state/execution.ts';
import type { Session } from '../../core/state/session.ts';
import {
  type CellOrJobOutcome,
  cellOrJobOutcomeOf,
} from '../../core/status/cell-or-job-outcome.ts';
import {
  activeCellStatus,
  kernelFactsFromScheduler,
  type NotebookState,
  notebookState,
} from '../../core/status/notebook-state.ts';
import { jobIdOf } from '../../live/protocol/api/job-name.ts';
import { GpuMemoryCollector } from '../../sim/recorded/gpu-memory.ts';
import {
  type CellRow,
  cellRowOf,
  type HostRefusalCodes,
  hostRefusalCodesOf,
  unfinishedCellRow,
} from './cell-rows.ts';
import type { CellResumption } from './chart-series.ts';
import { GpuTimeSampler } from './gpu-time-samples.ts';
import { kernelChangesBetween } from './kernel-changes.ts';
import { knownPolicies } from './policy-registry.ts';
import { recentActivityOf } from './recent-activity.ts';
import type { ActivityEvent, ActivityEventKind } from './view-types.ts';

/**
 * An event for the activity log, before the scheduler's numeric host and session ids are replaced
 * by names, and its time is converted to wall-clock time.
 */
export interface RawActivityEvent {
  readonly number: number;
  readonly at: number;
  readonly kind: ActivityEventKind;
  readonly host: number;
  readonly session: number;
  readonly cell: number;
  readonly gpuMillis: number;
  readonly detail: ActivityEvent['detail'];
  outcome?: CellOrJobOutcome;
}

const FACTS: Partial<Record<ReportFact['fact'], ActivityEventKind>> = {
  'host-up': 'host-up',
  'host-down': 'host-down',
  wait: 'wait',
  migrate: 'migrate',
  'replica-lost': 'replica-lost',
  suspend: 'suspend',
};
/** Above this number, events are thinned out to those that a view shows. */
const MAX_HAPPENINGS = 2_000;
const NO_DETAILS = { host: -1, session: -1, cell: -1, gpuMillis: 0, detail: '' };
/** The first version of the journal that has kernels' facts and cells' outcomes. */
const WITH_OUTCOMES = 3;

/**
 * Replays one journal part through the scheduler, which reproduces the system's state at each line.
 * Also collects what the scheduler does not keep: finished cells, activity events and chart
 * samples.
 */
export class JournalReplay {
  /** ms since the epoch at which the scheduler's time is 0 */
  readonly epochMs: number;
  readonly policy: Policy;
  readonly isSimulated: boolean;
  readonly core: SchedulerCore;
  readonly samples: GpuTimeSampler;
  readonly gpuMemory: GpuMemoryCollector;
  readonly cells: CellRow[] = [];
  readonly resumptions: CellResumption[] = [];
  readonly names = new Map<number, JournalSessionLine>();
  readonly hostNames = new Map<number, string>();
  happenings: RawActivityEvent[] = [];
  #happened = 0;
  readonly #hasOutcomes: boolean;
  /** the gateway's latest line about each session */
  readonly #kernels = new Map<number, JournalKernelFactsLine>();
  readonly #preparedAt = new Map<number, number>();
  /** A cell's outcome and the scheduler's reply come in either order. The first waits here. */
  readonly #outcomes = new Map<string, CellOrJobOutcome>();
  readonly #replies = new Map<string, { outcome?: CellOrJobOutcome | undefined }[]>();
  /** by session: the number of the cell that the scheduler answered last */
  readonly #answered = new Map<number, number>();
  /** by session: the id of its latest cell that has waited for a quota */
  readonly #overQuota = new Map<number, number>();
  /** the time of the latest line, which may be later than the scheduler's latest event */
  #lineAt = 0;
  events = 0;
  readonly #parkings: ParkingChangeDetector;
  readonly #closedAt = new Map<number, number>();
  readonly #refused = new Map<number, HostRefusalCodes>();

  /**
   * Creates the scheduler from a journal file's first line, restoring its snapshot if there is one.
   * @throws NbosError format-version, policy-unknown
   */
  constructor(start: JournalStart) {
    if (start.v > JOURNAL_VERSION)
      throw new NbosError(
        'format-version',
        'this page is older than the gateway',
        'Reload the page.',
      );
    const policy = knownPolicies.get(start.policy);
    if (policy === undefined)
      throw new NbosError(
        'policy-unknown',
        `this page does not have the policy ${start.policy}`,
        '"nbos status" shows the system in a terminal.',
      );
    this.epochMs = start.epochMs;
    this.policy = policy;
    const { snapshot } = start;
    const config = resolveRecordedConfig(start.config);
    // Every gateway that knows GPU memory records its decisions.
    this.isSimulated = start.hasDecisions === undefined;
    // Only the simulator spreads a job over several hosts.
    const options = { facts: true, spreads: this.isSimulated };
    this.core =
      snapshot === undefined
        ? SchedulerCore.create(config, policy, options)
        : SchedulerCore.restore(snapshot, config, policy, options);
    this.samples = new GpuTimeSampler(this.core.state);
    this.gpuMemory = new GpuMemoryCollector(this.core.state);
    this.#parkings = new ParkingChangeDetector(this.core.state);
    this.#hasOutcomes = !this.isSimulated && start.v >= WITH_OUTCOMES;
  }

  /** The moment of the last event, on the scheduler's clock. */
  get at(): number {
    return Math.max(this.core.state.now, this.#lineAt);
  }

  /**
   * Applies one journal line: a scheduler event, or the name of a notebook or host.
   * @throws NbosError for an event that contradicts the scheduler's state
   */
  take(line: JournalLine): void {
    if (line.t === 'event') this.#step(line.event, line.more ?? false);
    else if (line.t === 'session') this.names.set(line.session, line);
    else if (line.t === 'host') this.hostNames.set(line.host, line.id);
    else if (line.t === 'kernel') this.#takeKernel(line);
    else if (line.t === 'outcome') this.#takeOutcome(line);
    else if (line.t === 'effects') this.#lineAt = Math.max(this.#lineAt, line.stoppedAt ?? 0);
  }

  #takeKernel(line: JournalKernelFactsLine): void {
    const { session, at } = line;
    const before = this.#kernels.get(session);
    this.#kernels.set(session, line);
    this.#lineAt = Math.max(this.#lineAt, at);
    const { state } = this.core;
    const { ranOn: host = -1, need } =
      state.executions.slots[state.sessions[session]?.active ?? -1] ?? {};
    if (before?.facts.cell?.stage === 'preparing') this.#preparedAt.set(session, at);
    for (const change of kernelChangesBetween(before, line))
      this.#notify({
        ...NO_DETAILS,
        at,
        session,
        host,
        gpuMillis: need?.gpuMillis ?? 0,
        ...change,
      });
  }

  #takeOutcome({ session, cell, at, outcome }: JournalOutcome): void {
    this.#lineAt = Math.max(this.#lineAt, at);
    const key = `${session} ${cell}`;
    const replied = this.#replies.get(key);
    this.#replies.delete(key);
    for (const each of replied ?? []) each.outcome = outcome;
    if (replied !== undefined) return;
    // A job can end before the scheduler has had its cell, and a cell while no gateway runs.
    const isByServer = outcome.is === 'stopped' && outcome.by === 'server';
    const isIdle = (this.core.state.sessions[session]?.active ?? -1) === -1;
    if (isIdle && (cell === WHOLE_JOB_CELL_NUMBER || isByServer))
      this.#notify({ ...NO_DETAILS, at, session, cell, kind: 'reply', outcome });
    else this.#outcomes.set(key, outcome);
  }

  #isJob(session: number): boolean {
    return jobIdOf(this.names.get(session)?.path ?? '') !== undefined;
  }

  #outcomeKey(session: number, cell: number): string {
    return `${session} ${this.#isJob(session) ? WHOLE_JOB_CELL_NUMBER : cell}`;
  }

  stateOf(session: Session): NotebookState {
    const { state } = this.core;
    const scheduled = activeCellStatus(state, session.id);
    const recorded = this.#kernels.get(session.id)?.facts;
    // The gateway's lines are samples. They may still name a cell that the scheduler has answered.
    if (recorded !== undefined) {
      const { cell, ...rest } = recorded;
      const isOver = scheduled === undefined && cell?.number === this.#answered.get(session.id);
      return notebookState(isOver ? rest : recorded, scheduled);
    }
    const facts = kernelFactsFromScheduler(state, session, this.isSimulated);
    if (!this.#isJob(session.id)) return notebookState(facts, scheduled);
    const life = session.executed > 0 && scheduled === undefined ? 'closed' : facts.life;
    return notebookState({ life, isJob: true }, scheduled);
  }

  openRow(execution: Readonly<Execution>, at: number): CellRow {
    const { id, session } = execution;
    const cell = this.#kernels.get(session)?.facts.cell;
    const preparedAt = this.#preparedAt.get(session) ?? 0;
    return unfinishedCellRow(execution, at, this.#refused.get(id), { cell, preparedAt });
  }

  /** The notebooks that were open at any time in the journal lines replayed so far. */
  sessions(): PastSession[] {
    return this.core.state.sessions.flatMap((session): PastSession[] => {
      const closedAt = session && this.#closedAt.get(session.id);
      if (session === undefined || (session.state === 'closed' && closedAt === undefined))
        return [];
      const { id, openedAt, need, gpuType } = session;
      const { kernel = '', path = '', user = '' } = this.names.get(id) ?? {};
      const name = { id: kernel, path, user, isKnown: kernel !== '' };
      return [{ session: id, ...name, openedAt, closedAt: closedAt ?? -1, need, gpuType }];
    });
  }

  #step(event: SchedulerEvent, more: boolean): void {
    this.samples.before(event.at);
    const { slots } = this.core.state.executions;
    const wasPaused = event.kind === 'execution-resumed' && !!slots[event.execution]?.turn?.pause;
    const effects = this.core.step(event, more);
    this.events++;
    this.gpuMemory.after(event);
    const { at } = event;
    const none = { ...NO_DETAILS, at };
    if (event.kind === 'session-opened') {
      const { session } = event;
      if (!this.names.get(session)?.isAdopted) this.#notify({ ...none, kind: 'opened', session });
    } else if (event.kind === 'session-closed') {
      const { session } = event;
      this.#closedAt.set(session, at);
      // A notebook that was shut down earlier now only loses its kept variables.
      if (this.#kernels.get(session)?.facts.life !== 'closed')
        this.#notify({ ...none, kind: 'closed', session });
    } else if (event.kind === 'host-suspected')
      this.#notify({ ...none, kind: event.on ? 'host-suspect' : 'host-heard', host: event.host });
    else if (event.kind === 'drain-requested')
      this.#notify({ ...none, kind: event.on ? 'host-drained' : 'host-enabled', host: event.host });
    // The scheduler notes a parking when it asks for one, and a gateway when its host has done it.
    if (!this.#hasOutcomes)
      for (const change of this.#parkings.after(event, effects))
        this.#notify({ ...none, ...change });
    // An indexed loop for speed: this runs for every event.
    for (let index = 0; index < effects.length; index++) this.#effect(effects[index]!, event);
    this.#noteCellEvent(event, wasPaused);
  }

  /** Notes what the scheduler has no fact for: a wait for a quota, and a resumption that is done. */
  #noteCellEvent(event: SchedulerEvent, wasPaused: boolean): void {
    const { executions, sessions, hasQuotas } = this.core.state;
    const { at } = event;
    if (event.kind === 'execution-resumed') {
      const execution = executions.slots[event.execution];
      if (wasPaused && execution !== undefined && execution.turn?.pause === undefined) {
        const { session, cell, ranOn: host, need } = execution;
        this.#notify({
          at,
          kind: 'resume',
          host,
          session,
          cell,
          gpuMillis: need.gpuMillis,
          detail: '',
        });
        this.resumptions.push({ session, cell, at, suspendedMs: totalSuspendedMs(execution, at) });
      }
    }
    if (!hasQuotas) return;
    for (const { id, state, session, cell, need, slot } of executions.slots) {
      if (state !== 'quota-wait' || this.#overQuota.get(session) === id) continue;
      if (sessions[session]?.active !== slot) continue;
      this.#overQuota.set(session, id);
      const about = { session, cell, gpuMillis: need.gpuMillis };
      this.#notify({ at, kind: 'wait', host: -1, ...about, detail: 'waited-for-quota' });
    }
  }

  #effect(effect: SchedulerEffect, cause: SchedulerEvent): void {
    const { at } = cause;
    if (effect.kind === 'execute') {
      const { host, session, cell, gpuMillis } = effect;
      const detail =
        cause.kind === 'execution-adopted' && cause.session === session ? 'adopted' : '';
      // A cell whose host was away continues as a new run, to which its outcome belongs.
      if (this.#hasOutcomes) this.#replies.delete(this.#outcomeKey(session, cell));
      this.#notify({ at, kind: 'start', host, session, cell, gpuMillis, detail });
    } else if (effect.kind === 'reply') this.#reply(effect, at);
    else if (effect.kind === 'fact') this.#fact(effect, at);
  }

  #reply({ execution, status, session, cell }: ReplyToCell, at: number): void {
    const { id, ranOn: host, need, reason } = execution;
    const row = cellRowOf(execution, status, at, this.#refused.get(id));
    this.cells.push(row);
    this.#refused.delete(id);
    const key = this.#hasOutcomes ? this.#outcomeKey(session, cell) : '';
    const recorded = this.#outcomes.get(key);
    const outcome =
      recorded ??
      cellOrJobOutcomeOf({ kind: 'decision', status, reason, isSimulated: this.isSimulated });
    row.outcome = outcome;
    const about = { host, session, cell, gpuMillis: need.gpuMillis };
    const happening = this.#notify({ at, kind: 'reply', ...about, detail: '', outcome });
    if (!this.#hasOutcomes) return;
    this.#answered.set(session, cell);
    if (!this.#outcomes.delete(key)) this.#replies.set(key, [row, happening]);
  }

  #fact({ fact, host, session, cell, gpuMillis, detail }: ReportFact, at: number): void {
    const kind = FACTS[fact];
    if (kind === undefined) return;
    this.#notify({ at, kind, host, session, cell, gpuMillis, detail });
    const { state } = this.core;
    const execution = state.executions.slots[state.sessions[session]?.active ?? -1];
    if (kind === 'wait' && execution?.cell === cell && !this.#refused.has(execution.id))
      this.#refused.set(execution.id, hostRefusalCodesOf(state, execution));
  }

  #notify(told: Omit<RawActivityEvent, 'number'>): RawActivityEvent {
    const happening = { ...told, number: this.#happened++ };
    if (this.happenings.push(happening) > MAX_HAPPENINGS)
      this.happenings = recentActivityOf(this.happenings);
    return happening;
  }
}
