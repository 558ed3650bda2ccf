import {
  cellRunInterval,
  type HistoryViewMessage,
  isWithinLifetime,
  type PastCell,
  type PastHost,
  type PastSession,
} from '../../core/record/recorded-run-history.ts';
import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import type { CellOrJobOutcome } from '../../core/status/cell-or-job-outcome.ts';
import { notebookState } from '../../core/status/notebook-state.ts';
import type { GpuWithNamedHolders, NamedGpuHolder } from '../../live/protocol/api/gpu-usage.ts';
import { cellViewOf, hostNameIn } from './cell-rows.ts';
import { kernelChangesBetween } from './kernel-changes.ts';
import { recentActivityOf } from './recent-activity.ts';
import type { ViewRequest } from './replay-view.ts';
import { cellRowFromRecord, outcomeOfRecord, recordedStageAt } from './rows-from-record.ts';
import type {
  ActivityEvent,
  CellView,
  DashboardHost,
  DashboardNotebook,
  DashboardView,
} from './view-types.ts';

/** Builds the view of one moment from a run's recorded outcomes, without running the scheduler. */
export function viewFromRecord(
  record: HistoryViewMessage,
  { at, isPast, chosen }: ViewRequest,
): DashboardView {
  const builder = new RecordViewBuilder(record, at);
  const { history, note } = record;
  const hosts = history.hosts.filter(({ requestedAt, endAt }) =>
    isWithinLifetime(requestedAt, endAt, at),
  );
  const up = hosts.filter(({ upAt }) => isWithinLifetime(upAt, -1, at));
  const open = history.sessions.filter(({ openedAt, closedAt }) =>
    isWithinLifetime(openedAt, closedAt, at),
  );
  const notebooks = open
    .map((session) => builder.notebook(session))
    .filter(({ state }) => state.is !== 'closed');
  const active = notebooks.flatMap(({ cell }) => cell ?? []);
  const waiting = active.filter(({ status }) => status === 'waiting');
  const running = active.filter(({ status }) => status === 'running');
  const sum = (values: readonly number[]): number => values.reduce((all, each) => all + each, 0);
  const level = history.levels.find((each) => each.at >= at) ?? history.levels.at(-1);
  const gpus = sum(up.map(({ gpuMillis }) => gpuMillis)) / 1000;
  // Hide the host or notebook list if the run did not record its data: it would wrongly look idle.
  const unrecorded: DashboardView['unrecorded'][number][] = [];
  if (level !== undefined || running.some(({ host }) => host === '')) unrecorded.push('hosts');
  if (level !== undefined && history.cells.length === 0) unrecorded.push('notebooks');
  return {
    at: history.epochMs + at,
    isPast,
    note,
    unrecorded,
    policy: history.policy,
    totals: level ?? {
      gpus,
      // The record counts a whole GPU for each cell that shared one, so the sum can be too large.
      boundGpus: Math.min(gpus, sum(running.map((cell) => cell.gpus))),
      demandedGpus: sum(notebooks.map(({ gpus }) => gpus)),
      hosts: up.length,
      notebooks: notebooks.length,
      running: running.length,
      waiting: waiting.length,
    },
    hosts: hosts.map((host) => builder.host(host)),
    gpuUsage: { gpus: up.flatMap((host) => gpusOf(host, notebooks)), parked: [], waiting: [] },
    mbPerGb: 1000,
    notebooks,
    waiting: waiting.sort((a, b) => a.submittedAt - b.submittedAt),
    cells: builder.cellsOf(chosen),
    happenings: builder.happenings(),
  };
}

/** A record has no memory, so its running cells fill whole GPUs in order. */
function gpusOf(
  { name: host, gpuMillis }: PastHost,
  notebooks: DashboardNotebook[],
): GpuWithNamedHolders[] {
  const holders = Array.from({ length: gpuMillis / 1000 }, (): NamedGpuHolder[] => []);
  let held = 0;
  for (const { id, isKnown, user, path, cell } of notebooks) {
    if (cell?.status !== 'running' || cell.host !== host) continue;
    const holder: NamedGpuHolder = {
      ...(isKnown && { kernel: id, user, name: path }),
      state: 'running',
      memoryMb: 0,
      forMs: cell.steps.find(({ step }) => step === 'run')?.ms ?? 0,
      leasedShare: Math.min(1, cell.gpus),
    };
    for (const own of holders.slice(Math.floor(held), Math.ceil(held + cell.gpus)))
      own.push(holder);
    held += cell.gpus;
  }
  return holders.map((own, gpu) => ({ host, gpu, totalMb: 0, isExcluded: false, holders: own }));
}

class RecordViewBuilder {
  readonly #history: HistoryViewMessage['history'];
  readonly #at: number;
  readonly #sessions: ReadonlyMap<number, PastSession>;
  readonly #hostNames: ReadonlyMap<number, string>;
  /** cells submitted up to the shown moment, by session, oldest first */
  readonly #cells = new Map<number, PastCell[]>();

