import {
  cellRunInterval,
  isWithinLifetime,
  type PastCell,
  type RecordedRunHistory,
} from '../../core/record/recorded-run-history.ts';
import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import {
  type CellOrJobOutcome,
  cellOrJobOutcomeOf,
} from '../../core/status/cell-or-job-outcome.ts';
import { cellState, type SchedulerCellStatus } from '../../core/status/notebook-state.ts';
import type { CellRow } from './cell-rows.ts';
import type { HistorySegment } from './chart-series.ts';
import type { GpuTimeSample } from './gpu-time-samples.ts';

const SAMPLES = 1_200;
const SUMS = ['provisionedGpuMs', 'boundGpuMs', 'allocatedGpuMs', 'demandedGpuMs'] as const;

/**
 * A change in GPU use at time `at`. `sum` names the kind of use (provisioned, bound, …), and `by`
 * is the increase in thousandths of a GPU, or the decrease if negative.
 */
interface Change {
  readonly at: number;
  readonly sum: (typeof SUMS)[number];
  readonly by: number;
}

/**
 * Computes chart and what-if data from a run's recorded outcomes, without running the scheduler.
 */
export function segmentFromRecord(history: RecordedRunHistory): HistorySegment {
  const { epochMs, hosts, sessions, levels, fromMs, untilMs } = history;
  const upAt = (at: number): number =>
    hosts.filter((host) => isWithinLifetime(host.upAt, host.endAt, at)).length;
  const counts = [...hosts.map((host) => upAt(host.upAt)), ...levels.map((level) => level.hosts)];
  const cells = [...history.cells];
  // Count only cells that end in this time range, so that no cell is counted in two ranges.
  const ended = cells.filter(({ endedAt }) => endedAt >= fromMs && endedAt <= untilMs);
  return {
    epochMs,
    sessions,
    hostSizes: hosts.map(({ gpuMillis }) => ({ gpus: gpuMillis / 1000 })),
    mostHosts: counts.reduce((max, count) => Math.max(max, count), 0),
    samples: samplesOf(changesOf(history), fromMs, untilMs),
    cells: ended.map((cell) => cellRowFromRecord(cell, cell.endedAt, history)),
    active: cells
      .filter(({ status }) => status === 'unfinished')
      .map((cell) => cellRowFromRecord(cell, untilMs, history)),
    hostNames: new Map(hosts.map(({ host, name }) => [host, name])),
    needed: cells.length === 0 ? levels : [],
  };
}

/** Rebuilds the status and durations that a recorded cell had at the time `at`. */
export function cellRowFromRecord(
  past: PastCell,
  at: number,
  history: Pick<RecordedRunHistory, 'isSimulated'>,
): CellRow {
  const isOver = past.endedAt !== -1 && past.endedAt <= at;
  const hasStarted = (cellRunInterval(past)?.[0] ?? Number.POSITIVE_INFINITY) <= at;
  const soFar = hasStarted ? 'running' : 'waiting';
  return {
    session: past.session,
    cell: past.cell,
    status: isOver ? (past.status as CellRow['status']) : soFar,
    reason: past.reason,
    submittedAt: past.submittedAt,
    endedAt: isOver ? past.endedAt : -1,
    gpuMillis: past.need.gpuMillis,
    need: past.need,
    host: isOver || hasStarted ? past.ranOn : -1,
    migrations: past.migrations,
    attempt: past.attempt,
    steps: isOver ? past.steps : stepsWithin(past.steps, at - past.submittedAt),
    refused: undefined,
    state: isOver ? undefined : cellState(recordedStageAt(past, at), undefined),
    outcome: isOver ? outcomeOfRecord(past, history) : undefined,
  };
}

/** A cell's stage at the time `at`, as far as the sums of its steps tell; see `stepsWithin`. */
export function recordedStageAt(past: PastCell, at: number): SchedulerCellStatus {
  const cell = { number: past.cell, hasGpus: past.need.gpuMillis > 0 };
  if ((cellRunInterval(past)?.[0] ?? Number.POSITIVE_INFINITY) <= at)
    return { ...cell, stage: 'running' };
  const steps = stepsWithin(past.steps, at - past.submittedAt);
  if (steps[CELL_STEP_INDEX.suspended]! > 0) return { ...cell, stage: 'suspended' };
  if (steps[CELL_STEP_INDEX.container_start]! + steps[CELL_STEP_INDEX.migration]! > 0)
    return { ...cell, stage: 'container-wait' };
  if (past.reason === 'waited-for-quota') return { ...cell, stage: 'quota-wait' };
  return { ...cell, stage: past.reason === 'kernel-starting' ? 'kernel-wait' : 'gpu-wait' };
}

