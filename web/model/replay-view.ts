import { type Execution, partsOf } from '../../core/state/execution.ts';
import { devicesIn } from '../../core/state/gpu.ts';
import { type Host, installedGpuMillis } from '../../core/state/host.ts';
import { isUsable, type Session } from '../../core/state/session.ts';
import { type CellRow, refusalsIn, rowOf, stepsIn } from './cell-rows.ts';
import type { RawHappening, Replay } from './replay.ts';
import type { CellView, GpuView, Happening, HostView, NotebookView, View } from './view.ts';

export const SHOWN_HAPPENINGS = 300;
export const SHOWN_CELLS = 100;
const STATES = { pending: 'coming', up: 'up', draining: 'draining', releasing: 'leaving' } as const;

/** A request for a view of the cluster: the moment to show, and the selected notebook. */
export interface Wanted {
  /**
   * The moment to show, in ms on the scheduler's clock; must not precede the last replayed event.
   */
  readonly at: number;
  readonly isPast: boolean;
  /** id of the notebook whose cells are wanted; '' for none */
  readonly chosen: string;
}

/** Builds the view from the replayed scheduler's state. */
export function replayView(replay: Replay, { at, isPast, chosen }: Wanted): View {
  const { state } = replay.core;
  const { totals, queue } = state;
  const builder = new ReplayViewBuilder(replay, at);
  const notebooks = state.sessions.flatMap((session) =>
    session === undefined || session.state === 'closed' ? [] : [builder.notebook(session)],
  );
  // Count excluded GPUs, to subtract them from the total. The scheduler models a small host as one
  // with `gpusPerHost` GPUs, of which the missing ones are excluded.
  const excluded = state.hosts
    .filter((host) => host.state === 'up' || host.state === 'draining')
    .reduce((sum, host) => sum + devicesIn(host.excludedDevices).length, 0);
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
      waiting: notebooks.filter((notebook) => notebook.state === 'waiting').length,
    },
    // Hide a fixed cluster's pending hosts: they are only placeholders for hosts that may join.
    hosts: state.hosts
      .filter((host) => host.state !== 'gone' && !(state.config.fixed && host.state === 'pending'))
      .map((host) => builder.host(host)),
    notebooks,
    waiting: queue.inOrder().map((execution) => builder.execution(execution)),
    cells: builder.cellsOf(chosen),
    happenings: replay.happenings
      .slice(-SHOWN_HAPPENINGS)
      .map((each, index, all) =>
        builder.happening(each, replay.forgotten + replay.happenings.length - all.length + index),
      )
      .reverse(),
  };
}

class ReplayViewBuilder {
  readonly #replay: Replay;
  readonly #at: number;
  /** state and holder of each GPU, keyed by host id and indexed by device number */
  readonly #gpus = new Map<number, GpuView[]>();

  constructor(replay: Replay, at: number) {
    this.#replay = replay;
    this.#at = at;
    const { sessions, executions, reserves } = this.#state;
    for (const session of sessions) {
      if (session === undefined || !reserves || session.state === 'closed') continue;
      const running = executions.slots[session.active]?.state === 'running';
      for (const replica of session.replicas)
        if (replica.host !== -1)
          this.#hold(replica.host, replica, session, running ? 'cell' : 'reserved');
    }
    if (reserves) return;
    for (const { id, processes } of this.#state.hosts)
      for (const { held, session } of processes)
        if (held !== 0)
          this.#hold(id, { devices: held, sharedDevice: -1 }, sessions[session]!, 'reserved');
    const holders = executions.slots.filter(({ host, state }) => host !== -1 && state !== 'done');
    for (const execution of holders.sort((a, b) => a.id - b.id))
      for (const part of partsOf(execution))
        this.#hold(part.host, part, sessions[execution.session]!, 'cell', part);
  }

  get #state() {
    return this.#replay.core.state;
  }

