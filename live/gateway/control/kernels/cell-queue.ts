import type { SubmitEntry } from '../../../protocol/log/entries.ts';
import type { KernelReport } from '../../../protocol/wire/messages.ts';
import { type CellQueueState, type GatewayCell, isUnstarted } from './cell.ts';
import type { OutputSequencer } from './output-sequencer.ts';

/** A kernel's cells, and how far the gateway has followed its Raft log. Only `cells/` writes it. */
export class KernelCellQueue implements CellQueueState {
  readonly session: number;
  readonly isPerCell: boolean;
  /** whether the last cell ran out of memory on a GPU that it shared */
  lacksGpuMemory = false;
  #newest = -1;
  readonly #streams: OutputSequencer;
  /** cells that are not answered yet, by cell number, oldest first */
  readonly cells = new Map<number, GatewayCell>();
  /** unanswered and recently answered cells, by client session and msg_id */
  readonly known = new Map<string, GatewayCell>();
  /** answered cells, oldest first */
  readonly decided = new Map<number, GatewayCell>();
  running: GatewayCell | undefined;
  deferred: GatewayCell | undefined;
  executor = 0;
  nextCell = 0;
  nextIndex = 0;
  nextAttempt = 1;
  count = 0;
  executed = 0;
  epoch = 0;
  appliedIndex = 0;
  /** highest index of the kernel's Raft log that any replica has reported as applied */
  heardIndex = 0;
  /** the kernel's Raft log is known to be saved in the store up to this index */
  savedIndex = 0;
  /** the kernel's Raft log has entries that the gateway must fetch with a host's report */
  needsReport = false;
  /**
   * Numbers of cells that an earlier gateway submitted, and whose details this gateway has yet to
   * fetch from a host.
   */
  readonly unknown = new Set<number>();
  /** duplicate requests that wait for the outcome of the original */
  readonly dropped: GatewayCell[] = [];

  constructor(session: number, isPerCell: boolean, streams: OutputSequencer) {
    this.session = session;
    this.isPerCell = isPerCell;
    this.#streams = streams;
  }

  get lastOutput(): number {
    return this.#streams.last;
  }

  waiting(): GatewayCell[] {
    return [...this.cells.values()].filter(isUnstarted);
  }

  /** Allocates the numbers of a new cell. */
  newNumbers(): Pick<SubmitEntry, 'cell' | 'index'> {
    const [cell, index] = [this.nextCell++, this.nextIndex++];
    return cell === index ? { cell } : { cell, index };
  }

  /** Finds an unanswered cell by the number that the scheduler has for it. */
  cellAt(index: number): GatewayCell | undefined {
    for (const cell of this.cells.values()) if (cell.index === index) return cell;
    return undefined;
  }

  add(cell: GatewayCell): void {
    // A cell of an earlier gateway can reach the log after this gateway has used its index.
    if (this.cellAt(cell.index) !== undefined) cell.index = this.nextIndex;
    this.nextIndex = Math.max(this.nextIndex, cell.index + 1);
    this.cells.set(cell.cell, cell);
    // A cell of an earlier gateway can become known after later ones, and still runs before them.
    if (cell.cell < this.#newest)
      for (const later of [...this.cells.values()].filter((each) => each.cell > cell.cell)) {
        this.cells.delete(later.cell);
        this.cells.set(later.cell, later);
      }
    this.#newest = Math.max(this.#newest, cell.cell);
    this.known.set(cellKey(cell.submit.session, cell.submit.msgId), cell);
  }

  /** Advances to a host's report, which must come from a Raft group that is able to commit. */
  catchUp({ nextCell, nextIndex = 0, applied, executor }: KernelReport): void {
    this.nextIndex = Math.max(this.nextIndex, nextIndex);
    this.nextCell = Math.max(this.nextCell, nextCell);
    this.heardIndex = Math.max(this.heardIndex, applied);
    if (applied > this.appliedIndex) this.executor = executor;
    this.appliedIndex = Math.max(this.appliedIndex, applied);
  }

  /** Takes the numbers of a log that was restarted, restored or recovered. They may go back. */
  continueFrom(
    log: Partial<Pick<KernelCellQueue, 'count' | 'executed' | 'executor' | 'savedIndex'>>,
  ): void {
    Object.assign(this, log);
  }

  newEpoch(): number {
    return ++this.epoch;
  }

  /** Notes that the log may have entries which the gateway has not seen. */
  missedEntries(): void {
    this.needsReport = true;
  }
}

export function cellKey(session: string, msgId: string): string {
  return `${session}\0${msgId}`;
}
