import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { jobIdOf } from '../live/protocol/api/job-name.ts';
import { savedSizeText, waitTimeText } from './display-text.ts';
import { gpuMemorySizeText } from './gpu-bars.tsx';
import type { NotebookRow } from './host-and-notebook-rows.ts';
import { LastActionResult } from './kernel-actions.tsx';
import { selectedNotebookId } from './model/signals.ts';
import {
  filterAndSortRows,
  NOTEBOOK_COLUMNS,
  type NotebookColumn,
  sortBy,
  sortOrder,
} from './notebook-sorting.ts';
import { NotebookStateBadge, toggleNotebookSelection } from './state-badge.tsx';
import { systemStatus } from './system-status.ts';

/** Rows shown before "Show all". More would push other sections down and slow the page. */
const MANY = 25;
const isWhole = signal(false);
const wanted = signal('');

interface TableProps {
  rows: readonly NotebookRow[];
  isPast: boolean;
  /** shown beside the heading */
  buttons: ComponentChildren;
  /** shown above the rows */
  children: ComponentChildren;
}

/** All notebooks that this user may see. */
export function NotebookTable({ rows, isPast, buttons, children }: TableProps) {
  const found = filterAndSortRows(rows, wanted.value.trim());
  const hasJobs = rows.some(({ name }) => jobIdOf(name));
  const shown = isWhole.value ? found : found.slice(0, MANY);
  return (
    <section aria-labelledby="notebooks">
      <div class="title">
        <h2 id="notebooks">{hasJobs ? 'Notebooks and jobs' : 'Notebooks'}</h2>
        <input
          type="search"
          aria-label="Search notebooks"
          placeholder="Search by name, owner, state or host"
          value={wanted.value}
          onInput={({ currentTarget }) => {
            wanted.value = currentTarget.value;
          }}
        />
        {buttons}
      </div>
      {children}
      {shown.length > 0 && (
        <table>
          <thead>
            <tr>
              {(Object.keys(NOTEBOOK_COLUMNS) as NotebookColumn[]).map((by) => (
                <Heading key={by} by={by} rows={rows} />
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <Row key={row.id} {...row} />
            ))}
          </tbody>
        </table>
      )}
      {shown.length < found.length && (
        <button
          type="button"
          class="more"
          onClick={() => {
            isWhole.value = true;
          }}
        >
          Show all {found.length}
        </button>
      )}
      {rows.length === 0 && isPast && <p class="empty">No notebook was open.</p>}
      {rows.length === 0 && !isPast && (
        <p class="empty">
          {systemStatus.value?.user?.admin ? 'Nobody has an' : 'You have no'} open notebook.{' '}
          <code>nbos connect</code> prints the ways to open one.
        </p>
      )}
      {rows.length > 0 && shown.length === 0 && <p class="empty">No notebooks match.</p>}
    </section>
  );
}

function Heading({ by, rows }: { by: NotebookColumn; rows: readonly NotebookRow[] }) {
  const { by: now, isDown } = sortOrder.value;
  const order = by !== now ? 'none' : isDown ? 'descending' : 'ascending';
  return (
    <th class={`in-${by}`} aria-sort={order}>
      <button type="button" class="plain" onClick={() => sortBy(by, rows)}>
        {by === 'name' && rows.some(({ name }) => jobIdOf(name))
          ? 'Name'
          : NOTEBOOK_COLUMNS[by].title}
        <span aria-hidden="true">{{ none: '', ascending: ' ↑', descending: ' ↓' }[order]}</span>
      </button>
    </th>
  );
}

function Row(row: NotebookRow) {
  const { id, name, user, state, why, host, gpus, gpuMb, gpuNote, idleMs, kernel, mark } = row;
  const isChosen = selectedNotebookId.value === id;
  return (
    <tr class={isChosen ? 'marked' : ''}>
      <td class="in-name">
        <button
          type="button"
          class="plain"
          aria-pressed={isChosen}
          onClick={() => toggleNotebookSelection(id)}
        >
          {name}
        </button>
        {mark !== '' && <small>{mark}</small>}
        <LastActionResult row={row} />
      </td>
      <td class="in-user">{user}</td>
      <td class="in-state">
        <NotebookStateBadge state={state} />
        {why && <small>{why}</small>}
      </td>
      <td class="in-host">{host || (state.is === 'hibernated' && kernel && 'in the store')}</td>
      <td class="in-gpuMb">
        {gpuMb > 0 && gpuMemorySizeText(gpuMb)}
        {gpuNote !== '' && <small>{gpuNote}</small>}
      </td>
      <td class="in-gpus">{gpus || ''}</td>
      <td class="in-bytes">{savedSizeText(kernel)}</td>
      <td class="in-idleMs">{idleMs < 60_000 ? '' : waitTimeText(idleMs - (idleMs % 60_000))}</td>
    </tr>
  );
}
