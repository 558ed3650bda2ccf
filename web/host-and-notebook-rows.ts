import { sumMb } from '../core/gpus/usage.ts';
import { isNotebookStalled, type NotebookState } from '../core/status/notebook-state.ts';
import { HOST_WAIT_TEXTS, isHostWaitCause, waitCauseText } from '../core/status/wait-causes.ts';
import { cellWaitText } from '../core/wait-reason-text.ts';
import type { HostStatus, KernelStatus, SystemStatus } from '../live/protocol/api/admin-types.ts';
import {
  EMPTY_GPU_USAGE,
  type GpuWithNamedHolders,
  type NamedClusterGpuUsage,
} from '../live/protocol/api/gpu-usage.ts';
import { SAVING_LABELS, savingBadge } from '../live/protocol/api/saving-status.ts';
import { caveatsOf, lossesAndCaveats } from '../live/protocol/log/reasons-to-keep-process.ts';
import { gbText } from '../live/protocol/wire/gpu-memory.ts';
import { notebookDisplayName } from './display-text.ts';
import type { DashboardHost, DashboardNotebook, DashboardView } from './model/view-types.ts';

/** A host as the page shows it, merged from the scheduler's state and the gateway's status. */
export interface HostRow {
  readonly id: string;
  readonly state: HostRowState;
  /** the gateway's explanation of the host's state, shown as a tooltip; '' if there is none */
  readonly note: string;
  readonly gpus: readonly GpuWithNamedHolders[];
  readonly gpuModels?: HostStatus['gpuModels'];
  readonly startCommand?: string | undefined;
  /** ids of the notebooks that have a replica on this host */
  readonly replicas: readonly string[];
}

/**
 * A host's displayed state. `reserved`: its free GPUs are kept for a cell that has waited too long.
 */
export type HostRowState =
  'up' | 'reserved' | 'suspect' | 'failing' | 'draining' | 'lost' | 'unused' | 'coming';

/** A notebook as the page shows it, merged from the scheduler's state and the gateway's status. */
export interface NotebookRow {
  readonly id: string;
  readonly name: string;
  readonly user: string;
  readonly state: NotebookState;
  /** why the notebook is held up, or its state is unknown */
  readonly why?: string | undefined;
  /** host of the notebook's running or latest cell */
  readonly host: string;
  readonly hosts: readonly string[];
  readonly gpus: number;
  readonly gpuMb: number;
  /** where `gpuMb` is, if not on GPUs */
  readonly gpuNote: '' | 'parked in RAM' | 'needed';
  readonly bytes: number;
  readonly idleMs: number;
  /** descriptions of the kernel's values that cannot be saved, and so cannot move or hibernate */
  readonly held: readonly string[];
  /** what to know about its variables: that they are tied to its process, or saved with caveats */
  readonly mark: string;
  /** whether it may have run cells that the loaded part of the journal lacks */
  readonly hasEarlierCells: boolean;
  /** the gateway's current status of the kernel; undefined for a past moment */
  readonly kernel: KernelStatus | undefined;
}

/** Natural sort order for host ids, in which `h2` comes before `h10`. */
const NATURAL = new Intl.Collator('en', { numeric: true });

/** Who is on the GPUs. For the present the gateway answers, because it also knows outside programs. */
export function shownGpuUsage(
  view: DashboardView | undefined,
  status: SystemStatus | undefined,
): NamedClusterGpuUsage {
  return (view?.isPast ? undefined : status?.gpuUsage) ?? view?.gpuUsage ?? EMPTY_GPU_USAGE;
}

/**
 * Builds the page's host list from the scheduler's view and, for the present, the gateway's status.
 */
