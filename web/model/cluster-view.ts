import type { HostRecord } from '../../core/record/history/lines.ts';
import type { HistoryCell, HistoryReader } from '../../core/record/history/reader.ts';
import { recordedGpuUsage } from '../../core/record/history/recorded-usage.ts';
import { countBits } from '../../core/state/host.ts';
import {
  cellState,
  isNotebookStalled,
  type NotebookState,
  notebookState,
} from '../../core/status/notebook-state.ts';
import { addNamesToUsage, type NamedClusterGpuUsage } from '../../live/protocol/api/gpu-usage.ts';
import { jobIdOf } from '../../live/protocol/api/job-name.ts';
import type { RawActivityEvent } from './activity-from-history.ts';
import {
  type CellRow,
  cellViewOf,
  hostListIn,
  hostNameIn,
  scheduledStatusOf,
} from './cell-rows.ts';
import type {
  ActivityEvent,
  CellView,
  DashboardHost,
  DashboardNotebook,
  DashboardView,
  ViewTotals,
} from './view-types.ts';

/** An unfinished cell at the time `at`, with its state. */
export function openCellRow(history: HistoryReader, cell: HistoryCell, at: number): CellRow {
  const known = history.kernels.get(cell.session)?.facts.cell;
  return { ...history.cellAt(cell, at), state: cellState(scheduledStatusOf(cell), known) };
}

/** Builds the view of the cluster at one moment from a journal part's history. */
export class ClusterViewBuilder {
  readonly #history: HistoryReader;
  readonly #epochMs: number;
  readonly #at: number;

  /** `at` is in ms since `epochMs`, and must not precede the latest line that `history` has. */
  constructor(history: HistoryReader, epochMs: number, at: number) {
    this.#history = history;
    this.#epochMs = epochMs;
    this.#at = at;
  }

