import { signal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { gpusText } from '../core/text.ts';
import type { CellRecord } from '../live/api/admin-types.ts';
import { jobIdOf } from '../live/api/job-name.ts';
import { SAVING_LABELS } from '../live/api/saving-status.ts';
import { Actions, Outcome } from './actions.tsx';
import { ask } from './ask.ts';
import { Cell } from './cell.tsx';
import { view } from './model/model.ts';
import type { CellView } from './model/view.ts';
import type { NotebookRow } from './rows.ts';
import { choose, State } from './state.tsx';
import { savedSizeText, timeText } from './words.ts';

const SHOWN_CELLS = 20;
/** source code, message id and state of the selected notebook's cells, fetched from the gateway */
const records = signal<{ id: string; cells: readonly CellRecord[] }>({ id: '', cells: [] });

/** Details of the selected notebook: its state, actions and cells. */
export function Notebook({ row, cells }: { row: NotebookRow; cells: readonly CellView[] }) {
  const { id, name, held, kernel } = row;
  const isLive = kernel !== undefined;
  const newest = cells[0];
  const section = useFocus();
  // The page already shows the cause of a wait as the notebook's state.
  const outlook = kernel?.queue[0]?.more;
  // Refetch the cells' source code and state whenever a cell is added or the newest changes status.
  useEffect(() => {
    if (!isLive) return;
    void ask<CellRecord[]>(`nbos/kernels/${id}/cells`).then(
      (now) => {
        records.value = { id, cells: now };
      },
      () => undefined,
    );
  }, [id, isLive, newest?.cell, newest?.status]);
  const told = records.value.id === id ? records.value.cells : [];
  const known = new Map(told.map((record) => [record.cell, record]));
  return (
    <section
      ref={section}
      class="notebook"
      aria-labelledby="notebook"
      tabIndex={-1}
      onKeyDown={({ key }) => key === 'Escape' && choose(id)}
    >
      <div class="title">
        <h2 id="notebook">{name}</h2>
        <button type="button" class="plain close" aria-label="Close" onClick={() => choose(id)}>
          ×
        </button>
      </div>
      <p>
        <State state={row.state} /> {doingText(row, newest)}
      </p>
      {outlook && <p>{outlook}</p>}
      {isLive && <Actions row={row} />}
      <Outcome id={id} />
      <Facts row={row} />
      {held.length > 0 && (
        <details class="held">
          <summary>
            {held.length === 1 ? '1 item' : `${held.length} items`} cannot move to another host
          </summary>
          <ul>
            {held.map((each) => (
              <li key={each}>{each}</li>
            ))}
          </ul>
        </details>
      )}
      <h3>{jobIdOf(name) ? 'Command' : 'Cells'}</h3>
      {cells.length === 0 && (
        <p class="empty">{jobIdOf(name) ? 'The job has not started.' : 'No cell has run yet.'}</p>
      )}
      {cells.slice(0, SHOWN_CELLS).map((cell, at) => {
        const record = known.get(cell.cell);
        const path =
          record === undefined
            ? ''
            : `nbos/kernels/${id}/cells/${encodeURIComponent(record.msgId)}`;
        return <Cell key={cell.cell} cell={cell} record={record} path={path} isFirst={at === 0} />;
      })}
    </section>
  );
}

/** Focuses the notebook's details panel when it opens, and restores the focus when it closes. */
function useFocus() {
  const section = useRef<HTMLElement>(null);
  useEffect(() => {
    const { current } = section;
    const before = document.activeElement as HTMLElement | null;
    current?.focus({ preventScroll: true });
    return () => {
      const { activeElement: now, body } = document;
      // Leave the focus alone if the user has moved it, as by selecting another notebook.
      if (now === body || current?.contains(now)) before?.focus({ preventScroll: true });
    };
  }, []);
  return section;
}

function doingText(
  { state, why, host, idleMs, kernel }: NotebookRow,
  cell: CellView | undefined,
): string {
  switch (state) {
    case 'running':
      return `${host === '' ? '' : `on ${host}`}${cell === undefined || cell.gpus === 0 ? '' : ` with ${gpusText(cell.gpus)}`}`;
    case 'suspended':
    case 'waiting':
      return why;
    case 'asleep':
      return 'until its next cell, which restores its variables';
    case 'lost':
      if (kernel?.waitsForHost) return `because ${kernel.waitsForHost}`;
      return 'because too few replicas are left. An administrator can run nbos recover';
    default:
      return idleMs < 60_000 ? '' : `for ${timeText(idleMs - (idleMs % 60_000))}`;
  }
}

function Facts({ row }: { row: NotebookRow }) {
  const { user, hosts, host, gpus, kernel } = row;
  const saving = kernel?.job ? undefined : kernel?.saving;
  const size = savedSizeText(kernel);
  const none = view.value?.note ? 'not recorded' : 'none';
  return (
    <dl>
      <dt>Owner</dt>
      <dd>{user}</dd>
      <dt>Replicas</dt>
      <dd>
        {hosts.length === 0 ? none : hosts.join(', ')}
        {host !== '' && hosts.length > 1 && ` (the last cell ran on ${host})`}
      </dd>
      <dt>Each cell uses</dt>
      <dd>{gpus === 0 ? 'no GPU' : gpusText(gpus)}</dd>
      {size !== '' && (
        <>
          <dt>Saved size</dt>
          <dd>{size}</dd>
        </>
      )}
      {kernel?.slept !== undefined && (
        <>
          <dt>Hibernated because</dt>
          <dd>{kernel.slept.reason}</dd>
        </>
      )}
      {saving !== undefined && (
        <>
          <dt>Saving</dt>
          <dd>
            {SAVING_LABELS[saving.state]}
            {saving.reason !== '' && `: ${saving.reason}`}
          </dd>
        </>
      )}
    </dl>
  );
}