export function hostRows(
  view: DashboardView | undefined,
  status: SystemStatus | undefined,
): HostRow[] {
  const allocated = new Map(view?.hosts.map((host) => [host.id, host]));
  const told = view?.isPast ? [] : (status?.hosts ?? []);
  const rows = told.map((host) => {
    const seen = allocated.get(host.id);
    allocated.delete(host.id);
    return liveHost(host, seen, view === undefined);
  });
  // The scheduler requests a replacement for each lost host. Do not list it as an extra host.
  let missing = told.filter(({ state, isRetired }) => state === 'down' && !isRetired).length;
  const others = [...allocated.values()]
    .map(scheduledHost)
    .filter(({ state }) => state !== 'coming' || missing-- <= 0);
  const { gpus } = shownGpuUsage(view, status);
  return [...rows, ...others]
    .map((row) => {
      const own = gpus.filter(({ host }) => host === row.id);
      // Show only a host's real GPUs: the scheduler pads small hosts to `gpusPerHost` with dummies.
      return own.length === 0 ? row : { ...row, gpus: own.slice(0, row.gpus.length || undefined) };
    })
    .sort((a, b) => NATURAL.compare(a.id, b.id));
}

function liveHost(host: HostStatus, seen: DashboardHost | undefined, isLoading: boolean): HostRow {
  const { id, note, gpuModels, gpuMemory } = host;
  // A host that the scheduler does not use has GPUs, but nobody is on them.
  const gpus = Array.from({ length: host.gpus }, (_, gpu): GpuWithNamedHolders => {
    const totalMb = gpuMemory?.[gpu]?.totalMb ?? 0;
    return { host: id, gpu, totalMb, isExcluded: false, holders: [] };
  });
  return {
    id,
    note,
    gpus,
    ...(gpuModels && { gpuModels }),
    ...(host.startCommand && { startCommand: host.startCommand }),
    replicas: seen?.replicas ?? [],
    state: stateOf(host, seen, isLoading),
  };
}

function stateOf(
  host: HostStatus,
  seen: DashboardHost | undefined,
  isLoading: boolean,
): HostRowState {
  if (host.isRetired) return 'unused';
  if (host.rental?.state === 'starting' && !host.up) return 'coming';
  if (host.state === 'down') return 'lost';
  if (host.state === 'drained' || host.state === 'idle') return 'unused';
  if (host.state === 'draining') return 'draining';
  if (host.isSuspect === true) return 'suspect';
  if (host.state === 'failing') return 'failing';
  if (host.isReserved === true) return 'reserved';
  // Until the scheduler's view has loaded, a host's absence from it does not mean that it boots.
  if (isLoading) return 'up';
  return seen === undefined ? 'coming' : scheduledState(seen);
}

function scheduledState({ state, isSuspect }: DashboardHost): HostRowState {
  if (state === 'coming') return 'coming';
  if (state !== 'up') return 'draining';
  return isSuspect ? 'suspect' : 'up';
}

function scheduledHost(host: DashboardHost): HostRow {
  const { id, replicas } = host;
  return { id, note: '', gpus: [], replicas, state: scheduledState(host) };
}

/**
 * Builds the rows of the notebooks that this user may see, from the scheduler's view and, for the
 * present, the gateway's status.
 */
export function notebookRows(
  view: DashboardView | undefined,
  status: SystemStatus | undefined,
): NotebookRow[] {
  const known = new Map(
    view?.notebooks.filter(({ isKnown }) => isKnown).map((each) => [each.id, each]),
  );
  const rows =
    status === undefined || view?.isPast
      ? [...known.values()].map((notebook) => pastRow(notebook, view!))
      : [...status.kernels, ...(status.closing ?? [])].map((kernel) =>
          liveRow(kernel, known.get(kernel.id)),
        );
  return withMemory(rows, shownGpuUsage(view, status));
}

type BareRow = Omit<NotebookRow, 'gpuMb' | 'gpuNote'>;

