import { useState } from 'preact/hooks';
import { pluralize } from '../../core/number-text.ts';
import type { HostStatus, SystemStatus } from '../../live/protocol/api/admin-types.ts';
import { risksOfStoppingHost } from '../../live/protocol/api/host-stop-risks.ts';
import { CopyButton } from '../copy-button.tsx';
import { askForConfirmation } from '../dialog.tsx';
import { requestGateway } from '../gateway-request.ts';
import { type NotebookRow, notebookRows } from '../host-and-notebook-rows.ts';
import { EndAnywayButton, HeldList, LastActionResult } from '../kernel-actions.tsx';

/** The administrator's page of hosts, with the states of `nbos hosts`. */
export function HostsPage({ status }: { status: SystemStatus }) {
  const notebooks = notebookRows(undefined, status);
  return (
    <main class="admin">
      <section class="listing" aria-labelledby="hosts">
        <h2 id="hosts">
          Hosts <span class="help">{pluralize(status.hosts.length, 'host')}</span>
        </h2>
        <table>
          <thead>
            <tr>
              <th>Name</th>
              <th>State</th>
              <th class="figure">GPUs in use</th>
              <th class="figure">Replicas</th>
              <th class="buttons">Actions</th>
            </tr>
          </thead>
          <tbody>
            {status.hosts.map((host) => (
              <Row key={host.id} host={host} status={status} notebooks={notebooks} />
            ))}
          </tbody>
        </table>
        <p class="empty">
          Drain a host before you reboot it. To add one, run <code>nbos invite</code> on the server.
        </p>
      </section>
    </main>
  );
}

interface RowProps {
  host: HostStatus;
  status: SystemStatus;
  notebooks: readonly NotebookRow[];
}

function Row({ host, status, notebooks }: RowProps) {
  const { id, state, note, gpus, gpusCommitted, replicas, gpuModels, isDrained, startCommand } =
    host;
  const [trouble, setTrouble] = useState('');
  const change = (verb: 'drain' | 'enable'): Promise<unknown> =>
    requestGateway(`nbos/hosts/${encodeURIComponent(id)}/${verb}`, 'POST').then(() =>
      setTrouble(''),
    );
  const enable = (): void =>
    void change('enable').catch(({ message }: Error) => setTrouble(message));
  const hasOthers = status.hosts.some(
    (other) => other.id !== id && ['up', 'idle'].includes(other.state),
  );
  const drain = (): void => {
    const staying = risksOfStoppingHost(status, id).filter((each) => each.staying).length;
    askForConfirmation({
      title: `Drain ${id}?`,
      warning:
        `${id} takes no new work, and its idle terminals are closed. Running cells and jobs finish. ` +
        (hasOthers
          ? 'Its notebooks move to other hosts that have room.'
          : 'No other host is in service, so all new cells wait until you enable it again.') +
        (staying === 0
          ? ''
          : ` ${pluralize(staying, 'notebook')} cannot move without a loss. You decide about that afterwards.`),
      action: 'Drain',
      run: () => change('drain'),
    });
  };
  const verb = isDrained ? 'Enable' : 'Drain';
  return (
    <tr>
      <td class="in-name">
        {id}
        <small>{gpuModels?.join('; ')}</small>
      </td>
      <td class="host-state">
        <span class={state === 'down' || state === 'failing' ? 'bad' : ''}>{state}</span>
        {isDrained && state !== 'down' && (
          <StopRisks host={host} status={status} notebooks={notebooks} />
        )}
        {(!isDrained || state === 'down') && <small>{note}</small>}
        {startCommand !== undefined && (
          <p class="command">
            If its machine is on, run this there:
            <code>{startCommand}</code>
            <CopyButton text={startCommand} label={`Copy the command for ${id}`} />
          </p>
        )}
        {startCommand === undefined && state === 'down' && !host.isRetired && !host.rental && (
          <p>
            If its machine is on, start <code>nbos agent</code> there with the same flags as before.
          </p>
        )}
        {trouble !== '' && (
          <p role="alert" class="refusal">
            {trouble}
          </p>
        )}
      </td>
      <td class="figure" data-label="GPUs in use">
        {gpusCommitted} <span class="help">of {gpus}</span>
      </td>
      <td class="figure" data-label="replicas">
        {replicas}
      </td>
      <td class="buttons">
        <button
          type="button"
          aria-label={`${verb} ${id}`}
          disabled={host.isRetired}
          onClick={isDrained ? enable : drain}
        >
          {verb}
        </button>
      </td>
    </tr>
  );
}

/** Whether a drained host can be stopped, and what to do where waiting does not help. */
function StopRisks({ host, status, notebooks }: RowProps) {
  const obstacles = risksOfStoppingHost(status, host.id);
  if (obstacles.length === 0) return <small>Stopping it now would lose no work.</small>;
  const passing = obstacles.filter(({ isLasting }) => !isLasting).map(({ text }) => text);
  const lasting = obstacles.filter(({ isLasting }) => isLasting);
  return (
    <>
      {passing.length > 0 && <small>Do not stop it yet: {passing.join('; ')}.</small>}
      {lasting.length > 0 && <p class="bad">This drain cannot finish. Waiting will not help.</p>}
      {lasting.map(({ text, advice, staying }) => {
        const row = notebooks.find(({ id }) => id === staying?.id);
        if (row === undefined) return <p key={text} class="staying">{`${text}. ${advice}.`}</p>;
        return (
          <div key={row.id} class="staying">
            <b>{row.name}</b> of {row.user} cannot move without losing:
            <HeldList row={row} />
            {row.held.length === 0 && <small>{row.kernel?.saving?.reason}</small>}
            <div class="actions">
              <EndAnywayButton row={row} />
              <span class="help">Or ask {row.user} to finish with it.</span>
            </div>
            <LastActionResult row={row} />
          </div>
        );
      })}
    </>
  );
}
