import { usedMb } from '../core/gpus/usage.ts';
import { isNotebookStalled } from '../core/status/notebook-state.ts';
import {
  type GpuWithNamedHolders,
  holderActivityText,
  holderNameText,
  type NamedClusterGpuUsage,
  type NamedGpuHolder,
  parkedHolderText,
  queuePositionText,
} from '../live/protocol/api/gpu-usage.ts';
import { gbText } from '../live/protocol/wire/gpu-memory.ts';
import type { HostRow, HostRowState } from './host-and-notebook-rows.ts';
import { selectedNotebookId, shownDashboardView } from './model/signals.ts';
import { toggleNotebookSelection } from './state-badge.tsx';

const HOST_WORDS: Readonly<Record<HostRowState, string>> = {
  up: '',
  reserved: 'reserved for a waiting cell',
  suspect: 'unresponsive',
  failing: 'kernels do not start',
  draining: 'draining',
  lost: 'down',
  unused: 'not in service',
  coming: 'starting',
};

/** With more GPUs, the bars are small and have no labels, so that all fit on the screen. */
const MAX_LABELLED_GPUS = 16;
/** A segment with a smaller part of its bar is too narrow for a program's owner and name. */
const MIN_LABELLED_SHARE = 0.2;
const MAX_LISTED_HOLDERS = 12;

/** A size in the GB of the run that is shown. */
export function gpuMemorySizeText(mb: number): string {
  return gbText(mb, shownDashboardView.value?.mbPerGb);
}

interface BarsProps {
  hosts: readonly HostRow[];
  usage: NamedClusterGpuUsage;
  /** a few words beside a host's name */
  summaryOf?: (host: HostRow) => string;
  /** whether a click on a segment opens its notebook's details */
  canChoose?: boolean;
}

/** One bar for each GPU with a segment for each holder, and who is parked or waits. */
export function GpuBars({ hosts, usage, summaryOf, canChoose = false }: BarsProps) {
  const isMany = hosts.flatMap(({ gpus }) => gpus).length > MAX_LABELLED_GPUS;
  // No table lists outside programs, so those whose segments cannot show their names get a list.
  const programs = usage.gpus.flatMap(({ holders, totalMb }) =>
    holders.filter(
      ({ pid, memoryMb }) => pid && (isMany || memoryMb < MIN_LABELLED_SHARE * totalMb),
    ),
  );
  return (
    <>
      {hosts.length === 0 && <p class="empty">No host has joined yet.</p>}
      <ul class={isMany ? 'hosts many' : 'hosts'}>
        {hosts.map((host) => (
          <Host key={host.id} host={host} summary={summaryOf?.(host)} canChoose={canChoose} />
        ))}
      </ul>
      <Listed title="Outside NotebookOS" kind="outside" holders={programs} canChoose={false} />
      <Listed title="Parked in RAM" kind="parked" holders={usage.parked} canChoose={canChoose} />
      <Listed
        title="Waiting"
        kind="queued"
        holders={[...usage.waiting, ...(usage.heldUp ?? [])]}
        queued={usage.waiting.length}
        canChoose={canChoose}
      />
    </>
  );
}

interface HostProps {
  host: HostRow;
  summary: string | undefined;
  canChoose: boolean;
}

function Host({ host, summary, canChoose }: HostProps) {
  const { id, state, note, gpus, gpuModels, replicas } = host;
  const hasReplica =
    canChoose && selectedNotebookId.value !== '' && replicas.includes(selectedNotebookId.value);
  const words = [summary, HOST_WORDS[state], hasReplica && 'has a replica', gpuModels?.join('; ')];
  const hasSizes = gpus.some(({ totalMb }) => totalMb > 0);
  return (
    <li class={`host ${state}${hasReplica ? ' marked' : ''}`}>
      <p title={[HOST_WORDS[state], note].filter(Boolean).join(': ')}>
        <b>{id}</b>
        {words.filter(Boolean).map((text) => (
          <small key={text}>{text}</small>
        ))}
      </p>
      <div class={hasSizes ? 'gpus' : 'gpus whole'}>
        {gpus.map((gpu) => (
          <Gpu key={gpu.gpu} gpu={gpu} note={note} canChoose={canChoose} />
        ))}
      </div>
    </li>
  );
}