  constructor({ history }: HistoryViewMessage, at: number) {
    this.#history = history;
    this.#at = at;
    this.#sessions = new Map(history.sessions.map((each) => [each.session, each]));
    this.#hostNames = new Map(history.hosts.map(({ host, name }) => [host, name]));
    for (const cell of history.cells) {
      if (cell.submittedAt > at || cell.status === 'unknown') continue;
      const cells = this.#cells.get(cell.session);
      if (cells === undefined) this.#cells.set(cell.session, [cell]);
      else cells.push(cell);
    }
    for (const cells of this.#cells.values()) cells.sort((a, b) => a.cell - b.cell);
  }

  #hostName(host: number): string {
    return hostNameIn(this.#hostNames, host);
  }

  host({ name, upAt, gpuType }: PastHost): DashboardHost {
    const state = isWithinLifetime(upAt, -1, this.#at) ? 'up' : 'coming';
    return { id: name, state, isSuspect: false, gpuType, replicas: [] };
  }

  notebook(past: PastSession): DashboardNotebook {
    const { session, id, isKnown, path, user, need, openedAt, isAdopted, kernelLines } = past;
    const facts = kernelLines?.findLast(({ at }) => at <= this.#at)?.facts ?? { life: 'awake' };
    const cells = this.#cells.get(session) ?? [];
    const [active, ...queued] = cells.filter(({ endedAt }) => endedAt === -1 || endedAt > this.#at);
    const done = cells.filter(({ endedAt }) => isWithinLifetime(endedAt, -1, this.#at));
    const cell = active && this.#cell(active);
    return {
      id,
      isKnown,
      path,
      user,
      state: notebookState(facts, active && recordedStageAt(active, this.#at)),
      isAdopted,
      gpus: need.gpuMillis / 1000,
      replicas: [],
      host: cell?.host || this.#hostName(done.at(-1)?.ranOn ?? -1),
      ...(cell === undefined ? {} : { cell }),
      queued: queued.length,
      openedAt: this.#history.epochMs + openedAt,
      executed: done.filter(({ status }) => status === 'completed').length,
      moves: done.reduce((sum, { migrations }) => sum + migrations, 0),
    };
  }

  #cell(past: PastCell): CellView {
    return cellViewOf(cellRowFromRecord(past, this.#at, this.#history), {
      epochMs: this.#history.epochMs,
      notebook: this.#sessions.get(past.session)?.id ?? `#${past.session}`,
      hostName: (host) => this.#hostName(host),
    });
  }

  cellsOf(notebook: string): CellView[] {
    const session = this.#history.sessions.findLast(
      ({ id, openedAt }) => id === notebook && openedAt <= this.#at,
    );
    const cells = this.#cells.get(session?.session ?? -1) ?? [];
    return cells.toReversed().map((cell) => this.#cell(cell));
  }

  /** The activity log's events up to the shown moment, newest first. */
  happenings(): ActivityEvent[] {
    const { hosts, sessions, epochMs, fromMs } = this.#history;
    const all: ({ at: number; kind: ActivityEvent['kind'] } & About)[] = [];
    const add = (at: number, kind: ActivityEvent['kind'], about: About): void => {
      if (at >= fromMs && at <= this.#at) all.push({ at, kind, ...about });
    };
    for (const { host, upAt, endAt, end } of hosts) {
      add(upAt, 'host-up', { host });
      if (upAt !== -1) add(endAt, 'host-down', { host, detail: end });
    }
    for (const { session, openedAt, isAdopted, kernelLines = [] } of sessions) {
      if (!isAdopted) add(openedAt, 'opened', { session });
      for (const [index, line] of kernelLines.entries())
        for (const { kind, detail } of kernelChangesBetween(kernelLines[index - 1], line))
          add(line.at, kind, { session, detail });
    }
    for (const past of [...this.#cells.values()].flat()) {
      const { session, ranOn: host, steps, submittedAt } = past;
      if (steps[CELL_STEP_INDEX.queue]! + steps[CELL_STEP_INDEX.provisioning]! > 0)
        add(submittedAt + steps[CELL_STEP_INDEX.gateway]!, 'wait', {
          session,
          past,
          detail: past.reason,
        });
      add(cellRunInterval(past)?.[0] ?? -1, 'start', { session, past, host });
      add(past.endedAt, 'reply', {
        session,
        past,
        host,
        outcome: outcomeOfRecord(past, this.#history),
      });
    }
    for (const { session, closedAt, kernelLines } of sessions)
      if (kernelLines?.at(-1)?.facts.life !== 'closed') add(closedAt, 'closed', { session });
    return recentActivityOf(all.sort((a, b) => a.at - b.at))
      .map(({ at, kind, host = -1, session = -1, past, detail = '', outcome }, number) => {
        const named = this.#sessions.get(session);
        return {
          number,
          outcome,
          at: epochMs + at,
          kind,
          host: this.#hostName(host),
          notebook: named?.id ?? '',
          ...(named?.isKnown ? { path: named.path, user: named.user } : {}),
          cell: past?.cell ?? -1,
          gpus: (past?.need.gpuMillis ?? 0) / 1000,
          detail,
        };
      })
      .reverse();
  }
}

interface About {
  readonly host?: number;
  readonly session?: number;
  readonly past?: PastCell;
  readonly detail?: string;
  readonly outcome?: CellOrJobOutcome;
}