export function outcomeOfRecord(
  { outcome, status, reason }: PastCell,
  { isSimulated = false }: Pick<RecordedRunHistory, 'isSimulated'>,
): CellOrJobOutcome {
  if (status === 'unfinished' || status === 'unknown') return { is: 'unknown' };
  return outcome ?? cellOrJobOutcomeOf({ kind: 'decision', status, reason, isSimulated });
}

const WAITS = [
  CELL_STEP_INDEX.gateway,
  CELL_STEP_INDEX.queue,
  CELL_STEP_INDEX.provisioning,
  CELL_STEP_INDEX.container_start,
  CELL_STEP_INDEX.migration,
  CELL_STEP_INDEX.lost,
  CELL_STEP_INDEX.suspended,
];

/**
 * Truncates a cell's step durations to the first `ms` after its submission. Waiting steps are
 * assumed to come before all others, as in `cellRunInterval`.
 */
function stepsWithin(steps: readonly number[], ms: number): number[] {
  const within = steps.map(() => 0);
  let left = ms;
  for (const step of new Set([...WAITS, ...steps.keys()])) {
    within[step] = Math.min(left, steps[step]!);
    left -= within[step];
  }
  return within;
}

function changesOf({ hosts, sessions, cells, levels }: RecordedRunHistory): Change[] {
  const changes: Change[] = [];
  const add = (sum: Change['sum'], since: number, until: number, by: number): void => {
    if (since !== -1) changes.push({ at: since, sum, by });
    if (since !== -1 && until !== -1) changes.push({ at: until, sum, by: -by });
  };
  for (const [index, level] of levels.entries()) {
    const since = levels[index - 1]?.at ?? 0;
    add('provisionedGpuMs', since, level.at, level.gpus * 1000);
    add('boundGpuMs', since, level.at, level.boundGpus * 1000);
    add('allocatedGpuMs', since, level.at, level.allocatedGpus * 1000);
    add('demandedGpuMs', since, level.at, level.demandedGpus * 1000);
  }
  if (levels.length > 0) return changes;
  for (const { upAt, endAt, gpuMillis } of hosts) add('provisionedGpuMs', upAt, endAt, gpuMillis);
  for (const { openedAt, closedAt, need } of sessions)
    add('demandedGpuMs', openedAt, closedAt, need.gpuMillis);
  for (const cell of cells) {
    const span = cellRunInterval(cell);
    if (span === undefined) continue;
    add('boundGpuMs', ...span, cell.need.gpuMillis);
    add('allocatedGpuMs', ...span, cell.need.gpuMillis);
  }
  return changes;
}

/** Integrates changes in GPU use into cumulative GPU time, sampled at evenly spaced moments. */
function samplesOf(changes: Change[], fromMs: number, untilMs: number): GpuTimeSample[] {
  changes.sort((a, b) => a.at - b.at);
  const zero = () => ({
    provisionedGpuMs: 0,
    boundGpuMs: 0,
    allocatedGpuMs: 0,
    demandedGpuMs: 0,
  });
  const [rates, sums] = [zero(), zero()];
  let now = fromMs;
  const advance = (to: number): void => {
    if (to <= now) return;
    for (const sum of SUMS) {
      // Cells that shared a GPU are each recorded with a whole one.
      const max = sum === 'demandedGpuMs' ? rates[sum] : rates.provisionedGpuMs;
      sums[sum] += Math.min(max, rates[sum]) * (to - now);
    }
    now = to;
  };
  let next = 0;
  return Array.from({ length: SAMPLES + 1 }, (_, index) => {
    const at = fromMs + ((untilMs - fromMs) * index) / SAMPLES;
    for (; next < changes.length && changes[next]!.at <= at; next++) {
      const change = changes[next]!;
      advance(change.at);
      rates[change.sum] += change.by;
    }
    advance(at);
    return { at, ...sums };
  });
}
