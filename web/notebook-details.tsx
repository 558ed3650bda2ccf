import { signal } from '@preact/signals';
import { useEffect, useState } from 'preact/hooks';
import { gpusText } from '../core/number-text.ts';
import { isNotebookStalled } from '../core/status/notebook-state.ts';
import type { CellRecord } from '../live/protocol/api/admin-types.ts';
import { jobIdOf } from '../live/protocol/api/job-name.ts';
import { SAVING_LABELS } from '../live/protocol/api/saving-status.ts';
import { CellDetails } from './cell-details.tsx';
import { DetailsPanel } from './details-panel.tsx';
import { savedSizeText, waitTimeText } from './display-text.ts';
import { requestGateway } from './gateway-request.ts';
import type { NotebookRow } from './host-and-notebook-rows.ts';
import { HeldList, KernelActionButtons, LastActionResult } from './kernel-actions.tsx';
import { selectedCellNumber, shownDashboardView } from './model/signals.ts';
import type { CellView } from './model/view-types.ts';
import { NotebookStateBadge } from './state-badge.tsx';
import { systemStatus } from './system-status.ts';

/** Cells shown before "Show all". More would slow the page. */
const MANY_CELLS = 200;
/** source code, message id and state of the selected notebook's cells, fetched from the gateway */
const records = signal<{ id: string; cells: readonly CellRecord[] }>({ id: '', cells: [] });

/** Details of the selected notebook: its state, actions and cells. */
export function NotebookDetails({ row, cells }: { row: NotebookRow; cells: readonly CellView[] }) {
  const { id, name, held, kernel } = row;
  const isLive = kernel !== undefined && row.state.is !== 'saving';
  // The gateway may still have the code of the cells that a past moment shows.
  const isKnownNow = systemStatus.value?.kernels.some((each) => each.id === id) === true;
  const newest = cells[0];
  const [isWhole, setWhole] = useState(false);
  const chosenAt = cells.findIndex(({ cell }) => cell === selectedCellNumber.value);
  const shown = isWhole ? cells : cells.slice(0, Math.max(MANY_CELLS, chosenAt + 1));
  // Refetch the cells' source code and state whenever a cell is added or the newest changes status.
  useEffect(() => {
    if (!isKnownNow) return;
    void requestGateway<CellRecord[]>(`nbos/kernels/${id}/cells`).then(
      (now) => {
        records.value = { id, cells: now };
      },
      () => undefined,
    );
  }, [id, isKnownNow, newest?.cell, newest?.status]);
  const told = records.value.id === id ? records.value.cells : [];
  const known = new Map(told.map((record) => [record.cell, record]));
  return (
    <DetailsPanel title={name}>
      <p>
        <NotebookStateBadge state={row.state} /> {doingText(row, newest)}
      </p>
      {row.why && <p>{row.why[0]!.toUpperCase() + row.why.slice(1)}</p>}
      {isLive && <KernelActionButtons row={row} />}
      <LastActionResult row={row} />
      {row.state.is !== 'closed' && <Facts row={row} />}
      {held.length > 0 && (
        <details class="held">
          <summary>
            {held.length === 1 ? '1 item' : `${held.length} items`} cannot move to another host
          </summary>
          <HeldList row={row} />
        </details>
      )}
      <h3>{jobIdOf(name) ? 'Command' : 'Cells'}</h3>
      {cells.length === 0 && <p class="empty">{noCellsText(row)}</p>}
      {shown.map((cell, at) => {
        const record = known.get(cell.cell);
        // A restarted gateway may use a number again. Its record is then that of the newest cell.
        known.delete(cell.cell);
        const path =
          // The output of a cell that was under way at a past moment would come from its future.
          record === undefined || (kernel === undefined && cell.outcome === undefined)
            ? ''
            : `nbos/kernels/${id}/cells/${encodeURIComponent(record.msgId)}`;
        const isChosen = at === chosenAt;
        const isFirst = at === Math.max(0, chosenAt);
        const key = `${cell.submittedAt} ${cell.cell} ${isChosen}`;
        return (
          <CellDetails
            key={key}
            cell={cell}
            record={record}
            path={path}
            isFirst={isFirst}
            isChosen={isChosen}
          />
        );
      })}
      {shown.length < cells.length && (
        <button type="button" class="more" onClick={() => setWhole(true)}>
          Show all {cells.length} cells
        </button>
      )}
    </DetailsPanel>
  );
}

function noCellsText({ name, hasEarlierCells }: NotebookRow): string {
  if (jobIdOf(name)) return 'The job has not started.';
  return hasEarlierCells
    ? 'Its cells ran before the time that the chart shows. A longer time range may list them.'
    : 'No cell has run yet.';
}

function doingText({ state, host, idleMs }: NotebookRow, cell: CellView | undefined): string {
  if (state.is === 'running')
    return `${host === '' ? '' : `on ${host}`}${cell === undefined || cell.gpus === 0 ? '' : ` with ${gpusText(cell.gpus)}`}`;
  if (state.is === 'hibernated') return 'until its next cell, which restores its variables';
  const isIdle = state.is === 'idle' || state.is === 'parked';
  return isIdle && idleMs >= 60_000 ? `for ${waitTimeText(idleMs - (idleMs % 60_000))}` : '';
}

function Facts({ row }: { row: NotebookRow }) {
  const { user, hosts, host, gpus, kernel, mark, state } = row;
  const saving = kernel?.job ? undefined : kernel?.saving;
  const size = savedSizeText(kernel);
  const none = shownDashboardView.value?.note ? 'not recorded' : 'none';
  return (
    <dl>
      <dt>Owner</dt>
      <dd>{user}</dd>
      <dt>Replicas</dt>
      <dd>
        {hosts.length === 0 ? none : hosts.join(', ')}
        {host !== '' && hosts.length > 1 && ` (the last cell ran on ${host})`}
      </dd>
      <dt>{isNotebookStalled(state) || state.is === 'running' ? 'This cell' : 'Each cell'} uses</dt>
      <dd>{gpus > 0 ? gpusText(gpus) : `no GPU${isNotebookStalled(state) ? ' so far' : ''}`}</dd>
      {size !== '' && (
        <>
          <dt>Saved size</dt>
          <dd>{size}</dd>
        </>
      )}
      {kernel?.pagedOutMb !== undefined && (
        <>
          <dt>In swap</dt>
          <dd>{kernel.pagedOutMb} MB, to make room on its host. Nothing is lost.</dd>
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
            {mark || `${SAVING_LABELS[saving.state]}${saving.reason && `: ${saving.reason}`}`}
          </dd>
        </>
      )}
    </dl>
  );
}
