import { formatDuration } from '../../../core/config/duration.ts';
import { pluralize } from '../../../core/number-text.ts';
import { isNotebookStalled } from '../../../core/status/notebook-state.ts';
import {
  notebookStateText,
  STATE_LABELS,
  stateTotalsOf,
} from '../../../core/status/state-labels.ts';
import type {
  HostStatus,
  KernelStatus,
  ReplicaStatus,
  SystemStatus,
} from '../../../live/protocol/api/admin-types.ts';
import { fullDiskText } from '../../../live/protocol/api/full-disks.ts';
import { EMPTY_GPU_USAGE } from '../../../live/protocol/api/gpu-usage.ts';
import { withoutVsCodeIds } from '../../../live/protocol/api/vscode-session-path.ts';
import {
  caveatsOf,
  pinsWithCost,
  unsavedCellsText,
  withoutCaveats,
} from '../../../live/protocol/log/reasons-to-keep-process.ts';
import { formatShortNumber, textTable } from '../../../util/text/text-table.ts';
import { gpuUsageText } from './gpu-usage-text.ts';

const SHORT_ID = 8;
const MAX_NAMES = 3;
const BYTES_PER_MB = 1e6;

/** The full output of `nbos status`. `showsRaft` adds the table of replicas. */
export function statusText(status: SystemStatus, showsRaft = false): string {
  const { gateway, hosts, kernels, gpuUsage = EMPTY_GPU_USAGE } = status;
  const head = `gateway ${gateway.url} (pid ${gateway.pid}, ${gateway.policy}, since ${gateway.startedAt})`;
  const parts = [gpuUsageText(gpuUsage), `${head}\n`, hostsText(hosts)].filter(Boolean);
  for (const { what, advice } of [
    ...(status.fullDisks?.map(fullDiskText) ?? []),
    ...(status.problems ?? []),
  ])
    parts.push(`${what} ${advice}\n`);
  const rows = [...kernels, ...(status.closing ?? [])];
  const totals = stateTotalsOf(status.states).map(({ count, word }) => `${count} ${word}`);
  if (totals.length > 0) parts.push(`${totals.join(', ')}\n`);
  parts.push(rows.length === 0 ? 'no kernels\n' : kernelsText(rows));
  if (status.waitingJobs) parts.push(`waiting jobs: ${status.waitingJobs}; nbos jobs says why\n`);
  const replicas = kernels.flatMap(replicaRows);
  if (showsRaft && replicas.length > 0)
    parts.push(
      textTable(['replica', 'host', 'pid', 'role', 'applied', 'process', 'GPUs'], replicas),
    );
  for (const { id, waitsForHost } of kernels)
    if (waitsForHost) parts.push(`${id.slice(0, SHORT_ID)} waits: ${waitsForHost}\n`);
  if (hosts.length > 1) parts.push(...fewReplicasText(status));
  const lost = kernels.flatMap(unreplicatedRows);
  if (lost.length > 0) parts.push(textTable(['kernel', 'not replicated', 'reason'], lost));
  return parts.join('\n');
}

/** Counts the kernels with fewer replicas on working hosts than the site aims at. */
function fewReplicasText({ hosts, kernels }: SystemStatus): string[] {
  const up = new Set(hosts.flatMap(({ id, up }) => (up ? id : [])));
  const counts = new Map<string, number>();
  for (const { replicas, targetReplicas = 0 } of kernels) {
    const { length } = replicas.filter(({ host }) => up.has(host));
    const size = `${length} of ${targetReplicas} replicas`;
    if (length > 0 && length < targetReplicas) counts.set(size, (counts.get(size) ?? 0) + 1);
  }
  if (counts.size === 0) return [];
  const few = Array.from(counts, ([size, count]) => `${pluralize(count, 'kernel')} with ${size}`);
  return [`${few.join(', ')}; the others follow once each can have a host\n`];
}

export function hostsText(hosts: readonly HostStatus[]): string {
  const hasModels = hosts.some(({ gpuModels }) => gpuModels?.length);
  const rows = hosts.map((host) => [
    host.id,
    host.state,
    host.pid === 0 ? '-' : String(host.pid),
    `${host.gpusCommitted} of ${host.gpus}`,
    host.replicas,
    ...(hasModels ? [host.gpuModels?.join('; ') || '-'] : []),
    hostNote(host),
  ]);
  const models = hasModels ? ['GPU type'] : [];
  const head = ['host', 'state', 'pid', 'GPUs in use', 'replicas', ...models, 'note'];
  const differences = hosts.flatMap((host) => host.differences ?? []);
  return [
    textTable(head, rows),
    ...differences.map(({ what, advice }) => `${what}\n  ${advice}`),
  ].join('\n');
}

function hostNote(host: HostStatus): string {
  const { note, unguardedGpus, hasSimulatedGpus, parking, whyNoRoom, gpuMemory = [] } = host;
  return [
    note,
    parking && parkingText(parking),
    ...gpuMemory.map(({ whyWhole }, gpu) => whyWhole && `GPU ${gpu} is never shared: ${whyWhole}`),
    whyNoRoom && `asking for room is off: ${whyNoRoom}`,
    unguardedGpus && `GPU leases are not enforced: ${unguardedGpus}`,
    hasSimulatedGpus && 'simulated GPUs',
  ]
    .filter(Boolean)
    .join('; ');
}

