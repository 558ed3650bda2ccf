import { signal } from '@preact/signals';
import { notebookStateText, STATE_LABELS } from '../core/status/state-labels.ts';
import type { NotebookRow } from './host-and-notebook-rows.ts';

interface Sorting {
  readonly title: string;
  readonly of: (row: NotebookRow) => string | number;
  /** true if a row's value in this column never changes, so the row order need not be frozen */
  readonly isSteady?: true;
  /** true if the first click on the column's heading sorts in descending order */
  readonly isLargeFirst?: true;
}

const STATES = Object.keys(STATE_LABELS);

/** The columns of the notebook table, with their sort keys. */
export const NOTEBOOK_COLUMNS = {
  name: { title: 'Notebook', of: ({ name }) => name, isSteady: true },
  user: { title: 'Owner', of: ({ user }) => user, isSteady: true },
  state: { title: 'State', of: ({ state }) => STATES.indexOf(state.is) },
  host: { title: 'Host', of: ({ host }) => host },
  gpuMb: { title: 'GPU memory', of: ({ gpuMb }) => gpuMb, isLargeFirst: true },
  gpus: { title: 'GPUs requested', of: ({ gpus }) => gpus, isLargeFirst: true },
  bytes: { title: 'Saved size', of: ({ bytes }) => bytes, isLargeFirst: true },
  idleMs: { title: 'Idle time', of: ({ idleMs }) => idleMs, isLargeFirst: true },
} as const satisfies Record<string, Sorting>;
export type NotebookColumn = keyof typeof NOTEBOOK_COLUMNS;

export const sortOrder = signal<{ by: NotebookColumn; isDown: boolean }>({
  by: 'name',
  isDown: false,
});
/** Row positions by id, frozen at sorting time so that rows do not jump as values change. */
let places: ReadonlyMap<string, number> = new Map();
const ORDER = new Intl.Collator('en', { numeric: true });

/** Sorts by a column. Choosing the same column again reverses the order. */
export function sortBy(by: NotebookColumn, rows: readonly NotebookRow[]): void {
  const { by: before, isDown } = sortOrder.value;
  sortOrder.value = {
    by,
    isDown: by === before ? !isDown : 'isLargeFirst' in NOTEBOOK_COLUMNS[by],
  };
  const isSteady = 'isSteady' in NOTEBOOK_COLUMNS[by];
  const order = isSteady ? [] : [...rows].sort(compare);
  places = new Map(order.map(({ id }, at) => [id, at]));
}

/**
 * The rows that match all search words, in the order fixed when the user last sorted. Rows that
 * have no such fixed position come last.
 */
export function filterAndSortRows(rows: readonly NotebookRow[], words: string): NotebookRow[] {
  const wanted = words.toLowerCase().split(/\s+/);
  const text = ({ name, user, state, host }: NotebookRow): string =>
    `${name} ${user} ${notebookStateText(state)} ${host}`.toLowerCase();
  const place = ({ id }: NotebookRow): number => places.get(id) ?? places.size;
  return rows
    .filter((row) => wanted.every((word) => text(row).includes(word)))
    .sort((a, b) => place(a) - place(b) || compare(a, b));
}

function compare(a: NotebookRow, b: NotebookRow): number {
  const { by, isDown } = sortOrder.value;
  const [x, y] = [NOTEBOOK_COLUMNS[by].of(a), NOTEBOOK_COLUMNS[by].of(b)];
  const order = typeof x === 'number' ? x - Number(y) : ORDER.compare(x, String(y));
  return (isDown ? -order : order) || ORDER.compare(a.name, b.name) || (a.id < b.id ? -1 : 1);
}