function withMemory(
  rows: readonly BareRow[],
  { gpus, parked, waiting }: NamedClusterGpuUsage,
): NotebookRow[] {
  const resident = new Map<string | undefined, number>();
  for (const { kernel, memoryMb } of gpus.flatMap(({ holders }) => holders))
    resident.set(kernel, (resident.get(kernel) ?? 0) + memoryMb);
  return rows.map((row) => {
    const ownMb = (all: NamedClusterGpuUsage['waiting']) =>
      sumMb(all.filter(({ kernel }) => kernel === row.id));
    const residentMb = resident.get(row.id) ?? 0;
    if (residentMb === 0 && ownMb(parked) > 0)
      return { ...row, gpuMb: ownMb(parked), gpuNote: 'parked in RAM' };
    if (residentMb === 0 && ownMb(waiting) > 0)
      return { ...row, gpuMb: ownMb(waiting), gpuNote: 'needed' };
    return { ...row, gpuMb: residentMb, gpuNote: '' };
  });
}

/** The replicas' hosts, sorted. Replicas that still wait for a host are skipped. */
function inOrder(replicas: readonly { host: string }[]): string[] {
  const hosts = replicas.map(({ host }) => host).filter((host) => host !== '');
  return hosts.sort(NATURAL.compare);
}

/** The row of a kernel as it is now. The scheduler's view adds only what the gateway does not say. */
function liveRow(kernel: KernelStatus, scheduled: DashboardNotebook | undefined): BareRow {
  const { id, user, replicas, executor, stateBytes, idleMs = 0, why } = kernel;
  const { notebookState: state } = kernel;
  const hosts = inOrder(replicas);
  // After a move, no replica has run a cell yet.
  const lastHost = replicas.find((each) => each.id === executor)?.host ?? hosts[0] ?? '';
  // A hibernated kernel has already lost the values that could not be saved.
  const isAsleep = state.is === 'hibernated';
  return {
    id,
    user,
    kernel,
    state,
    why,
    hosts,
    idleMs,
    name: notebookDisplayName(kernel),
    host: scheduled?.cell?.host || lastHost || (scheduled?.host ?? ''),
    // Between cells, the scheduler does not know the `%gpus` setting.
    gpus: scheduled?.cell?.gpus ?? kernel.gpus ?? 0,
    bytes: stateBytes,
    held: isAsleep ? [] : lossesAndCaveats(kernel),
    mark: isAsleep || kernel.job ? '' : markOf(kernel),
    hasEarlierCells: stateBytes > 0 || (scheduled !== undefined && hasEarlierCells(scheduled)),
  };
}

function markOf(kernel: KernelStatus): string {
  const { saving } = kernel;
  if (saving?.state === 'unsupported') return `Tied to its process: ${saving.reason}`;
  const mark = saving && savingBadge(saving, caveatsOf(kernel));
  if (mark === undefined) return '';
  const tie = mark.state === 'pinned' ? ' to its process' : '';
  return `${SAVING_LABELS[mark.state]}${tie}: ${mark.reason}`;
}

function hasEarlierCells({ isAdopted = false, executed }: DashboardNotebook): boolean {
  return isAdopted || executed > 0;
}

/** The row of a notebook at a past moment, or in a finished run. */
/** The row for the panel of a selected notebook that has been closed. No table lists it. */
export function closedNotebookRow(notebook: NonNullable<DashboardView['closed']>): NotebookRow {
  return {
    id: notebook.id,
    user: notebook.user,
    name: notebookDisplayName(notebook),
    state: { is: 'closed' },
    kernel: undefined,
    gpus: 0,
    gpuMb: 0,
    gpuNote: '',
    hosts: [],
    host: '',
    bytes: 0,
    idleMs: 0,
    held: [],
    mark: '',
    hasEarlierCells: false,
  };
}

function pastRow(notebook: DashboardNotebook, view: DashboardView): BareRow {
  const { id, user, state, gpus, replicas } = notebook;
  const hosts = inOrder(replicas);
  return {
    id,
    user,
    state,
    gpus,
    hosts,
    kernel: undefined,
    name: notebookDisplayName(notebook),
    host: notebook.host || (hosts[0] ?? ''),
    why: whyInRecord(notebook, view),
    bytes: 0,
    idleMs: 0,
    held: [],
    mark: '',
    hasEarlierCells: hasEarlierCells(notebook),
  };
}

