import { clusterUsage } from '../../core/gpus/usage.ts';
import type { Execution } from '../../core/state/execution.ts';
import { deviceIdsInBits } from '../../core/state/gpu.ts';
import type { Host } from '../../core/state/host.ts';
import type { Session } from '../../core/state/session.ts';
import { isNotebookStalled, type NotebookState } from '../../core/status/notebook-state.ts';
import { addNamesToUsage, type NamedClusterGpuUsage } from '../../live/protocol/api/gpu-usage.ts';
import { type CellRow, cellViewOf, hostNameIn } from './cell-rows.ts';
import { recentActivityOf } from './recent-activity.ts';
import type { JournalReplay, RawActivityEvent } from './replay.ts';
import type {
  ActivityEvent,
  CellView,
  DashboardHost,
  DashboardNotebook,
  DashboardView,
} from './view-types.ts';

const STATES = { pending: 'coming', up: 'up', draining: 'draining', releasing: 'leaving' } as const;

/** A request for a view of the cluster: the moment to show, and the selected notebook. */
export interface ViewRequest {
  /**
   * The moment to show, in ms on the scheduler's clock; must not precede the last replayed event.
   */
  readonly at: number;
  readonly isPast: boolean;
  /** id of the notebook whose cells are wanted; '' for none */
  readonly chosen: string;
}

/** Builds the view from the replayed scheduler's state. */
export function viewFromReplay(
  replay: JournalReplay,
  { at, isPast, chosen }: ViewRequest,
): DashboardView {
  const { state } = replay.core;
  const { totals, queue } = state;
  const builder = new ReplayViewBuilder(replay, at);
  const states = new Map<number, NotebookState>();
  const notebooks = state.sessions.flatMap((session) => {
    if (session === undefined || session.state === 'closed') return [];
    const notebook = builder.notebook(session);
    states.set(session.id, notebook.state);
    return notebook.state.is === 'closed' ? [] : notebook;
  });
  // Count excluded GPUs, to subtract them from the total. The scheduler models a small host as one
  // with `gpusPerHost` GPUs, of which the missing ones are excluded.
  const excluded = state.hosts
    .filter((host) => host.state === 'up' || host.state === 'draining')
    .reduce((sum, host) => sum + deviceIdsInBits(host.excludedDevices).length, 0);
  return {
    at: builder.moment(at),
    isPast,
    note: '',
    unrecorded: [],
    policy: replay.policy.name,
    totals: {
      gpus: totals.provisionedGpuMillis / 1000 - excluded,
      boundGpus: totals.boundGpuMillis / 1000,
      demandedGpus: totals.demandedGpuMillis / 1000,
      hosts: totals.hosts,
      notebooks: totals.sessionsOpen,
      running: totals.running,
      waiting: notebooks.filter((notebook) => isNotebookStalled(notebook.state)).length,
    },
    // Hide a fixed cluster's pending hosts: they are only placeholders for hosts that may join.
    hosts: state.hosts
      .filter((host) => host.state !== 'gone' && !(state.config.fixed && host.state === 'pending'))
      .map((host) => builder.host(host)),
    gpuUsage: builder.usage(states),
    mbPerGb: replay.isSimulated ? 1000 : 1024,
    notebooks,
    waiting: queue.inOrder().map((execution) => builder.execution(execution)),
    cells: builder.cellsOf(chosen),
    happenings: recentActivityOf(replay.happenings)
      .map((each) => builder.happening(each))
      .reverse(),
  };
}

class ReplayViewBuilder {
  readonly #replay: JournalReplay;
  readonly #at: number;

  constructor(replay: JournalReplay, at: number) {
    this.#replay = replay;
    this.#at = at;
  }

  get #state() {
    return this.#replay.core.state;
  }

  usage(states: ReadonlyMap<number, NotebookState>): NamedClusterGpuUsage {
    const usage = addNamesToUsage(
      clusterUsage(this.#state, this.#at),
      {
        host: this.hostId,
        session: (session) => {
          const known = this.#replay.names.get(session);
          return known && { kernel: known.kernel, user: known.user, name: known.path };
        },
      },
      states,
    );
    if (this.#state.sharesGpus) return usage;
    // A journal of whole GPUs lacks the memory of running cells, so bars of memory would mislead.
    return { ...usage, gpus: usage.gpus.map((gpu) => ({ ...gpu, totalMb: 0 })) };
  }

  moment(at: number): number {
    return at === -1 ? -1 : this.#replay.epochMs + at;
  }

  notebookId(session: number): string {
    return session === -1 ? '' : (this.#replay.names.get(session)?.kernel ?? `#${session}`);
  }

  readonly hostId = (host: number): string => hostNameIn(this.#replay.hostNames, host);

  host(host: Host): DashboardHost {
    const { containers } = this.#state;
    const sessions = host.containers.map((id) => containers.get(id)?.session ?? -1);
    return {
      id: this.hostId(host.id),
      state: STATES[host.state as keyof typeof STATES],
      isSuspect: host.isSuspect,
      gpuType: host.gpuType,
      replicas: sessions.filter((id) => id !== -1).map((id) => this.notebookId(id)),
    };
  }

  notebook(session: Session): DashboardNotebook {
    const { id, replicas, lastReplica, need, queue, openedAt, executed, migrated } = session;
    const told = this.#replay.names.get(id);
    const active = this.#state.executions.slots[session.active];
    const cell = active === undefined ? undefined : this.execution(active);
    const last = cell?.host || this.hostId(replicas[lastReplica]?.host ?? -1);
    return {
      id: this.notebookId(id),
      isKnown: told !== undefined,
      path: told?.path ?? '',
      user: told?.user ?? '',
      state: this.#replay.stateOf(session),
      isAdopted: told?.isAdopted,
      gpus: cell?.gpus ?? need.gpuMillis / 1000,
      replicas: replicas.map(({ host, state }) => ({ host: this.hostId(host), state })),
      host: last,
      ...(cell === undefined ? {} : { cell }),
      queued: queue.length,
      openedAt: this.moment(openedAt),
      executed,
      moves: migrated,
    };
  }

  execution(execution: Readonly<Execution>): CellView {
    return this.cell(this.#replay.openRow(execution, this.#at));
  }

  cell(row: CellRow): CellView {
    const { epochMs } = this.#replay;
    return cellViewOf(row, {
      epochMs,
      notebook: this.notebookId(row.session),
      hostName: this.hostId,
    });
  }

  /** A notebook's cells, newest first: the waiting and running cells, then the finished ones. */
  cellsOf(notebook: string): CellView[] {
    if (notebook === '') return [];
    const { sessions, executions } = this.#state;
    const session = sessions.findLast((each) => each && this.notebookId(each.id) === notebook);
    if (session === undefined) return [];
    const open = [session.active, ...session.queue].flatMap((slot) => executions.slots[slot] ?? []);
    const rows = this.#replay.cells.filter((row) => row.session === session.id);
    return [
      ...open.reverse().map((execution) => this.execution(execution)),
      ...rows.reverse().map((row) => this.cell(row)),
    ];
  }

  happening(raw: RawActivityEvent): ActivityEvent {
    const { number, at, kind, host, session, cell, gpuMillis, detail, outcome } = raw;
    const told = this.#replay.names.get(session);
    return {
      number,
      kind,
      cell,
      detail,
      outcome,
      at: this.moment(at),
      host: this.hostId(host),
      notebook: this.notebookId(session),
      ...(told === undefined ? {} : { path: told.path, user: told.user }),
      gpus: gpuMillis / 1000,
    };
  }
}
