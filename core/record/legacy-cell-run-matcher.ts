import type { ExecutionReleased, SchedulerEvent } from '../events.ts';
import { CELL_STEP_INDEX } from '../state/execution.ts';
import type { PastCell } from './recorded-run-history.ts';

/**
 * The gateway starts timing a run slightly after the scheduler orders it. A run that seems to start
 * within this time after its cell was ready counts as starting immediately.
 */
export const START_SLACK_MS = 20;

/** A submitted cell for which the journal has shown no reply or abort so far. */
interface Open {
  readonly cell: PastCell;
  /** when the cell reached the scheduler */
  readonly arrivedAt: number;
  slot: number;
  /** true once the cell has finished running and only its reply is outstanding */
  isReleased: boolean;
}

/**
 * Finds the outcomes of cells in a journal that holds no decisions, as version 0.1.0 wrote it. The
 * events there name a run by its slot, and never by its cell. That version gave each cell the slot
 * that was freed last, so the cell follows from the order of the events, whatever was decided.
 *
 * A cell that is rejected, or lost with its host, frees its slot without an event. Once that may
 * have happened, the matcher also compares times, and counts the matches that they do not confirm.
 */
export class LegacyCellRunMatcher {
  /** number of runs that could not be attributed to a cell with certainty */
  uncertain = 0;
  readonly #open = new Map<number, Open>();
  readonly #free: number[];
  /** for each slot of the scheduler's execution table: when the slot was last freed */
  readonly #freedAt = new Map<number, number>();
  /** for each session: when its latest cell was answered */
  readonly #answeredAt = new Map<number, number>();
  #slots: number;
  #isInDoubt = false;

  /**
   * Takes the size of the scheduler's execution table and its free slots, both from the snapshot at
   * the start of the journal part.
   */
  constructor(slots = 0, free: readonly number[] = []) {
    this.#slots = slots;
    this.#free = [...free];
  }

  /**
   * Records a submitted cell. `slot` and `isReleased` are given only for a cell from a snapshot.
   */
  arrived(
    cell: PastCell,
    arrivedAt: number,
    slot = this.#free.pop() ?? this.#slots++,
    isReleased = false,
  ): void {
    this.#open.set(slot, { cell, arrivedAt, slot, isReleased });
  }

  /**
   * Notes that a cell may have freed its execution slot without an event. From then on, a slot
   * number alone no longer identifies a cell.
   */
  doubt(): void {
    this.#isInDoubt ||= this.#open.size > 0;
  }

  get openCells(): number {
    return this.#open.size;
  }

  event(event: SchedulerEvent): void {
    switch (event.kind) {
      case 'execution-released':
        this.#released(event);
        break;
      case 'execution-replied': {
        const open = this.#open.get(event.execution);
        if (open?.isReleased !== true) break;
        open.cell.steps[CELL_STEP_INDEX.state_commit]! += event.stateCommitMs;
        open.cell.steps[CELL_STEP_INDEX.reply] = event.replyMs;
        this.#answer(open, 'completed', '', event.at);
        break;
      }
      case 'execution-failed': {
        const open = this.#open.get(event.execution);
        if (open === undefined) break;
        if (this.#isInDoubt && !open.isReleased) this.uncertain++;
        this.#abort(open, CELL_STEP_INDEX.lost, 'aborted-executor-lost', event.at);
        break;
      }
      case 'cell-cancelled': {
        const open = this.#waiting().find(
          ({ cell }) => cell.session === event.session && cell.cell === event.cell,
        );
        if (open !== undefined)
          this.#abort(open, CELL_STEP_INDEX.queue, 'aborted-cancelled', event.at);
        break;
      }
      case 'host-lost':
      case 'container-lost':
      case 'container-failed':
      case 'device-excluded':
      case 'execution-yielded':
        this.doubt();
        break;
      default: // Other events do not end a cell, so they do not affect the matching.
    }
  }

  /** Cells whose run has not ended, oldest first. */
  #waiting(): Open[] {
    const waiting = [...this.#open.values()].filter(({ isReleased }) => !isReleased);
    return waiting.sort((a, b) => a.arrivedAt - b.arrivedAt || a.cell.cell - b.cell.cell);
  }

