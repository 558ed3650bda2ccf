import { render } from 'preact';
import { useState } from 'preact/hooks';
import type { TrashEntry } from '../../../live/protocol/api/trash.ts';
import { requestGateway } from '../../gateway-request.ts';
import { showLabDialog } from '../dialog.ts';
import type { FileBrowser, LabModules } from '../jupyterlab-types.ts';

/** Shows the trash in a dialog, from which its entries are restored or deleted for good. */
export async function showTrash(
  lab: LabModules,
  browser: FileBrowser,
  base: string,
): Promise<void> {
  const url = `${base}nbos/trash`;
  const entries = await requestGateway<TrashEntry[]>(url);
  const restore = async ({ path }: TrashEntry): Promise<string> => {
    const restored = await requestGateway<{ path: string }>(`${url}/restore`, 'POST', { path });
    await browser.model.refresh();
    return `Restored as ${restored.path}`;
  };
  const body = document.createElement('div');
  render(
    <>
      <p>Deleted files and folders stay here for seven days, and take up space until then.</p>
      {entries.length === 0 && <p class="nbos-Row">The trash is empty.</p>}
      {entries.map((entry) => (
        <Row key={entry.path} entry={entry} restore={() => restore(entry)} />
      ))}
    </>,
    body,
  );
  if (entries.length === 0) await showLabDialog(lab, 'Trash', body);
  else if (await showLabDialog(lab, 'Trash', body, 'Empty the trash')) {
    const warning = 'Nothing in the trash can be restored afterwards.';
    if (await showLabDialog(lab, 'Empty the trash?', warning, 'Delete permanently'))
      await requestGateway(url, 'DELETE');
  }
}

function Row({ entry, restore }: { entry: TrashEntry; restore: () => Promise<string> }) {
  const [outcome, setOutcome] = useState('');
  const act = ({ currentTarget }: { currentTarget: HTMLElement }) => {
    // This button disappears, and the dialog hears Escape only while it has the focus.
    currentTarget.closest('.jp-Dialog')?.querySelector<HTMLElement>('.jp-mod-reject')?.focus();
    return restore().then(setOutcome, ({ message }: Error) => setOutcome(message));
  };
  return (
    <p class="nbos-Row">
      <span>
        {entry.from ?? entry.name}, deleted {new Date(entry.deletedAt).toLocaleString()}
      </span>
      {outcome || (
        <button type="button" onClick={act}>
          Restore
        </button>
      )}
    </p>
  );
}
