import type {
  CellOutcome,
  ClusterView,
  ExecutionView,
  HostView,
} from '../../../core/policies/policy.ts';

/** A cell as the program sees it. `servedMs` is as of `atMs`. */
export interface CellChange extends Omit<ExecutionView, 'expectedMs' | 'expectedPeakMb'> {
  /** `leaving`: its run has ended or is being preempted, and it cannot be preempted now */
  readonly state: 'waiting' | 'running' | 'leaving' | 'done';
  readonly estimateMs: number;
  readonly atMs: number;
}

export type HostChange = HostView | { readonly id: number; readonly state: 'gone' };

/** What a program of `nbos step` has been told about cells and hosts, and what has changed since. */
export class ClusterChanges {
  /** the cells that are not done, by id */
  readonly #cells = new Map<number, CellChange>();
  /** the id of each session's current cell */
  readonly #idBySession = new Map<number, number>();
  readonly #changed = new Map<number, CellChange>();
  #running = new Set<number>();
  #hostTexts = new Map<number, string>();

  isOpen(id: number): boolean {
    return this.#cells.has(id);
  }

  isRunning(id: number): boolean {
    return this.#running.has(id);
  }

  /** Notes a cell that has arrived, or has been preempted. */
  waits(cell: ExecutionView, nowMs: number): void {
    this.#idBySession.set(cell.session, cell.id);
    this.#running.delete(cell.id);
    this.#set(changeOf(cell, 'waiting', nowMs));
  }

  /** Returns the id of the completed cell. */
  completed({ session }: CellOutcome): number {
    const id = this.#idBySession.get(session)!;
    this.#changed.set(id, { ...this.#cells.get(id)!, state: 'done' });
    this.#idBySession.delete(session);
    this.#cells.delete(id);
    this.#running.delete(id);
    return id;
  }

  /** The cells and hosts that have changed since the last call. */
  take({ running, hosts, nowMs }: ClusterView): { cells: CellChange[]; hosts: HostChange[] } {
    const before = this.#running;
    this.#running = new Set(running.map(({ id }) => id));
    for (const cell of running)
      if (!before.has(cell.id)) this.#set(changeOf(cell, 'running', nowMs));
    for (const id of before.difference(this.#running))
      this.#set({ ...this.#cells.get(id)!, state: 'leaving' });
    const cells = [...this.#changed.values()];
    this.#changed.clear();
    const known = this.#hostTexts;
    this.#hostTexts = new Map(hosts.map((host) => [host.id, JSON.stringify(host)]));
    const gone = [...known.keys()].filter((id) => !this.#hostTexts.has(id));
    const changed = hosts.filter(({ id }) => this.#hostTexts.get(id) !== known.get(id));
    return { cells, hosts: [...changed, ...gone.map((id) => ({ id, state: 'gone' as const }))] };
  }

  #set(cell: CellChange): void {
    this.#cells.set(cell.id, cell);
    this.#changed.set(cell.id, cell);
  }
}

function changeOf(view: ExecutionView, state: CellChange['state'], atMs: number): CellChange {
  const { expectedMs: estimateMs, expectedPeakMb: _, ...cell } = view;
  return { ...cell, state, estimateMs, atMs };
}