function Gpu({
  gpu,
  note,
  canChoose,
}: {
  gpu: GpuWithNamedHolders;
  note: string;
  canChoose: boolean;
}) {
  const { totalMb, holders, isExcluded } = gpu;
  const place = `GPU ${gpu.gpu} of ${gpu.host}`;
  const shareOf = ({ memoryMb, leasedShare = 0 }: NamedGpuHolder): number =>
    Math.max(leasedShare, totalMb === 0 ? 0 : memoryMb / totalMb);
  const outOfUse = `${place}: out of use${note && `. ${note}`}`;
  return (
    <div class={isExcluded ? 'gpu excluded' : 'gpu'} title={isExcluded ? outOfUse : place}>
      <small>
        <b>GPU {gpu.gpu}</b> {isExcluded && 'out of use'}
        {!isExcluded &&
          totalMb > 0 &&
          `${gpuMemorySizeText(usedMb(gpu)).replace(' GB', '')} of ${gpuMemorySizeText(totalMb)}`}
      </small>
      <div class="bar">
        {holders.map((holder, at) =>
          shareOf(holder) === 0 ? null : (
            <Segment
              key={holder.kernel ?? at}
              holder={holder}
              kind={
                holder.notebookState && isNotebookStalled(holder.notebookState)
                  ? 'waiting'
                  : holder.state
              }
              place={place}
              state={holderActivityText(holder)}
              share={shareOf(holder)}
              canChoose={canChoose}
            />
          ),
        )}
      </div>
    </div>
  );
}

interface ListedProps {
  title: string;
  kind: 'outside' | 'parked' | 'queued';
  holders: readonly NamedGpuHolder[];
  /** how many of the first holders are in the queue for GPUs */
  queued?: number;
  canChoose: boolean;
}

function Listed({ title, kind, holders, queued = 0, canChoose }: ListedProps) {
  if (holders.length === 0) return null;
  const more = holders.length - MAX_LISTED_HOLDERS;
  return (
    <div class="listed">
      <small>
        <b>{title}</b> {more > 0 && `${MAX_LISTED_HOLDERS} of ${holders.length}`}
      </small>
      <div>
        {holders.slice(0, MAX_LISTED_HOLDERS).map((holder, at) => (
          <Segment
            key={holder.kernel ?? at}
            holder={holder}
            kind={kind}
            place={title}
            state={at < queued ? queuePositionText(holder, at) : parkedHolderText(holder)}
            canChoose={canChoose}
          />
        ))}
      </div>
    </div>
  );
}

interface SegmentProps {
  holder: NamedGpuHolder;
  kind: NamedGpuHolder['state'] | ListedProps['kind'];
  place: string;
  state: string;
  /** its part of the bar's width */
  share?: number;
  canChoose: boolean;
}

function Segment({ holder, kind, place, state, share, canChoose }: SegmentProps) {
  const { kernel, user = '' } = holder;
  const memoryMb = holder.neededMb ?? holder.memoryMb;
  const isNamedAfterUser = user !== '' && holderNameText(holder).startsWith(`${user}-`);
  const what = isNamedAfterUser ? '' : holderNameText(holder);
  const needs = holder.neededMb === undefined ? '' : 'needs ';
  const details = memoryMb === 0 ? state : `${needs}${gpuMemorySizeText(memoryMb)}, ${state}`;
  const title = `${place}: ${`${user} ${what}`.trim()}, ${details}`;
  const shared = {
    class: `holder ${kind}${kernel === undefined ? ' unnamed' : ''}`,
    style: share === undefined ? {} : { width: `${100 * share}%` },
    title,
    'aria-label': title,
  };
  // The style sheet shows these texts, so that a search of the page finds each notebook once.
  const labels = (
    <>
      <span data-who={user} data-what={what} />
      <span data-what={details.replace(/ for (?=\d)/, ' ')} />
    </>
  );
  if (kernel === undefined || !canChoose)
    return (
      <span role="img" {...shared}>
        {labels}
      </span>
    );
  return (
    <button
      type="button"
      aria-pressed={selectedNotebookId.value === kernel}
      onClick={() => toggleNotebookSelection(kernel)}
      {...shared}
    >
      {labels}
    </button>
  );
}
