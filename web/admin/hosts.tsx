import { useState } from 'preact/hooks';
import { pluralize } from '../../core/number-text.ts';
import type { HostStatus, SystemStatus } from '../../live/protocol/api/admin-types.ts';
import { risksOfStoppingHost } from '../../live/protocol/api/host-stop-risks.ts';
import { CopyButton } from '../copy-button.tsx';
import { askForConfirmation } from '../dialog.tsx';
import { requestGateway } from '../gateway-request.ts';

/** The administrator's page of hosts, with the states of `nbos hosts`. */
export function HostsPage({ status }: { status: SystemStatus }) {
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
              <Row key={host.id} host={host} status={status} />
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
}

function Row({ host, status }: RowProps) {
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
  const drain = (): void =>
    askForConfirmation({
      title: `Drain ${id}?`,
      warning:
        `${id} takes no new work, and its idle terminals are closed. Running cells and jobs finish. ` +
        (hasOthers
          ? 'Its notebooks move to other hosts that have room.'
          : 'No other host is in service, so all new cells wait until you enable it again.'),
      action: 'Drain',
      run: () => change('drain'),
    });
  const verb = isDrained ? 'Enable' : 'Drain';
  return (
    <tr>
      <td class="in-name">
        {id}
        <small>{gpuModels?.join('; ')}</small>
      </td>
      <td class="host-state">
        <span class={state === 'down' || state === 'failing' ? 'bad' : ''}>{state}</span>
        {isDrained && state !== 'down' && <small>{stopText(status, id)}</small>}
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

function stopText(status: SystemStatus, host: string): string {
  const obstacles = risksOfStoppingHost(status, host).map(({ text }) => text);
  if (obstacles.length === 0) return 'Stopping it now would lose no work.';
  return `Do not stop it yet: ${obstacles.join('; ')}.`;
}
