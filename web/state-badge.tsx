import { stateLabel } from '../core/status/state-labels.ts';
import type { NotebookRow } from './host-and-notebook-rows.ts';
import { selectedCellNumber, selectedNotebookId } from './model/signals.ts';

/** A notebook's state. A symbol precedes the word, because colour alone is not accessible. */
export function NotebookStateBadge({ state }: Pick<NotebookRow, 'state'>) {
  const isLost = state.is === 'waiting' && (state.for === 'host' || state.for === 'replicas');
  return <span class={`state ${isLost ? 'lost' : state.is}`}>{stateLabel(state)}</span>;
}

/** Selects a notebook and opens its details, or deselects it if it is already selected. */
export function toggleNotebookSelection(id: string): void {
  selectedCellNumber.value = undefined;
  selectedNotebookId.value = selectedNotebookId.value === id ? '' : id;
}
