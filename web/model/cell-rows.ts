import type { HostRefusal } from '../../core/delay-reasons.ts';
import type { HistoryCell } from '../../core/record/history/reader.ts';
import { CELL_STEP_INDEX, CELL_STEPS } from '../../core/state/execution.ts';
import type { NotebookState, SchedulerCellStatus } from '../../core/status/notebook-state.ts';
import type { CellView } from './view-types.ts';
import { waitPartsOf } from './wait-parts.ts';

/** The dashboard's data on one cell execution. Times are in ms on the scheduler's clock. */
export interface CellRow extends HistoryCell {
  /** present until the cell has ended */
  readonly state?: NotebookState | undefined;
}

/** What the scheduler knew of an unfinished cell. */
export function scheduledStatusOf(row: HistoryCell): SchedulerCellStatus {
  const { cell: number, stage, need, pause, cause } = row;
  return {
    number,
    stage,
    hasGpus: need.gpuMillis > 0,
    ...(pause !== '' && { pause }),
    ...(cause === 'no-host' && { lacksHosts: true }),
  };
}

/**
 * The steps that the pages show. The scheduler counts the whole run of an aborted cell as lost. The
 * pages show it as a run, apart from the time for which its host was seen to prepare it.
 */
export function shownSteps({ steps, status, preparedMs }: CellRow): readonly number[] {
  if (status !== 'aborted') return steps;
  const lostMs = steps[CELL_STEP_INDEX.lost]!;
  const shown = steps.with(CELL_STEP_INDEX.lost, 0);
  shown[CELL_STEP_INDEX.device_load]! += Math.min(lostMs, preparedMs);
  shown[CELL_STEP_INDEX.run]! += Math.max(0, lostMs - preparedMs);
  return shown;
}

/** How a journal part's numbers and times are shown. */
export interface CellViewContext {
  readonly epochMs: number;
  /** id of the cell's notebook */
  readonly notebook: string;
  readonly hostNames: ReadonlyMap<number, string> | undefined;
  readonly isSimulated: boolean | undefined;
}

export function cellViewOf(row: CellRow, context: CellViewContext): CellView {
  const { epochMs, notebook, hostNames, isSimulated } = context;
  const { cell, reason, migrations, attempt, state, outcome, cause, rule } = row;
  const steps = shownSteps(row);
  const { hosts = {}, withReplica = [], unlisted = 0 } = row.refusals || {};
  const refusals = Object.entries(hosts)
    .flatMap(([why, ids]) => (ids as number[]).map((id) => ({ id, why: why as HostRefusal })))
    .sort((a, b) => a.id - b.id);
  const soFar = state?.is === 'running' ? 'running' : 'waiting';
  return {
    cell,
    // A simulated kernel numbers its cells from 1, and never restarts.
    count: isSimulated ? cell + 1 : row.count,
    state,
    outcome,
    status: row.status === 'unfinished' ? soFar : row.status,
    reason,
    migrations,
    attempt,
    notebook,
    submittedAt: epochMs + row.submittedAt,
    endedAt: row.endedAt === -1 ? -1 : epochMs + row.endedAt,
    gpus: row.need.gpuMillis / 1000,
    host: hostListIn(hostNames, [row.ranOn, ...row.alsoOn]),
    steps: CELL_STEPS.flatMap((step, at) => (steps[at]! > 0 ? [{ step, ms: steps[at]! }] : [])),
    waits: waitPartsOf(row, steps).map((part) => ({ ...part, untilAt: epochMs + part.untilAt })),
    ...(cause !== '' && { waitsFor: cause }),
    ...(rule !== '' && { rule }),
    refusals: refusals.map(({ id, why }) => ({
      host: hostNameIn(hostNames, id),
      why,
      hasReplica: withReplica.includes(id),
    })),
    unlistedHosts: unlisted,
  };
}

export function hostListIn(
  names: ReadonlyMap<number, string> | undefined,
  hosts: readonly number[],
): string {
  return hosts.map((host) => hostNameIn(names, host)).join(', ');
}

/** The name of a host in a journal part; '' for no host. */
export function hostNameIn(names: ReadonlyMap<number, string> | undefined, host: number): string {
  return host === -1 ? '' : (names?.get(host) ?? `host ${host}`);
}
