import * as assert from 'uvu/assert';
import type { NotebookState } from '../../../core/status/notebook-state.ts';
import { notebookStateText } from '../../../core/status/state-labels.ts';

/** A request to suspend a cell shows at once, although its host takes a moment to obey or refuse. */
const MAX_LAG_MS = 4_000;

/** A notebook's process as the pretend driver shows it. */
export interface TrueState {
  readonly isInCell: boolean;
  /** its cell's code makes progress: it has begun, is on its GPU, and no allocation blocks it */
  readonly computes: boolean;
  readonly isBlockedInAllocation: boolean;
  readonly isParked: boolean;
}

function fits(
  shown: NotebookState,
  { isInCell, computes, isParked, ...truth }: TrueState,
): boolean {
  switch (shown.is) {
    case 'running':
      return computes;
    case 'suspended':
      return isInCell && isParked;
    case 'waiting':
      if (shown.for === 'memory') return isInCell && (truth.isBlockedInAllocation || isParked);
      return isInCell && !computes;
    case 'idle':
      return !isInCell && !isParked;
    case 'parked':
      return !isInCell && isParked;
    default:
      return false;
  }
}

/** Compares the state that the pages show for each notebook with the true state of its process. */
export class States {
  /** every state that some page has shown */
  static readonly shown = new Set<string>();
  readonly #falseSince = new Map<number, number>();

  check(session: number, shown: NotebookState, truth: TrueState): void {
    States.shown.add(notebookStateText(shown));
    if (fits(shown, truth)) {
      this.#falseSince.delete(session);
      return;
    }
    const now = performance.now();
    const since = this.#falseSince.get(session) ?? now;
    this.#falseSince.set(session, since);
    const mayLag = shown.is === 'suspended' || (shown.is === 'waiting' && shown.for === 'memory');
    assert.ok(
      mayLag && now - since <= MAX_LAG_MS,
      `${session} is shown as ${notebookStateText(shown)}, but: ${JSON.stringify(truth)}`,
    );
  }
}
