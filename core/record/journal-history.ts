import { hostTypesOf, resolveRecordedConfig } from '../config/config.ts';
import type { Config, HostType } from '../config/options.ts';
import type { SchedulerEvent } from '../events.ts';
import { CELL_STEP_INDEX, CELL_STEPS } from '../state/execution.ts';
import { countBits } from '../state/host.ts';
import { copyVector, type ResourceVector } from '../state/resources.ts';
import type { JournalDecision, JournalLine, JournalSessionLine, JournalStart } from './journal.ts';
import { LegacyCellRunMatcher } from './legacy-cell-run-matcher.ts';
import {
  anyCellWasSuspended,
  newSubmittedPastCell,
  type PastCell,
  type PastHost,
  type PastSession,
  type RecordedRunHistory,
  SUSPENSION_ORDER_UNKNOWN_TEXT,
} from './recorded-run-history.ts';

/**
 * The members of a scheduler's snapshot that are read here. Stored journals hold them in this form.
 * When `SchedulerSnapshot` stops fitting this type, read both forms.
 */
interface StoredState {
  readonly now: number;
  readonly hosts: readonly {
    readonly id: number;
    readonly type: number;
    readonly requestedAt: number;
    readonly upAt: number;
    readonly endAt: number;
    readonly missingDevices?: number;
  }[];
  readonly sessions: readonly (StoredSession | null)[];
  readonly executions: {
    readonly slots: readonly StoredExecution[];
    readonly free: readonly number[];
  };
}

interface StoredSession {
  readonly id: number;
  readonly state: string;
  readonly openedAt: number;
  readonly need: Readonly<ResourceVector>;
  readonly gpuType: string;
}

interface StoredExecution extends Pick<PastCell, 'session' | 'cell' | 'submittedAt' | 'need'> {
  readonly slot: number;
  readonly state: string;
  readonly steps: readonly number[];
  readonly ranOn: number;
  readonly executedAt: number;
}

/**
 * Names of the phases whose durations a version 2 snapshot stores in a cell's `steps`, in stored
 * order.
 */
const STORED_STEPS = [
  'gateway',
  'queue',
  'provisioning',
  'container_start',
  'migration',
  'state_read',
  'election',
  'device_load',
  'lost',
  'run',
  'suspended',
  'device_unload',
  'state_commit',
  'reply',
] as const;

export interface JournalHistory extends RecordedRunHistory {
  readonly cells: readonly PastCell[];
  /**
   * Number of runs that could not be attributed to a cell with certainty. Always 0 if the journal
   * includes the scheduler's decisions.
   */
  readonly uncertain: number;
}

/**
 * Reconstructs hosts, sessions and cells from the events and decisions of a journal part that has
 * no history lines: its `start` line and later `lines`.
 */
export function historyOfJournalPart(
  start: JournalStart,
  lines: readonly JournalLine[],
): JournalHistory {
  const reader = new PartReader(start, lines);
  for (const line of lines) if (line.t === 'event') reader.take(line.event, line.decided ?? []);
  return reader.history();
}

class PartReader {
  readonly #start: JournalStart;
  readonly #config: Config;
  readonly #types: readonly HostType[];
  readonly #names = new Map<number, JournalSessionLine>();
  readonly #hostNames = new Map<number, string>();
  readonly #hosts = new Map<number, PastHost>();
  readonly #sessions = new Map<number, PastSession>();
  readonly #cells: PastCell[] = [];
  /** unanswered cells, keyed by session and cell number; `startedAt` is -1 until the cell runs */
  readonly #open = new Map<string, { readonly cell: PastCell; startedAt: number }>();
  /**
   * infers which cell each run belongs to; only needed if the journal lacks the scheduler's
   * decisions
   */
  readonly #matcher: LegacyCellRunMatcher | undefined;
  #at: number;

