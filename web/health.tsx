import { memoryTotals } from '../core/gpus/usage.ts';
import { type FullDisk, fullDiskText } from '../live/api/disks.ts';
import type { NamedUsage } from '../live/api/gpu-usage.ts';
import { sizeText } from './gpu-bars.tsx';
import type { ViewTotals } from './model/view.ts';
import { type Fault, faultsOf, type HostRow, type NotebookRow } from './rows.ts';

const IN_SERVICE: readonly HostRow['state'][] = ['up', 'reserved', 'suspect'];

interface HealthProps {
  hosts: readonly HostRow[];
  notebooks: readonly NotebookRow[];
  usage: NamedUsage;
  /** cluster-wide counts of GPUs, hosts and notebooks, including those of other users */
  totals: ViewTotals | undefined;
  fullDisks: readonly FullDisk[];
  /** the doctor's current findings, for administrators */
  problems: readonly Fault[];
  waitingJobs: number;
  /** number of hibernated notebooks */
  asleep: number;
  /** true if the page shows a past moment; faults and advice are then omitted */
  isPast: boolean;
  /** true while the page gets no updates from the gateway */
  isStale: boolean;
}

/** The health summary: faults with advice, and the cluster's load. */
export function Health({
  hosts,
  notebooks,
  usage,
  totals,
  fullDisks,
  problems,
  waitingJobs,
  asleep,
  isPast,
  isStale,
}: HealthProps) {
  const faults = isPast
    ? []
    : [...faultsOf(hosts, notebooks), ...fullDisks.map(fullDiskText), ...problems];
  const inService = hosts.filter(({ state }) => IN_SERVICE.includes(state)).length;
  const { gpus = 0, boundGpus = 0, running = 0, waiting = 0 } = totals ?? {};
  const idle = (totals?.notebooks ?? 0) - running - waiting - asleep - usage.parked.length;
  return (
    <section class="health" aria-label="System status">
      <div role="status">
        <Verdict
          faults={faults}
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
          <Total value={running} what="running" />
          <Total value={waiting} what="waiting" />
          {waitingJobs > 0 && !isPast && <Total value={waitingJobs} what="in the job queue" />}
          <Total value={Math.max(0, idle)} what="idle" />
          {usage.parked.length > 0 && <Total value={usage.parked.length} what="parked" />}
          <Total value={asleep} what="hibernated" />
          <li>
            <b>
              {hosts.length === 0 ? totals.hosts : inService}{' '}
              <small>of {hosts.length || totals.hosts}</small>
            </b>{' '}
            hosts in service
          </li>
        </ul>
      )}
    </section>
  );
}

/** How much of the GPUs' memory is in use, or how many GPUs if their sizes are unknown. */
function InUse({ usage, totals }: { usage: NamedUsage; totals: ViewTotals }) {
  const { total, running, idle, waiting, outside } = memoryTotals(usage);
  const hasSizes = total > 0;
  const used = hasSizes ? running + idle + waiting + outside : totals.boundGpus;
  const what = hasSizes ? 'GPU memory in use' : 'GPUs in use';
  return (
    <li>
      <b>
        {hasSizes ? sizeText(used).replace(' GB', '') : used}{' '}
        <small>of {hasSizes ? sizeText(total) : totals.gpus}</small>
      </b>{' '}
      {what}
      <meter min={0} max={total || totals.gpus || 1} value={used} aria-label={what} />
    </li>
  );
}

interface VerdictProps {
  faults: readonly Fault[];
  /** true if cells are waiting and all GPUs are in use */
  isBusy: boolean;
  isPast: boolean;
  isStale: boolean;
}

function Verdict({ faults, isBusy, isPast, isStale }: VerdictProps) {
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
