import { memoryTotals } from '../core/gpus/usage.ts';
import { countStates, isNotebookStalled } from '../core/status/notebook-state.ts';
import { STATE_LABELS, stateTotalsOf } from '../core/status/state-labels.ts';
import type { SystemStatus } from '../live/protocol/api/admin-types.ts';
import { type FullDisk, fullDiskText } from '../live/protocol/api/full-disks.ts';
import type { NamedClusterGpuUsage } from '../live/protocol/api/gpu-usage.ts';
import { gpuMemorySizeText } from './gpu-bars.tsx';
import {
  type HealthProblem,
  type HostRow,
  healthProblemsOf,
  type NotebookRow,
} from './host-and-notebook-rows.ts';
import type { ViewTotals } from './model/view-types.ts';

const IN_SERVICE: readonly HostRow['state'][] = ['up', 'reserved', 'suspect'];

const ALWAYS_COUNTED = ['running', 'waiting', 'idle', 'hibernated'] as const;

interface HealthProps {
  hosts: readonly HostRow[];
  notebooks: readonly NotebookRow[];
  usage: NamedClusterGpuUsage;
  /** cluster-wide counts of GPUs, hosts and notebooks, including those of other users */
  totals: ViewTotals | undefined;
  fullDisks: readonly FullDisk[];
  /** the doctor's current findings, for administrators */
  problems: readonly HealthProblem[];
  /** the waiting jobs that have no row among `notebooks` */
  unlistedJobs: number;
  /** the present counts of all users' notebooks, if the table has only this user's */
  ofAllUsers: SystemStatus['totals'];
  /** true if the run has recorded only its totals, so that there are no rows to count */
  lacksRows: boolean;
  /** true if the page shows a past moment; faults and advice are then omitted */
  isPast: boolean;
  /** true while the page gets no updates from the gateway */
  isStale: boolean;
}

/** The health summary: faults with advice, and the cluster's load. */
export function HealthSummary({
  hosts,
  notebooks,
  usage,
  totals,
  fullDisks,
  problems,
  unlistedJobs,
  ofAllUsers,
  lacksRows,
  isPast,
  isStale,
}: HealthProps) {
  const faults = isPast
    ? []
    : [...healthProblemsOf(hosts, notebooks), ...fullDisks.map(fullDiskText), ...problems];
  const inService = hosts.filter(({ state }) => IN_SERVICE.includes(state)).length;
  const { gpus = 0, boundGpus = 0, running = 0, waiting = 0 } = totals ?? {};
  const counts = lacksRows
    ? { running, waiting, idle: (totals?.notebooks ?? 0) - running - waiting }
    : countStates(notebooks.map(({ state }) => state));
  return (
    <section class="health" aria-label="System status">
      <div role="status">
        <Verdict
          faults={faults}
          heldUp={notebooks.filter(({ state }) => isNotebookStalled(state)).length}
          isBusy={waiting > 0 && boundGpus >= gpus}
          isPast={isPast}
          isStale={isStale}
        />
      </div>
      {totals === undefined ? (
        <p class="help">Loading …</p>
      ) : (
        <ul class="totals">
          <InUse usage={usage} totals={totals} />
          {stateTotalsOf(counts, ALWAYS_COUNTED).map(({ count, word }) => (
            <Total key={word} value={count} what={word} />
          ))}
          {unlistedJobs > 0 && !isPast && (
            <Total value={unlistedJobs} what="more in the job queue" />
          )}
          <li>
            <b>
              {hosts.length === 0 ? totals.hosts : inService}{' '}
              <small>of {hosts.length || totals.hosts}</small>
            </b>{' '}
            hosts in service
          </li>
        </ul>
      )}
      {ofAllUsers && !isPast && (
        <p class="help">
          The counts above are of your own notebooks and jobs. All users together:{' '}
          {ofAllUsers.running} {STATE_LABELS.running}, {ofAllUsers.waiting} {STATE_LABELS.waiting}.
        </p>
      )}
    </section>
  );
}

/** How much of the GPUs' memory is in use, or how many GPUs if their sizes are unknown. */
function InUse({ usage, totals }: { usage: NamedClusterGpuUsage; totals: ViewTotals }) {
  const { total, running, idle, waiting, outside } = memoryTotals(usage);
  const hasSizes = total > 0;
  const used = hasSizes ? running + idle + waiting + outside : totals.boundGpus;
  const what = hasSizes ? 'GPU memory in use' : 'GPUs in use';
  return (
    <li>
      <b>
        {hasSizes ? gpuMemorySizeText(used).replace(' GB', '') : used}{' '}
        <small>of {hasSizes ? gpuMemorySizeText(total) : totals.gpus}</small>
      </b>{' '}
      {what}
      <meter min={0} max={total || totals.gpus || 1} value={used} aria-label={what} />
    </li>
  );
}

interface VerdictProps {
  faults: readonly HealthProblem[];
  /** how many of the table's rows wait or are suspended */
  heldUp: number;
  /** true if cells are waiting and all GPUs are in use */
  isBusy: boolean;
  isPast: boolean;
  isStale: boolean;
}

function Verdict({ faults, heldUp, isBusy, isPast, isStale }: VerdictProps) {
  if (isPast)
    return (
      <p>
        <b>The system as it was at this moment</b>
      </p>
    );
  if (faults.length === 0 && isStale)
    return (
      <p>
        <b>The current state is unknown.</b> These are the last known figures.
      </p>
    );
  if (faults.length === 0 && heldUp > 0)
    return (
      <p class="verdict held">
        <b>{heldUp === 1 ? '1 notebook or job is' : `${heldUp} notebooks or jobs are`} held up.</b>{' '}
        {isBusy
          ? 'All GPUs are busy: waiting cells start as GPUs become free.'
          : 'No fault is known. The table says why.'}
      </p>
    );
  if (faults.length === 0)
    return (
      <p class="verdict good">
        <b>Everything is in order.</b>
        {isBusy && ' All GPUs are busy: waiting cells start as GPUs become free.'}
      </p>
    );
  return faults.map(({ what, advice }) => (
    <p key={what} class="verdict bad">
      <b>{what}</b> {advice}
    </p>
  ));
}

function Total({ value, what }: { value: number; what: string }) {
  return (
    <li class={value === 0 ? 'none' : ''}>
      <b>{value}</b> {what}
    </li>
  );
}