  #released(event: ExecutionReleased): void {
    const { stateReadMs, electionMs, deviceLoadMs, runMs, deviceUnloadMs, stateCommitMs } = event;
    const beforeMs = stateReadMs + electionMs + deviceLoadMs;
    const startedAt = event.at - beforeMs - runMs - deviceUnloadMs - stateCommitMs;
    const open = this.#runIn(event.execution, startedAt);
    if (open === undefined) return;
    open.isReleased = true;
    const { steps, submittedAt } = open.cell;
    const waitedMs = startedAt - submittedAt - steps[CELL_STEP_INDEX.gateway]!;
    steps[CELL_STEP_INDEX.queue] = waitedMs > START_SLACK_MS ? waitedMs : 0;
    steps[CELL_STEP_INDEX.state_read] = stateReadMs;
    steps[CELL_STEP_INDEX.election] = electionMs;
    steps[CELL_STEP_INDEX.device_load] = deviceLoadMs;
    steps[CELL_STEP_INDEX.run] = runMs;
    steps[CELL_STEP_INDEX.device_unload] = deviceUnloadMs;
    steps[CELL_STEP_INDEX.state_commit] = stateCommitMs;
  }

  /** Finds the cell that most likely began to run in this execution slot at `startedAt`. */
  #runIn(slot: number, startedAt: number): Open | undefined {
    const expected = this.#open.get(slot);
    const isPossible = expected?.isReleased === false && expected.arrivedAt <= startedAt;
    if (isPossible && !this.#isInDoubt) return expected;
    this.#isInDoubt = true;
    const since = this.#freedAt.get(slot) ?? Number.NEGATIVE_INFINITY;
    const waiting = this.#waiting();
    const possible = waiting.filter(
      ({ arrivedAt }) => arrivedAt >= since && arrivedAt <= startedAt,
    );
    // Most cells start when they arrive, or when the cell before them is answered.
    const timely = possible.filter(
      ({ arrivedAt, cell }) =>
        startedAt - Math.max(arrivedAt, this.#answeredAt.get(cell.session) ?? 0) <= START_SLACK_MS,
    );
    const best = timely.length > 0 ? timely : possible;
    if (best.length !== 1) this.uncertain++;
    const found = best.find((open) => open === expected) ?? best[0];
    if (found === undefined) return undefined;
    this.#move(found, slot);
    // A kernel runs its cells in order, so those before this one have ended without an event.
    for (const open of waiting.slice(0, waiting.indexOf(found)))
      if (open.cell.session === found.cell.session) {
        this.#open.delete(open.slot);
        this.#free.unshift(open.slot);
      }
    return found;
  }

  /**
   * Corrects the index in the scheduler's execution table that was inferred for a cell. If another
   * cell was assumed to have that index, the two cells swap.
   */
  #move(open: Open, slot: number): void {
    if (open.slot === slot) return;
    const other = this.#open.get(slot);
    this.#open.delete(open.slot);
    if (other !== undefined) {
      other.slot = open.slot;
      this.#open.set(other.slot, other);
    } else if (this.#free.includes(slot)) this.#free[this.#free.indexOf(slot)] = open.slot;
    this.#slots = Math.max(this.#slots, slot + 1);
    open.slot = slot;
    this.#open.set(slot, open);
  }

  /**
   * Records an aborted cell. The journal has no breakdown of its time, so all time after the
   * gateway hop is charged to `step`.
   */
  #abort(open: Open, step: number, reason: string, at: number): void {
    const { steps, submittedAt } = open.cell;
    steps.fill(0, CELL_STEP_INDEX.gateway + 1);
    steps[step] = at - submittedAt - steps[CELL_STEP_INDEX.gateway]!;
    this.#answer(open, 'aborted', reason, at);
  }

  #answer({ cell, slot }: Open, status: PastCell['status'], reason: string, at: number): void {
    cell.status = status;
    cell.reason = reason;
    cell.endedAt = at;
    this.#open.delete(slot);
    this.#free.push(slot);
    this.#freedAt.set(slot, at);
    this.#answeredAt.set(cell.session, at);
  }
}