  constructor(start: JournalStart, lines: readonly JournalLine[]) {
    this.#start = start;
    this.#config = resolveRecordedConfig(start.config);
    this.#types = start.snapshot?.live?.hostTypes ?? hostTypesOf(this.#config);
    for (const line of lines)
      if (line.t === 'session') this.#names.set(line.session, line);
      else if (line.t === 'host') this.#hostNames.set(line.host, line.id);
    const state: StoredState | undefined = start.snapshot;
    const { slots = [], free = [] } = state?.executions ?? {};
    this.#matcher = start.hasDecisions ? undefined : new LegacyCellRunMatcher(slots.length, free);
    this.#at = state?.now ?? 0;
    if (state !== undefined) this.#restore(state);
  }

  #restore({ hosts, sessions, executions }: StoredState): void {
    for (const { id, type, requestedAt, upAt, endAt, missingDevices = 0 } of hosts) {
      if (endAt !== -1) continue;
      const host = this.#addHost(id, type, requestedAt);
      host.upAt = upAt;
      host.gpuMillis -= 1000 * countBits(missingDevices);
    }
    for (const session of sessions)
      if (session !== null && session.state !== 'closed')
        this.#addSession(session.id, session, session.openedAt);
    for (const execution of executions.slots) {
      const { state, steps, slot, ranOn, executedAt } = execution;
      if (state === 'done') continue;
      const isReleased = state === 'replying';
      const isRunning = isReleased || state === 'running' || state.startsWith('suspend');
      const cell = this.#addCell(execution, steps[0]!, isRunning ? executedAt : -1);
      if (isRunning) cell.ranOn = ranOn;
      if (isReleased && this.#matcher !== undefined)
        for (const [index, step] of STORED_STEPS.entries())
          cell.steps[CELL_STEP_INDEX[step]] = steps[index]!;
      this.#matcher?.arrived(cell, cell.submittedAt + steps[0]!, slot, isReleased);
    }
  }

  take(event: SchedulerEvent, decided: readonly JournalDecision[]): void {
    const { at } = event;
    this.#at = at;
    switch (event.kind) {
      case 'host-up': {
        const host = this.#hosts.get(event.host) ?? this.#addHost(event.host, 0, at);
        host.upAt = at;
        if (event.described === undefined) break;
        const { gpus, gpuType, pricePerHour } = event.described;
        Object.assign(host, { gpuMillis: gpus * 1000, gpuType, pricePerHour });
        break;
      }
      case 'host-released':
      case 'host-lost':
      case 'host-failed': {
        const host = this.#hosts.get(event.host);
        if (host?.endAt !== -1) break;
        host.endAt = at;
        host.end = event.kind.slice('host-'.length);
        break;
      }
      case 'device-excluded': {
        const host = this.#hosts.get(event.host);
        if (host !== undefined && event.reason === 'operator') host.gpuMillis -= 1000;
        this.#matcher?.event(event);
        break;
      }
      case 'session-opened':
      case 'session-adopted':
        this.#addSession(event.session, event, at);
        break;
      case 'session-closed': {
        const session = this.#sessions.get(event.session);
        if (session !== undefined) session.closedAt = at;
        break;
      }
      case 'cell-submitted':
      case 'execution-adopted': {
        const cell = this.#addCell(event, at - event.submittedAt, -1);
        this.#matcher?.arrived(cell, at);
        if (this.#couldBeRejected(cell)) this.#matcher?.doubt();
        break;
      }
      case 'execution-yielded': {
        const open = event.needs && this.#open.get(`${event.needs.session} ${event.needs.cell}`);
        if (open !== undefined) Object.assign(open.cell, { need: copyVector(event.needs!.need) });
        this.#matcher?.event(event);
        break;
      }
      default:
        this.#matcher?.event(event);
    }
    for (const decision of decided) this.#decided(decision, at);
  }

  #couldBeRejected({ need }: PastCell): boolean {
    const { queueLimit, kernelQueueLimit } = this.#config;
    const fits = (type: HostType): boolean =>
      need.gpuMillis <= type.gpus * 1000 &&
      need.cpuMillis <= type.cpuMillis &&
      need.memoryMb <= type.memoryMb &&
      need.vramMb <= type.vramMb;
    const open = this.#matcher?.openCells ?? 0;
    return open > Math.min(queueLimit, kernelQueueLimit) || !this.#types.some(fits);
  }

