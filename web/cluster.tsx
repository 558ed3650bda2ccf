import { colourOf, lettersOf } from './colours.ts';
import { GpuMemory } from './gpu-memory.tsx';
import { chosen } from './model/model.ts';
import type { GpuView } from './model/view.ts';
import type { HostRow, HostRowState, NotebookRow } from './rows.ts';
import { choose } from './state.tsx';

/** For each host state: the symbol shown on the host's free GPUs, and its meaning. */
const SIGNS: Readonly<Record<HostRowState, readonly [sign: string, meaning: string]>> = {
  up: ['', 'free'],
  reserved: ['…', 'reserved for a long-waiting cell'],
  suspect: ['?', 'host is not responding'],
  failing: ['!', 'kernels do not start on the host'],
  draining: ['→', 'host is draining'],
  lost: ['!', 'host is down'],
  unused: ['–', 'host is idle or drained'],
  coming: ['+', 'host is starting'],
};
const TITLES: Readonly<Record<HostRowState, string>> = {
  up: '',
  reserved: 'reserved',
  suspect: 'unresponsive',
  failing: 'failing',
  draining: 'draining',
  lost: 'down',
  unused: 'not in service',
  coming: 'starting',
};

/** Above this many hosts, they are drawn smaller so that all fit on the screen. */
const MANY = 24;

/** Every host as a row of its GPUs, each with the notebook whose cell holds it. */
export function Cluster({
  hosts,
  notebooks,
}: {
  hosts: readonly HostRow[];
  notebooks: readonly NotebookRow[];
}) {
  const letters = lettersOf(notebooks.toSorted((a, b) => (a.id < b.id ? -1 : 1)));
  const names = new Map(notebooks.map(({ id, name }) => [id, { name, letters: letters.get(id)! }]));
  return (
    <section aria-labelledby="cluster">
      <h2 id="cluster">Hosts and GPUs</h2>
      <p class="help">
        Each square is a GPU, coloured by the notebook or job that is using it. Select one to see
        its replicas.
      </p>
      {hosts.length === 0 && <p class="empty">No host has joined yet.</p>}
      <ul class={hosts.length > MANY ? 'hosts many' : 'hosts'}>
        {hosts.map((host) => (
          <Host key={host.id} host={host} names={names} />
        ))}
      </ul>
      <Legend />
    </section>
  );
}

function Host({ host, names }: { host: HostRow; names: ReadonlyMap<string, Holder> }) {
  const { id, state, note, gpus, replicas } = host;
  const hasCopy = chosen.value !== '' && replicas.includes(chosen.value);
  return (
    <li class={`host ${state}${hasCopy ? ' marked' : ''}`}>
      <span title={note}>
        <b>{id}</b>
        <small>{hasCopy ? 'has a replica' : TITLES[state]}</small>
      </span>
      <span class="gpus">
        {gpus.map((gpu, device) => (
          <Gpu
            key={device}
            gpu={gpu}
            place={`GPU ${device} of ${id}`}
            note={note}
            state={state}
            holder={names.get(gpu.notebook)}
          />
        ))}
        {gpus.length === 0 && <span class="help">no GPUs</span>}
        {host.gpuModels && <small>{host.gpuModels.join('; ')}</small>}
      </span>
      <GpuMemory gpus={host.gpuMemory} />
    </li>
  );
}

interface GpuProps {
  gpu: GpuView;
  place: string;
  /**
   * The gateway's status text for this GPU's host, shown in the tooltip of a GPU that is out of
   * use.
   */
  note: string;
  state: HostRowState;
  holder: Holder | undefined;
}

interface Holder {
  name: string;
  letters: string;
}

function Gpu({ gpu, place, note, state, holder }: GpuProps) {
  const { notebook } = gpu;
  const isHeld = gpu.state === 'cell' || gpu.state === 'reserved';
  if (isHeld && holder !== undefined) {
    const { name, letters } = holder;
    const what = gpu.state === 'cell' ? `in use by ${name}` : `reserved for ${name}`;
    const isChosen = chosen.value === notebook;
    return (
      <button
        type="button"
        class={`gpu ${gpu.state} ${colourOf(notebook)}`}
        title={`${place}: ${what}`}
        aria-label={`${place}: ${what}`}
        aria-pressed={isChosen}
        data-letters={letters}
        onClick={() => choose(notebook)}
      />
    );
  }
  const [kind, sign, meaning] = isHeld
    ? ['other', '', 'in use by another user']
    : gpu.state === 'excluded'
      ? ['excluded', '×', note === '' ? 'out of use' : `out of use. ${note}`]
      : ['free', ...SIGNS[state]];
  const title = `${place}: ${meaning}`;
  return (
    <span class={`gpu ${kind} ${state}`} role="img" aria-label={title} title={title}>
      {sign}
    </span>
  );
}

function Legend() {
  const signs = [SIGNS.reserved, SIGNS.suspect, SIGNS.draining, SIGNS.lost, SIGNS.unused] as const;
  return (
    <details class="legend">
      <summary>Legend</summary>
      <ul>
        <li>
          <i class="gpu cell colour0" data-letters="ab" /> in use by your notebook “ab…”
        </li>
        <li>
          <i class="gpu other" /> in use by another user
        </li>
        <li>
          <i class="gpu reserved colour0" data-letters="ab" /> reserved for an idle notebook
        </li>
        <li>
          <i class="gpu free" /> free
        </li>
        <li>
          <i class="gpu excluded">×</i> out of use
        </li>
        {signs.map(([sign, meaning]) => (
          <li key={sign}>
            <i class={`gpu free ${sign === '!' ? 'lost' : ''}`}>{sign}</i> {meaning}
          </li>
        ))}
      </ul>
    </details>
  );
}