  /**
   * Marks a host's leased GPUs as held by a notebook. If the scheduler does not track device
   * numbers (option `deviceIds` is off), marks the first free GPUs instead.
   */
  #hold(
    host: number,
    lease: { readonly devices: number; readonly sharedDevice: number },
    session: Session,
    state: 'cell' | 'reserved',
    { need }: { readonly need: Execution['need'] } = session,
  ): void {
    const gpus = this.#gpusOf(this.#state.hosts[host]!);
    const view = { state, notebook: this.notebookId(session.id) };
    let left = this.#state.config.deviceIds ? 0 : Math.ceil(need.gpuMillis / 1000);
    gpus.forEach((gpu, device) => {
      const isLeased = (lease.devices & (1 << device)) !== 0 || lease.sharedDevice === device;
      if (isLeased || (left > 0 && gpu.state === 'free' && left-- > 0)) gpus[device] = view;
    });
  }

  #gpusOf(host: Host): GpuView[] {
    const known = this.#gpus.get(host.id);
    if (known !== undefined) return known;
    const gpus = Array.from({ length: installedGpuMillis(host) / 1000 }, (_, device): GpuView => {
      const isExcluded = (host.excludedDevices & (1 << device)) !== 0;
      return { state: isExcluded ? 'excluded' : 'free', notebook: '' };
    });
    this.#gpus.set(host.id, gpus);
    return gpus;
  }

  moment(at: number): number {
    return at === -1 ? -1 : this.#replay.epochMs + at;
  }

  notebookId(session: number): string {
    return session === -1 ? '' : (this.#replay.names.get(session)?.kernel ?? `#${session}`);
  }

  readonly hostId = (host: number): string =>
    host === -1 ? '' : (this.#replay.hostNames.get(host) ?? `host ${host}`);

  host(host: Host): HostView {
    const { containers } = this.#state;
    const sessions = host.containers.map((id) => containers.get(id)?.session ?? -1);
    return {
      id: this.hostId(host.id),
      state: STATES[host.state as keyof typeof STATES],
      isSuspect: host.isSuspect,
      gpuType: host.gpuType,
      gpus: this.#gpusOf(host),
      replicas: sessions.filter((id) => id !== -1).map((id) => this.notebookId(id)),
    };
  }

  notebook(session: Session): NotebookView {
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
      state: this.#stateOf(session, cell),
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

  #stateOf(session: Session, cell: CellView | undefined): NotebookView['state'] {
    if (cell !== undefined) return cell.status === 'running' ? 'running' : 'waiting';
    if (!this.#state.keepsKernels) return 'idle';
    if (session.kernel === 'idle') return 'asleep';
    return isUsable(session) ? 'idle' : 'starting';
  }

  execution(execution: Readonly<Execution>): CellView {
    const { state } = execution;
    const isRunning = state === 'running' || state === 'suspending' || state === 'replying';
    const refused = this.#replay.refusedFor(execution);
    const cell = this.cell(rowOf(execution, isRunning ? 'running' : 'waiting', this.#at, refused));
    return state === 'suspended' ? { ...cell, isSuspended: true } : cell;
  }

  cell(row: CellRow): CellView {
    const { session, cell, status, reason, migrations, attempt } = row;
    return {
      cell,
      status,
      reason,
      migrations,
      attempt,
      notebook: this.notebookId(session),
      submittedAt: this.moment(row.submittedAt),
      endedAt: this.moment(row.endedAt),
      gpus: row.gpuMillis / 1000,
      host: this.hostId(row.host),
      steps: stepsIn(row),
      refusals: refusalsIn(row.refused, this.hostId),
    };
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
      ...rows
        .slice(-SHOWN_CELLS)
        .reverse()
        .map((row) => this.cell(row)),
    ];
  }

  happening(raw: RawHappening, number: number): Happening {
    const { at, kind, host, session, cell, gpuMillis, detail } = raw;
    const told = this.#replay.names.get(session);
    return {
      number,
      kind,
      cell,
      detail,
      at: this.moment(at),
      host: this.hostId(host),
      notebook: this.notebookId(session),
      ...(told === undefined ? {} : { path: told.path, user: told.user }),
      gpus: gpuMillis / 1000,
    };
  }
}