  #decided(decision: JournalDecision, at: number): void {
    if (decision.kind === 'provision') {
      this.#addHost(decision.host, decision.type, at);
      return;
    }
    const key = `${decision.session} ${decision.cell}`;
    const open = this.#open.get(key);
    if (open === undefined) return;
    const { cell } = open;
    cell.ranOn = decision.host;
    if (decision.kind === 'run') {
      open.startedAt = at;
      return;
    }
    this.#open.delete(key);
    cell.endedAt = at;
    cell.status = decision.status;
    cell.reason = decision.reason;
    cell.replica = decision.replica;
    cell.attempt = decision.attempts;
    cell.migrations = decision.migrations;
    cell.immediate = decision.immediate;
    cell.reused = decision.reused;
    for (const [index, step] of CELL_STEPS.entries()) cell.steps[index] = decision.steps[step] ?? 0;
  }

  #addHost(host: number, type: number, requestedAt: number): PastHost {
    const { gpus, gpuType, pricePerHour } = this.#types[type]!;
    const past: PastHost = {
      host,
      name: this.#hostNames.get(host) ?? `host ${host}`,
      gpuMillis: gpus * 1000,
      gpuType,
      pricePerHour,
      requestedAt,
      upAt: -1,
      endAt: -1,
      end: 'up',
    };
    this.#hosts.set(host, past);
    return past;
  }

  #addSession(session: number, asked: Pick<PastSession, 'need' | 'gpuType'>, at: number): void {
    const named = this.#names.get(session);
    this.#sessions.set(session, {
      session,
      id: named?.kernel ?? `#${session}`,
      path: named?.path ?? '',
      user: named?.user ?? '',
      isKnown: named !== undefined,
      openedAt: at,
      closedAt: -1,
      need: copyVector(asked.need),
      gpuType: asked.gpuType,
      isAdopted: named?.isAdopted,
      ...(named?.job && { job: named.job }),
    });
  }

  #addCell(
    asked: Parameters<typeof newSubmittedPastCell>[0],
    gatewayMs: number,
    startedAt: number,
  ): PastCell {
    const cell = newSubmittedPastCell(asked);
    cell.steps[CELL_STEP_INDEX.gateway] = gatewayMs;
    this.#cells.push(cell);
    if (this.#matcher === undefined)
      this.#open.set(`${cell.session} ${cell.cell}`, { cell, startedAt });
    return cell;
  }

  history(): JournalHistory {
    const untilMs = this.#at;
    for (const { cell, startedAt } of this.#open.values()) {
      const waitedUntil = startedAt === -1 ? untilMs : startedAt;
      cell.status = 'unfinished';
      cell.steps[CELL_STEP_INDEX.queue] =
        waitedUntil - cell.submittedAt - cell.steps[CELL_STEP_INDEX.gateway]!;
      cell.steps[CELL_STEP_INDEX.run] = untilMs - waitedUntil;
    }
    const { policy, epochMs, snapshot } = this.#start;
    return {
      policy,
      config: this.#config,
      epochMs,
      fromMs: snapshot?.now ?? 0,
      untilMs,
      hosts: [...this.#hosts.values()],
      sessions: [...this.#sessions.values()],
      cells: this.#cells,
      levels: [],
      missing: this.#missing(),
      uncertain: this.#matcher?.uncertain ?? 0,
    };
  }

  #missing(): string {
    if (anyCellWasSuspended(this.#cells)) return SUSPENSION_ORDER_UNKNOWN_TEXT;
    if (this.#matcher === undefined)
      return 'The journal does not say where standby replicas were, or why a host was refused.';
    const { uncertain } = this.#matcher;
    const unknown = this.#cells.filter(({ status }) => status === 'unknown').length;
    const gaps = [
      'This journal of version 0.1.0 has the times of cells, but not their hosts or why they waited',
      unknown > 0 ? `cells without an outcome: ${unknown}` : '',
      uncertain > 0 ? `runs that may belong to another cell: ${uncertain}` : '',
      this.#types.length > 1 ? 'hosts are taken to be of the first type' : '',
    ];
    return `${gaps.filter(Boolean).join('; ')}.`;
  }
}
