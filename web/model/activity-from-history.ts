import type { HostRecord, NotebookRecord } from '../../core/record/history/lines.ts';
import type {
  HistoryCell,
  HistoryReader,
  HistoryUpdate,
} from '../../core/record/history/reader.ts';
import type { CellOrJobOutcome } from '../../core/status/cell-or-job-outcome.ts';
import { kernelChangesBetween } from './kernel-changes.ts';
import { recentActivityOf } from './recent-activity.ts';
import type { ActivityEventKind } from './view-types.ts';

/** An event for the activity log, with the numbers and the clock of its journal part. */
export interface RawActivityEvent {
  readonly number: number;
  readonly at: number;
  readonly kind: ActivityEventKind;
  readonly host: number;
  /** the further hosts of a multi-host job */
  readonly alsoOn: readonly number[];
  readonly session: number;
  readonly cell: number;
  readonly gpuMillis: number;
  readonly detail: string;
  /** for a `reply`: the cell, whose outcome the journal may have a little later */
  readonly ended: { readonly outcome?: CellOrJobOutcome | undefined } | undefined;
}

type Details = Partial<Omit<RawActivityEvent, 'number' | 'at' | 'kind'>>;

/** Above this number, events are thinned out to those that a view shows. */
const MAX_EVENTS = 2_000;

/** Collects the events of the activity log from the changes that a journal part's lines make. */
export class ActivityCollector {
  readonly #history: HistoryReader;
  #events: RawActivityEvent[] = [];
  #count = 0;
  /** the sessions whose processes were parked while they were idle, and have not returned */
  readonly #parked = new Set<number>();

  constructor(history: HistoryReader) {
    this.#history = history;
  }

  /** The events that a view shows, oldest first. */
  recent(): RawActivityEvent[] {
    return recentActivityOf(this.#events, ({ ended }) => ended?.outcome);
  }

  take(update: HistoryUpdate): void {
    if (update.kind === 'outcome') {
      const { at, session, cell } = update.line;
      this.#add(at, 'reply', { session, cell, ended: update.line });
    } else if (update.kind === 'host')
      this.#host(update.at, update.id, update.before, update.after);
    else if (update.kind === 'notebook')
      this.#notebook(update.at, update.id, update.before, update.after);
    else if (update.kind === 'cell') this.#cell(update.before, update.after);
    else {
      const { at, id: session, before, after } = update;
      const { ranOn: host = -1, need } = this.#history.openCells(session)[0] ?? {};
      for (const { kind, detail } of kernelChangesBetween(before, after))
        this.#add(at, kind, { session, host, gpuMillis: need?.gpuMillis ?? 0, detail });
    }
  }

  #host(at: number, host: number, before: HostRecord | undefined, after: HostRecord): void {
    const { upAt = -1, isSuspect = false, isDrained = false } = before ?? {};
    if (after.upAt !== upAt) this.#add(at, 'host-up', { host });
    if (after.state === 'gone') {
      if (after.upAt !== -1) this.#add(at, 'host-down', { host, detail: after.end });
      return;
    }
    if (after.isSuspect !== isSuspect)
      this.#add(at, after.isSuspect ? 'host-suspect' : 'host-heard', { host });
    if (after.isDrained !== isDrained)
      this.#add(at, after.isDrained ? 'host-drained' : 'host-enabled', { host });
  }

  #notebook(
    at: number,
    session: number,
    before: NotebookRecord | undefined,
    after: NotebookRecord,
  ): void {
    const { names, kernels, source } = this.#history;
    if (before === undefined) {
      if (!after.isAdopted && !names.get(session)?.isAdopted) this.#add(at, 'opened', { session });
      return;
    }
    // A notebook that was shut down earlier now only loses its kept variables.
    if (after.closedAt !== before.closedAt && kernels.get(session)?.facts.life !== 'closed')
      this.#add(at, 'closed', { session });
    if (after.lostReplica !== before.lostReplica)
      this.#add(at, 'replica-lost', { session, host: after.lostReplica[0]! });
    // The scheduler notes a parking when it asks for one, and a gateway when its host has done it.
    if (source!.hasKernelLines || after.holds === before.holds) return;
    const parked = after.holds.find(({ isParked, state }) => isParked && state === 'idle');
    const running = after.holds.find(({ isParked, state }) => !isParked && state === 'running');
    if (parked !== undefined && !before.holds.some(({ isParked }) => isParked)) {
      this.#parked.add(session);
      this.#add(at, 'park', { session, host: parked.host });
    } else if (running !== undefined && this.#parked.delete(session) && running.memoryMb)
      this.#add(at, 'return', { session, host: running.host });
  }

  #cell(before: HistoryCell | undefined, after: HistoryCell): void {
    const { at, session, cell, ranOn: host, alsoOn, startedAt, cause } = after;
    const about = { session, cell, host, gpuMillis: after.need.gpuMillis };
    if (startedAt !== (before?.startedAt ?? -1))
      this.#add(startedAt, 'start', { ...about, alsoOn, detail: after.isAdopted ? 'adopted' : '' });
    if (after.status !== 'unfinished') {
      this.#add(at, 'reply', { ...about, ended: after });
      return;
    }
    const [was, is] = [before && placeInLine(before), placeInLine(after)];
    if (is === 'suspended' && was !== is) this.#add(at, 'suspend', about);
    else if (is !== undefined && was !== is)
      this.#add(at, 'wait', { ...about, host: -1, detail: cause });
    if (after.movesTo !== -1 && after.movesTo !== before?.movesTo)
      this.#add(at, 'migrate', { ...about, host: after.movesTo });
    if (before?.pause && before.stage !== 'suspending' && after.pause === '')
      this.#add(at, 'resume', about);
  }

  #add(at: number, kind: ActivityEventKind, details: Details): void {
    const { host = -1, session = -1, cell = -1, gpuMillis = 0, detail = '', ended } = details;
    const event = {
      number: this.#count++,
      at,
      kind,
      host,
      alsoOn: details.alsoOn ?? [],
      session,
      cell,
      gpuMillis,
      detail,
      ended,
    };
    if (this.#events.push(event) > MAX_EVENTS) this.#events = this.recent();
  }
}

/** The kind of wait that gets a line in the log. A short wait for a kernel gets none. */
function placeInLine({ stage, cause }: HistoryCell): 'suspended' | 'quota' | 'queue' | undefined {
  if (cause === 'suspended') return stage === 'suspending' ? undefined : cause;
  if (stage === 'quota-wait') return 'quota';
  return stage === 'gpu-wait' || stage === 'suspended' ? 'queue' : undefined;
}
