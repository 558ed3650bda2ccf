import { useState } from 'preact/hooks';
import { pluralize } from '../../core/number-text.ts';
import { INTERVENTION_VERBS } from '../../live/protocol/api/admin-interventions.ts';
import type { IdleBatchRequest, IdleBatchStatus } from '../../live/protocol/api/admin-types.ts';
import { Dialog } from '../dialog.tsx';
import { notebookDisplayName, waitTimeText } from '../display-text.ts';
import { requestGateway } from '../gateway-request.ts';
import type { NotebookRow } from '../host-and-notebook-rows.ts';
import { HeldList } from '../kernel-actions.tsx';

const DAY_MS = 86_400_000;
const USUAL_DAYS = '7';
const TITLES = { hibernate: 'Hibernate', 'shut-down': 'Shut down' } as const;

type Action = IdleBatchRequest['action'];

/** The administrator's button that hibernates or shuts down many idle notebooks together. */
export function IdleNotebooksButton({ rows }: { rows: readonly NotebookRow[] }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        Select idle notebooks
      </button>
      {isOpen && <Selection rows={rows} onClose={() => setOpen(false)} />}
    </>
  );
}

function Selection({ rows, onClose }: { rows: readonly NotebookRow[]; onClose: () => void }) {
  const [days, setDays] = useState(USUAL_DAYS);
  const [action, setAction] = useState<Action>('hibernate');
  const [spared, setSpared] = useState<ReadonlySet<string>>(new Set());
  // A notebook that passes the limit while the dialog is open must not join the list unseen.
  const [idleAtOpening] = useState(() => new Map(rows.map(({ id, idleMs }) => [id, idleMs])));
  const idleDays = Number.parseFloat(days);
  const idle = rows
    .filter(({ id, idleMs }) => Math.min(idleMs, idleAtOpening.get(id) ?? 0) > idleDays * DAY_MS)
    .filter(({ kernel, state }) => !kernel?.job && state.is !== 'saving')
    .sort((a, b) => b.idleMs - a.idleMs);
  const listed = idle.filter(({ kernel }) => action === 'shut-down' || !kernel?.noSleep);
  const kernels = listed.map(({ id }) => id).filter((id) => !spared.has(id));
  const wanted: IdleBatchRequest = { action, kernels, idleDays };
  return (
    <Dialog
      title="Idle notebooks"
      action={`${TITLES[action]} ${pluralize(kernels.length, 'notebook')}`}
      isDisabled={kernels.length === 0}
      onSubmit={() => requestGateway('nbos/idle-kernels', 'POST', wanted)}
      onClose={onClose}
    >
      <label class="quota">
        Idle for more than (days)
        <input
          type="number"
          min="0"
          step="any"
          required
          value={days}
          onInput={({ currentTarget }) => setDays(currentTarget.value)}
        />
      </label>
      {(Object.keys(TITLES) as Action[]).map((each) => (
        <label key={each}>
          <input
            type="radio"
            name="action"
            checked={each === action}
            onChange={() => setAction(each)}
          />{' '}
          {TITLES[each]}:{' '}
          {each === 'hibernate'
            ? 'the next cell restores the saved variables'
            : 'the notebook starts empty when it is reopened'}
        </label>
      ))}
      <ul class="selection">
        {listed.map((row) => (
          <li key={row.id}>
            <label>
              <input
                type="checkbox"
                checked={!spared.has(row.id)}
                onChange={() => setSpared(spared.symmetricDifference(new Set([row.id])))}
              />{' '}
              <b>{row.name}</b> of {row.user}, idle for {waitTimeText(row.idleMs)}
            </label>
            <small>{lossText(row, action)}</small>
            <HeldList row={row} />
          </li>
        ))}
      </ul>
      <p class="help">
        {idle.length === 0 && 'No notebook has idled for that long. '}
        {listed.length < idle.length &&
          `Not listed: ${idle.length - listed.length} that cannot hibernate, or have already. `}
        Owners are told who did this. A notebook that is used meanwhile is left alone.
      </p>
    </Dialog>
  );
}

function lossText({ kernel, held }: NotebookRow, action: Action): string {
  const days = kernel?.keptDays;
  if (action === 'shut-down' && !days) return 'All its variables are lost.';
  const kept = action === 'shut-down' ? `Its saved variables are kept for ${days} days. ` : '';
  return (
    kept + (held.length === 0 ? 'Nothing is lost.' : 'These cannot be saved, and will be lost:')
  );
}

/** How far the latest selection has come, and which notebooks were left alone. */
export function IdleBatchProgress({ batch }: { batch: IdleBatchStatus }) {
  const { action, total, done, skipped } = batch;
  return (
    <div role="status" class="outcome">
      {done} of {pluralize(total, 'idle notebook')} {INTERVENTION_VERBS[action]}
      {done + skipped.length < total ? ' so far …' : '.'}
      {skipped.map((each) => (
        <small key={each.id}>
          Left alone: {notebookDisplayName(each)}: {each.reason}
        </small>
      ))}
    </div>
  );
}