function parkingText(parking: NonNullable<HostStatus['parking']>): string {
  if ('reason' in parking) return `parking is off: ${parking.reason}`;
  if (parking.state === 'on' && parking.whyNoExportable)
    return `parking works, except for JAX and PyTorch's expandable segments: ${parking.whyNoExportable}`;
  return {
    waiting: 'parking is off until a GPU is free for its trial',
    trying: 'parking is being tried',
    on: 'parking works',
  }[parking.state];
}

export function kernelsText(kernels: readonly KernelStatus[]): string {
  const rows = kernels.map((kernel) => [
    kernel.id.slice(0, SHORT_ID),
    withoutVsCodeIds(kernel.path) || kernel.spec,
    kernel.user,
    stateColumn(kernel),
    placesOf(kernel),
    `${formatShortNumber(kernel.stateBytes / BYTES_PER_MB)} MB`,
    kernel.savedMs === 0 ? '-' : formatDuration(kernel.savedMs),
    storeText(kernel),
    queueText(kernel),
    kernel.saving?.state ?? '-',
  ]);
  const header = [
    'kernel',
    'notebook',
    'user',
    'state',
    'hosts',
    'state size',
    'saved in',
    'store',
    'cells',
    'variables',
  ];
  return textTable(header, rows, { right: [5, 6] });
}

function stateColumn({ notebookState, slept }: KernelStatus): string {
  const text = notebookStateText(notebookState);
  return slept && notebookState.is !== 'saving' ? `${text} (${slept.cause})` : text;
}

/** The `store` column: whether the kernel's state would survive the loss of all its hosts. */
function storeText({ store, state, replicas, saving }: KernelStatus): string {
  if (state === 'asleep' && replicas.length === 0) return 'only there';
  if (store === undefined || saving?.state === 'not-saved') return '-';
  if (store.saved) return 'saved';
  const waiting = store.bytes === 0 ? '' : `, ${formatShortNumber(store.bytes / BYTES_PER_MB)} MB`;
  return `unsaved ${formatDuration(store.behindMs)}${waiting}`;
}

/** Lists the hosts of a kernel's replicas. A * marks the host whose replica runs the cells. */
function placesOf({ replicas, executor }: KernelStatus): string {
  if (replicas.length === 0) return '-';
  return replicas.map(({ id, host }) => (id === executor ? `${host}*` : host)).join(' ');
}

function queueText({ queue, replicas, notebookState }: KernelStatus): string {
  const running = queue.filter(({ state }) => state === 'running').length;
  const waiting = queue.filter(({ state }) => state === 'waiting');
  const parts: string[] = [];
  const isHeld = isNotebookStalled(notebookState);
  if (running > 0) parts.push(`${running} ${STATE_LABELS[isHeld ? notebookState.is : 'running']}`);
  if (waiting.length > 0) {
    const { reason, brief = `waiting: ${reason}`, sinceMs } = waiting[0]!;
    const why = `${brief.replace(/\.$/, '')}, ${formatDuration(sinceMs)}`;
    parts.push(`${waiting.length} ${reason === '' ? 'waiting' : why}`);
  }
  const stuck = replicas.flatMap(({ kept }) => (kept?.state === 'stuck' ? kept.cards : [])).length;
  if (stuck > 0 && running === 0) parts.push(`holds ${stuck} GPU${stuck === 1 ? '' : 's'}`);
  return parts.length === 0 ? '-' : parts.join(', ');
}

function replicaRows(kernel: KernelStatus): (string | number)[][] {
  return kernel.replicas.map(({ id, host, pid, role, applied, process, kept }) => [
    id === kernel.executor ? `${id}*` : id,
    host,
    pid === 0 ? '-' : String(pid),
    role,
    applied,
    process,
    kept === undefined ? '-' : keptText(kept),
  ]);
}

function keptText({ state, cards, keptMb }: NonNullable<ReplicaStatus['kept']>): string {
  return `${state} ${state === 'parked' ? 'from' : 'on'} ${cards.join(',')}, ${formatShortNumber(keptMb)} MB`;
}

function unreplicatedRows(status: KernelStatus): string[][] {
  const { id, state, unreplicated } = withoutCaveats(status);
  const lag = unsavedCellsText(status);
  const pinned = pinsWithCost(status, 'loss').map(({ reason }) => reason);
  const caveats = caveatsOf(status);
  const kernel = id.slice(0, SHORT_ID);
  const rows = unreplicated.map(({ name, reason }) => [kernel, name, reason]);
  if (lag !== '') rows.push([kernel, '(lags)', `not saved yet: ${lag}`]);
  const effect = state === 'asleep' ? 'ended by sleep' : 'stays awake on its executor';
  if (pinned.length > 0) rows.push([kernel, '(pinned)', `${effect}: ${firstFew(pinned)}`]);
  if (caveats.length > 0)
    rows.push([kernel, '(caveats)', `saved, but a new process may differ: ${firstFew(caveats)}`]);
  return rows;
}

function firstFew(reasons: readonly string[]): string {
  const more = reasons.length > MAX_NAMES ? `; ${reasons.length - MAX_NAMES} more` : '';
  return reasons.slice(0, MAX_NAMES).join('; ') + more;
}