function whyInRecord(
  { id, state, cell }: DashboardNotebook,
  { waiting }: DashboardView,
): string | undefined {
  if (state.is === 'unknown') return 'the record does not say if it was hibernated or shut down';
  if (!isNotebookStalled(state) || cell?.waitsFor === undefined) return undefined;
  const { waitsFor, rule } = cell;
  if (isHostWaitCause(waitsFor)) return HOST_WAIT_TEXTS[waitsFor];
  const place = waitsFor === 'no-host' ? -1 : waiting.indexOf(id);
  const why = place === -1 ? waitCauseText(waitsFor) : `number ${place + 1} in line`;
  const more = rule === undefined ? '' : cellWaitText({ cause: rule }, gbText, 'other');
  return more === '' ? why : `${why}. ${more}`;
}

/** A problem to show in the dashboard's health summary, with advice on how to fix it. */
export interface HealthProblem {
  readonly what: string;
  readonly advice: string;
}

function startAdvice(hosts: readonly HostRow[]): string {
  const [first, ...others] = hosts.filter(({ startCommand }) => startCommand !== undefined);
  if (first === undefined)
    return 'An administrator must check each machine, and start its "nbos agent" again.';
  const more = others.length === 0 ? '' : ' The page “Hosts” has the commands for the others.';
  return `If the machine of ${first.id} is on, run "${first.startCommand}" there.${more}`;
}

/**
 * Lists problems for the health summary: missing hosts, kernels without quorum, unsaved variables.
 */
export function healthProblemsOf(
  hosts: readonly HostRow[],
  notebooks: readonly NotebookRow[],
): HealthProblem[] {
  const faults: HealthProblem[] = [];
  const lost = hosts.filter(({ state }) => state === 'lost').map(({ id }) => id);
  if (lost.length > 0)
    faults.push({
      what: lost.length === 1 ? `Host ${lost[0]} is down.` : `Hosts ${lost.join(', ')} are down.`,
      advice: `Kernels fail over to their standbys, if any. ${startAdvice(hosts)}`,
    });
  else if (
    hosts.every(({ state }) => state === 'unused' || state === 'coming' || state === 'draining')
  )
    faults.push({
      what: 'No host is in service, so no cell can start.',
      advice:
        'An administrator can add a host with "nbos invite" and "nbos agent", or enable a drained one on the page “Hosts”.',
    });
  for (const { id, state, gpus, note } of hosts)
    if (state === 'failing') faults.push({ what: `Kernels do not start on ${id}:`, advice: note });
    else if (state === 'suspect')
      faults.push({
        what: `Host ${id} does not answer.`,
        advice:
          'Cells that run there are paused. Check its network: restarting its agent would end them.',
      });
    else if (state !== 'lost' && note !== '' && gpus.some((gpu) => gpu.isExcluded))
      faults.push({ what: `Not all GPUs of ${id} can be used:`, advice: `${note}.` });
  for (const { name, kernel } of notebooks)
    if (kernel?.waitsForHost)
      faults.push({ what: `${name} waits for its host.`, advice: kernel.waitsForHost });
  const broken = notebooks
    .filter(({ kernel }) => kernel?.state === 'lost-quorum' && !kernel.waitsForHost)
    .map(({ name }) => name);
  if (broken.length > 0)
    faults.push({
      what: `Too few replicas are left for ${broken.join(', ')}.`,
      advice:
        'Restart the hosts that are down. If that is impossible, an administrator can run "nbos recover".',
    });
  const unsaved = notebooks.filter(({ state, kernel }) => {
    const saving = kernel?.saving?.state;
    return state.is !== 'hibernated' && (saving === 'not-saved' || saving === 'failed');
  });
  if (unsaved.length > 0)
    faults.push({
      what: `Variables are not saved correctly in ${unsaved.map(({ name }) => name).join(', ')}.`,
      advice: `They exist in one process only. In ${unsaved[0]!.name}: ${unsaved[0]!.kernel!.saving!.reason}.`,
    });
  return faults;
}