  /** The view without the cells of a selected notebook. `activity` is oldest first. */
  view(isPast: boolean, activity: readonly RawActivityEvent[]): DashboardView {
    const history = this.#history;
    const { note = '', unrecorded = [], policy = '', isSimulated } = history.source ?? {};
    const states = new Map([...history.openSessions].map((id) => [id, this.#stateOf(id)]));
    const notebooks = [...states].flatMap(([session, state]) =>
      state.is === 'closed' ? [] : this.#notebook(session, state),
    );
    const { cells: queued, ranked } = history.queuedCells();
    return {
      at: this.#epochMs + this.#at,
      isPast,
      note,
      unrecorded,
      policy,
      totals: this.#totals(notebooks),
      hosts: this.#hosts(),
      gpuUsage: this.#usage(states),
      mbPerGb: isSimulated ? 1000 : 1024,
      notebooks,
      waiting: queued.slice(0, ranked).map(({ session }) => this.#notebookId(session)),
      cells: [],
      happenings: activity.map((each) => this.#happening(each)).reverse(),
    };
  }

  #stateOf(session: number): NotebookState {
    const history = this.#history;
    const [active] = history.openCells(session);
    const scheduled = active && scheduledStatusOf(active);
    const recorded = history.kernels.get(session)?.facts;
    // The gateway's lines are samples. They may still name a cell that the scheduler has answered.
    if (recorded !== undefined) {
      const { cell, ...rest } = recorded;
      const isOver = scheduled === undefined && cell?.number === history.lastEndedCell(session);
      return notebookState(isOver ? rest : recorded, scheduled);
    }
    const { life, isParked, executed } = history.notebooks.get(session)!;
    if (jobIdOf(history.names.get(session)?.path ?? '') === undefined)
      return notebookState({ life, ...(isParked && { isParked }) }, scheduled);
    const hasEnded = executed > 0 && scheduled === undefined;
    return notebookState({ life: hasEnded ? 'closed' : life, isJob: true }, scheduled);
  }

  #totals(notebooks: readonly DashboardNotebook[]): ViewTotals {
    const history = this.#history;
    const { provisioned, bound, demanded, counts } = history.totals;
    const hosts = [...history.hosts.values()].filter(
      ({ upAt, endAt }) => upAt !== -1 && endAt === -1,
    );
    const excluded = hosts.reduce((sum, host) => sum + countBits(host.excluded), 0);
    const isRunning = ({ stage }: HistoryCell): boolean =>
      stage === 'running' || stage === 'suspending';
    return {
      gpus: provisioned / 1000 - excluded,
      boundGpus: bound / 1000,
      demandedGpus: demanded / 1000,
      hosts: counts ? counts.hosts : hosts.length,
      notebooks: counts ? counts.notebooks : history.openSessions.size,
      running: counts ? counts.running : history.allOpenCells().filter(isRunning).length,
      waiting: counts
        ? counts.waiting
        : notebooks.filter(({ state }) => isNotebookStalled(state)).length,
    };
  }

  #hosts(): DashboardHost[] {
    const history = this.#history;
    const replicas = new Map<number, string[]>();
    for (const session of history.openSessions) {
      const own = history.notebooks.get(session)!.replicas.map(([host]) => host);
      // Under a policy without replicas, a notebook is on a host only while its cell runs.
      const [cell] = history.openCells(session);
      if (own.length === 0 && cell?.stage === 'running') own.push(cell.ranOn, ...cell.alsoOn);
      for (const host of own) {
        if (!replicas.has(host)) replicas.set(host, []);
        replicas.get(host)!.push(this.#notebookId(session));
      }
    }
    const hosts: [number, HostRecord][] = [...history.hosts].sort(([a], [b]) => a - b);
    return hosts.flatMap(([host, { state, isSuspect, gpuType }]) =>
      state === 'gone' || state === 'expected'
        ? []
        : { id: this.#hostId(host), state, isSuspect, gpuType, replicas: replicas.get(host) ?? [] },
    );
  }

  #usage(states: ReadonlyMap<number, NotebookState>): NamedClusterGpuUsage {
    const { names, source, driverMemory } = this.#history;
    const usage = recordedGpuUsage(this.#history, this.#at);
    // On whole GPUs, only the driver knows a running cell's memory. Bars without it would mislead.
    const gpus = usage.gpus.map((gpu) =>
      source?.tracksMemory || driverMemory.get(gpu.host)?.length ? gpu : { ...gpu, totalMb: 0 },
    );
    const session = (id: number) => {
      const known = names.get(id);
      return known && { kernel: known.kernel, user: known.user, name: known.path };
    };
    return addNamesToUsage({ ...usage, gpus }, { host: (id) => this.#hostId(id), session }, states);
  }

  #notebookId(session: number): string {
    return session === -1 ? '' : (this.#history.names.get(session)?.kernel ?? `#${session}`);
  }

  #hostId(host: number): string {
    return hostNameIn(this.#history.hostNames, host);
  }

  #notebook(session: number, state: NotebookState): DashboardNotebook {
    const history = this.#history;
    const { replicas, lastHost, need, openedAt, executed, moves } = history.notebooks.get(session)!;
    const told = history.names.get(session);
    const open = history.openCells(session);
    const cell = open[0] && this.#cell(open[0]);
    return {
      id: this.#notebookId(session),
      isKnown: told !== undefined,
      path: told?.path ?? '',
      user: told?.user ?? '',
      state,
      isAdopted: told?.isAdopted,
      gpus: cell?.gpus ?? need.gpuMillis / 1000,
      replicas: replicas.map(([host, state]) => ({ host: this.#hostId(host), state })),
      host: cell?.host || this.#hostId(lastHost),
      ...(cell === undefined ? {} : { cell }),
      queued: Math.max(0, open.length - 1),
      openedAt: this.#epochMs + openedAt,
      executed,
      moves,
    };
  }

  #cell(cell: HistoryCell): CellView {
    const history = this.#history;
    return cellViewOf(openCellRow(history, cell, this.#at), {
      epochMs: this.#epochMs,
      notebook: this.#notebookId(cell.session),
      hostNames: history.hostNames,
      isSimulated: history.source?.isSimulated,
    });
  }

  #happening(raw: RawActivityEvent): ActivityEvent {
    const { number, at, kind, host, alsoOn, session, cell, gpuMillis, detail, ended } = raw;
    const told = this.#history.names.get(session);
    return {
      number,
      kind,
      cell,
      detail,
      outcome: ended?.outcome,
      at: this.#epochMs + at,
      host: hostListIn(this.#history.hostNames, [host, ...alsoOn]),
      notebook: this.#notebookId(session),
      ...(told === undefined ? {} : { path: told.path, user: told.user }),
      gpus: gpuMillis / 1000,
    };
  }
}
