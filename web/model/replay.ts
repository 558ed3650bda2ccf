import { recordedConfig } from '../../core/config/config.ts';
import type { Effect, Fact } from '../../core/effects.ts';
import { NbosError } from '../../core/errors.ts';
import type { Event } from '../../core/events.ts';
import { ParkingWatch } from '../../core/gpus/parking-watch.ts';
import type { Policy } from '../../core/policies/policy.ts';
import type { PastSession } from '../../core/record/history.ts';
import {
  JOURNAL_VERSION,
  type JournalLine,
  type JournalSession,
  type JournalStart,
} from '../../core/record/journal.ts';
import { Core } from '../../core/scheduler.ts';
import { type Execution, stoodStillMs } from '../../core/state/execution.ts';
import { GpuMemoryWatch } from '../../sim/recorded/gpu-memory.ts';
import { type CellRow, type Refused, refusedBy, rowOf } from './cell-rows.ts';
import type { Resumption } from './lines.ts';
import { policies } from './policies.ts';
import { Samples } from './samples.ts';
import type { Happening, HappeningKind } from './view.ts';

/**
 * An event for the activity log, before the scheduler's numeric host and session ids are replaced
 * by names, and its time is converted to wall-clock time.
 */
export interface RawHappening {
  readonly at: number;
  readonly kind: HappeningKind;
  readonly host: number;
  readonly session: number;
  readonly cell: number;
  readonly gpuMillis: number;
  readonly detail: Happening['detail'];
}

const FACTS: Partial<Record<Fact['fact'], HappeningKind>> = {
  'host-up': 'host-up',
  'host-down': 'host-down',
  wait: 'wait',
  migrate: 'migrate',
  'replica-lost': 'replica-lost',
  suspend: 'suspend',
  resume: 'resume',
};
const KEPT_HAPPENINGS = 2_000;

/**
 * Replays one journal part through the scheduler, which reproduces the system's state at each line.
 * Also collects what the scheduler does not keep: finished cells, activity events and chart
 * samples.
 */
export class Replay {
  /** ms since the epoch at which the scheduler's time is 0 */
  readonly epochMs: number;
  readonly policy: Policy;
  readonly isSimulated: boolean;
  readonly core: Core;
  readonly samples: Samples;
  readonly gpuMemory: GpuMemoryWatch;
  readonly cells: CellRow[] = [];
  readonly resumptions: Resumption[] = [];
  readonly names = new Map<number, JournalSession>();
  readonly hostNames = new Map<number, string>();
  happenings: RawHappening[] = [];
  /** number of old activity events that were dropped from `happenings` */
  forgotten = 0;
  events = 0;
  readonly #parkings: ParkingWatch;
  readonly #closedAt = new Map<number, number>();
  readonly #refused = new Map<number, Refused>();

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
    const policy = policies.get(start.policy);
    if (policy === undefined)
      throw new NbosError(
        'policy-unknown',
        `this page does not have the policy ${start.policy}`,
        '"nbos status" shows the system in a terminal.',
      );
    this.epochMs = start.epochMs;
    this.policy = policy;
    const { snapshot } = start;
    const config = recordedConfig(start.config);
    this.core =
      snapshot === undefined
        ? Core.create(config, policy, { facts: true })
        : Core.restore(snapshot, config, policy, { facts: true });
    this.samples = new Samples(this.core.state);
    this.gpuMemory = new GpuMemoryWatch(this.core.state);
    this.#parkings = new ParkingWatch(this.core.state);
    // Every gateway that knows GPU memory records its decisions.
    this.isSimulated = start.hasDecisions === undefined;
  }

  /** The moment of the last event, on the scheduler's clock. */
  get at(): number {
    return this.core.state.now;
  }

  /**
   * Applies one journal line: a scheduler event, or the name of a notebook or host.
   * @throws NbosError for an event that contradicts the scheduler's state
   */
  take(line: JournalLine): void {
    if (line.t === 'event') this.#step(line.event, line.more ?? false);
    else if (line.t === 'session') this.names.set(line.session, line);
    else if (line.t === 'host') this.hostNames.set(line.host, line.id);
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

  /** Why each host could not run this cell when the cell began to wait. */
  refusedFor({ id }: Readonly<Execution>): Refused {
    return this.#refused.get(id);
  }

  #step(event: Event, more: boolean): void {
    this.samples.before(event.at);
    const effects = this.core.step(event, more);
    this.events++;
    this.gpuMemory.after(event);
    const { at } = event;
    const none = { at, host: -1, session: -1, cell: -1, gpuMillis: 0, detail: '' };
    if (event.kind === 'session-opened')
      this.#notify({ ...none, kind: 'opened', session: event.session });
    else if (event.kind === 'session-closed') {
      this.#closedAt.set(event.session, at);
      this.#notify({ ...none, kind: 'closed', session: event.session });
    } else if (event.kind === 'host-suspected' && event.on)
      this.#notify({ ...none, kind: 'host-suspect', host: event.host });
    for (const change of this.#parkings.after(event, effects)) this.#notify({ ...none, ...change });
    // An indexed loop for speed: this runs for every event.
    for (let index = 0; index < effects.length; index++) this.#effect(effects[index]!, event);
  }

  #effect(effect: Effect, cause: Event): void {
    const { at } = cause;
    if (effect.kind === 'execute') {
      const { host, session, cell, gpuMillis } = effect;
      const detail =
        cause.kind === 'execution-adopted' && cause.session === session ? 'adopted' : '';
      this.#notify({ at, kind: 'start', host, session, cell, gpuMillis, detail });
    } else if (effect.kind === 'reply') {
      const { execution, status, session, cell } = effect;
      this.cells.push(rowOf(execution, status, at, this.#refused.get(execution.id)));
      this.#refused.delete(execution.id);
      const { ranOn: host, need } = execution;
      const about = { host, session, cell, gpuMillis: need.gpuMillis };
      this.#notify({ at, kind: 'reply', ...about, detail: status });
    } else if (effect.kind === 'fact') this.#fact(effect, at);
  }

  #fact({ fact, host, session, cell, gpuMillis, detail }: Fact, at: number): void {
    const kind = FACTS[fact];
    if (kind === undefined) return;
    this.#notify({ at, kind, host, session, cell, gpuMillis, detail });
    const { state } = this.core;
    const execution = state.executions.slots[state.sessions[session]?.active ?? -1];
    if (execution?.cell !== cell) return;
    if (kind === 'resume')
      this.resumptions.push({ session, cell, at, suspendedMs: stoodStillMs(execution, at) });
    else if (kind === 'wait' && !this.#refused.has(execution.id))
      this.#refused.set(execution.id, refusedBy(state, execution));
  }

  #notify(happening: RawHappening): void {
    if (this.happenings.push(happening) < 2 * KEPT_HAPPENINGS) return;
    this.happenings = this.happenings.slice(KEPT_HAPPENINGS);
    this.forgotten += KEPT_HAPPENINGS;
  }
}
