import { chosen, chosenCell } from './model/model.ts';
import type { NotebookRow } from './rows.ts';
import { STATE_WORDS } from './words.ts';

/** A notebook's state. A symbol precedes the word, because colour alone is not accessible. */
export function State({ state }: Pick<NotebookRow, 'state'>) {
  return <span class={`state ${state}`}>{STATE_WORDS[state]}</span>;
}

/** Selects a notebook and opens its details, or deselects it if it is already selected. */
export function choose(id: string): void {
  chosenCell.value = undefined;
  chosen.value = chosen.value === id ? '' : id;
}
