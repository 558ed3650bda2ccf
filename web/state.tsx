import { stateLabel } from '../core/status/words.ts';
import { chosen, chosenCell } from './model/model.ts';
import type { NotebookRow } from './rows.ts';

/** A notebook's state. A symbol precedes the word, because colour alone is not accessible. */
export function State({ state }: Pick<NotebookRow, 'state'>) {
  const isLost = state.is === 'waiting' && (state.for === 'host' || state.for === 'replicas');
  return <span class={`state ${isLost ? 'lost' : state.is}`}>{stateLabel(state)}</span>;
}

/** Selects a notebook and opens its details, or deselects it if it is already selected. */
export function choose(id: string): void {
  chosenCell.value = undefined;
  chosen.value = chosen.value === id ? '' : id;
}
