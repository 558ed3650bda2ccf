import { formatDuration } from '../../../core/config/duration.ts';
import type {
  ClusterUsage,
  GpuHolder,
  GpuHolderUsage,
  GpuUsage,
} from '../../../core/gpus/usage.ts';
import { isNotebookStalled, type NotebookState } from '../../../core/status/notebook-state.ts';
import { notebookStateText, STATE_LABELS } from '../../../core/status/state-labels.ts';
import { withoutVsCodeIds } from './vscode-session-path.ts';

/** The usage of the GPUs with names, and its wording, which the pages and the terminal share. */

/** A holder of GPU memory. It has no names if the caller may not see them. */
export interface NamedGpuHolder extends GpuHolderUsage {
  readonly kernel?: string;
  /** the kernel's owner, or the Unix account of a program outside NotebookOS */
  readonly user?: string;
  /** a notebook's path, a job's name, or a program's name without its arguments */
  readonly name?: string;
  /** set for a program outside NotebookOS */
  readonly pid?: number;
  /** the state of its notebook, where that explains more than `state`, which is the scheduler's */
  readonly notebookState?: NotebookState;
  /** the scheduler's number of a holder without names; only in `ClusterStatus` */
  readonly session?: number;
}

export type GpuHolderNames = Pick<NamedGpuHolder, 'kernel' | 'user' | 'name'>;

export type GpuWithNamedHolders = GpuUsage<NamedGpuHolder, string>;
export interface NamedClusterGpuUsage extends ClusterUsage<NamedGpuHolder, string> {
  /** notebooks that wait outside the queue for GPUs, as for a quota or during a handover */
  readonly heldUp?: readonly NamedGpuHolder[];
}

export const EMPTY_GPU_USAGE: NamedClusterGpuUsage = { gpus: [], parked: [], waiting: [] };

export interface UsageNameLookup {
  host(host: number): string;
  /** undefined for a session that the viewer may not see */
  session(session: number): GpuHolderNames | { session: number } | undefined;
}

/** `states` has the state of each session. */
export function addNamesToUsage(
  { gpus, parked, waiting }: ClusterUsage,
  names: UsageNameLookup,
  states: ReadonlyMap<number, NotebookState>,
): NamedClusterGpuUsage {
  const named = ({ session, ...holding }: GpuHolder): NamedGpuHolder => {
    const notebookState = states.get(session);
    const saysMore =
      notebookState && (isNotebookStalled(notebookState) || notebookState.is === 'saving');
    return {
      ...(session !== -1 && names.session(session)),
      ...holding,
      ...(saysMore && { notebookState }),
    };
  };
  const queued = new Set(waiting.map(({ session }) => session));
  const heldUp = [...states]
    .filter(([session, state]) => isNotebookStalled(state) && !queued.has(session))
    .map(([session]) => named({ session, state: 'waiting', memoryMb: 0 }));
  return {
    gpus: gpus.map((gpu) => ({
      ...gpu,
      host: names.host(gpu.host),
      holders: gpu.holders.map(named),
    })),
    parked: parked.map((each) => {
      // The scheduler counts a process as parked from the moment that it asks for that.
      const notebookState = states.get(each.session);
      const isUnderWay = notebookState?.is === 'idle' && { notebookState };
      return { ...named(each), ...isUnderWay, host: names.host(each.host), gpu: each.gpu };
    }),
    waiting: waiting.map(named),
    ...(heldUp.length > 0 && { heldUp }),
  };
}

/** Changes every holder, whether it is on a GPU, is parked or waits. */
export function mapGpuHolders(
  { gpus, parked, waiting, heldUp }: NamedClusterGpuUsage,
  change: (holder: NamedGpuHolder) => NamedGpuHolder,
): NamedClusterGpuUsage {
  return {
    gpus: gpus.map((gpu) => ({ ...gpu, holders: gpu.holders.map(change) })),
    parked: parked.map(({ host, gpu, ...holder }) => ({ ...change(holder), host, gpu })),
    waiting: waiting.map(change),
    ...(heldUp && { heldUp: heldUp.map(change) }),
  };
}

/** What the holder is, as in "week3.ipynb" or "python (pid 4121)". */
export function holderNameText({ state, kernel, name, pid }: NamedGpuHolder): string {
  if (state === 'outside')
    return pid === undefined ? 'other programs, or the driver' : `${name} (pid ${pid})`;
  if (kernel === undefined) return 'another user';
  return name ? withoutVsCodeIds(name) : `kernel ${kernel.slice(0, 8)}`;
}

/** What the holder does, as in "running for 6 min". */
export function holderActivityText({
  state,
  notebookState,
  forMs,
  leasedShare,
  isStuck,
}: NamedGpuHolder): string {
  if (state === 'outside') return 'outside NotebookOS';
  const word = STATE_LABELS[state];
  // A notebook that runs cells without a GPU has been idle for less time than its GPU memory.
  const since = (time: string): string =>
    state === 'idle' ? `${word}, GPU last used ${time} ago` : `${word} for ${time}`;
  const own = forMs === undefined ? `${word} between cells` : since(roughTime(forMs));
  return [
    notebookState === undefined ? own : notebookStateText(notebookState),
    leasedShare && `has ${leasedShare === 1 ? 'the whole' : `${leasedShare} of the`} GPU`,
    isStuck && 'stuck: cannot give way',
  ]
    .filter(Boolean)
    .join(', ');
}

/** What a parked holder does. Its cell counts as running from the moment that it gets its GPU. */
export function parkedHolderText(holder: NamedGpuHolder): string {
  if (holder.notebookState?.is === 'idle') return 'still leaving its GPU';
  return holder.state === 'running' ? 'returning to its GPU' : holderActivityText(holder);
}

/** The place of a waiting cell in the queue, which counts from 0. */
export function queuePositionText({ forMs = 0, isParked }: NamedGpuHolder, place: number): string {
  const rank = place === 0 ? 'next' : `number ${place + 1}`;
  return `${rank} in line, for ${roughTime(forMs)}${isParked ? ', parked in RAM' : ''}`;
}

/** Rounds down to whole seconds below a minute, and to whole minutes above. */
export function coarseDurationMs(ms: number): number {
  return ms - (ms % (ms < 60_000 ? 1000 : 60_000));
}

function roughTime(ms: number): string {
  const coarseMs = coarseDurationMs(ms);
  return ms < 60_000 ? `${coarseMs / 1000} s` : formatDuration(coarseMs);
}
