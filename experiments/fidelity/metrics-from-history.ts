import {
  cellRunInterval,
  type PastCell,
  type RecordedRunHistory,
} from '../../core/record/recorded-run-history.ts';
import { CELL_STEP_INDEX } from '../../core/state/execution.ts';
import { CellStatistics } from '../../sim/record/cell-statistics.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { emptyStepDurationSamples, type StepDurationSamples } from './step-duration-samples.ts';

/**
 * Computes a live run's summary and step durations directly from its recorded cells and hosts. Used
 * when this version of the scheduler cannot replay the run's journal.
 */

const GPU_MS_PER_HOUR = 1000 * 3_600_000;

type Counts = (session: number) => boolean;

/**
 * Computes a live run's summary.csv row from its recorded cells and hosts. Omits the columns that
 * cannot be derived from those two.
 */
export function summaryFromHistory(
  history: RecordedRunHistory,
  counts: Counts = () => true,
): RunSummary {
  const { hosts, sessions, untilMs, policy } = history;
  const cells = [...history.cells];
  const statistics = new CellStatistics(cells.length);
  const seen = new Set<number>();
  for (const cell of cells) {
    if (cell.status !== 'completed' || !counts(cell.session)) continue;
    statistics.add(
      cell,
      cell.need.gpuMillis,
      cell.steps[CELL_STEP_INDEX.run]!,
      !seen.has(cell.session),
    );
    seen.add(cell.session);
  }
  const measures = statistics.measures();
  if (cells.some(({ status, reason }) => status === 'completed' && reason === '')) {
    // If the recording does not say why cells waited, it also lacks the data for the shares of
    // cells that got GPUs immediately and that reused the previous cell's replica.
    measures['immediate_share'] = null;
    measures['reuse_share'] = null;
  }
  const counted = (wanted: PastCell['status']): number =>
    cells.filter(({ status }) => status === wanted).length;
  const gpuMs = hosts
    .filter(({ upAt }) => upAt !== -1)
    .map(({ gpuMillis, upAt, endAt }) => gpuMillis * ((endAt === -1 ? untilMs : endAt) - upAt));
  return {
    policy,
    sessions: sessions.length,
    cells: cells.length,
    completed: counted('completed'),
    aborted: counted('aborted'),
    rejected: counted('rejected'),
    unfinished: counted('unfinished') + counted('unknown'),
    provisioned_gpu_hours: gpuMs.reduce((sum, each) => sum + each, 0) / GPU_MS_PER_HOUR,
    ...Object.fromEntries(Object.entries(measures).map(([name, value]) => [name, value ?? ''])),
  };
}

/**
 * Collects step durations from the recorded cells. Unlike `collectStepDurations`, this sees only
 * the steps that a cell waited for, so it has no samples of container starts for the prewarm pool.
 */
export function stepSamplesFromHistory(
  history: RecordedRunHistory,
  counts: Counts = () => true,
): StepDurationSamples {
  const samples = emptyStepDurationSamples();
  const openedAt = new Map(history.sessions.map((each) => [each.session, each.openedAt]));
  for (const cell of history.cells) {
    if (cell.status !== 'completed' || !counts(cell.session)) continue;
    addCell(samples, cell, history.config.replicas > 1);
    // The time from opening the kernel to this cell's start is an upper bound on the kernel's
    // startup.
    const startedAt = cellRunInterval(cell)?.[0];
    if (startedAt !== undefined) samples.openingStart.push(startedAt - openedAt.get(cell.session)!);
  }
  const fastest = samples.openingStart.reduce((min, ms) => Math.min(min, ms), Infinity);
  samples.openingStart.splice(0, Infinity, ...(fastest < Infinity ? [fastest] : []));
  for (const { requestedAt, upAt } of history.hosts)
    if (upAt !== -1) samples.hostStart.push(upAt - requestedAt);
  return samples;
}

function addCell(samples: StepDurationSamples, cell: PastCell, isReplicated: boolean): void {
  const { reason, reused, migrations, need } = cell;
  const ms = (step: keyof typeof CELL_STEP_INDEX): number => cell.steps[CELL_STEP_INDEX[step]]!;
  samples.requestHop.push(ms('gateway'));
  samples.replyHop.push(ms('reply'));
  if (need.gpuMillis > 0) samples.deviceLoad.push(ms('device_load'));
  if (migrations > 0) {
    // The recording does not say whether a migrated replica got a cold or a prewarmed container, so
    // count the start time as a sample of both.
    samples.coldStart.push(ms('container_start') / migrations);
    samples.prewarmedStart.push(ms('container_start') / migrations);
    samples.migration.push(ms('migration') / migrations);
  } else if (reason === 'cold-start') samples.coldStart.push(ms('container_start'));
  else if (reason === 'prewarmed') samples.prewarmedStart.push(ms('container_start'));
  if (isReplicated) {
    // Time spent reading the kernel's state is a sample of its own if the replica migrated.
    // Otherwise it counts as part of the election of the replica that runs the cell.
    if (migrations > 0) samples.stateRead.push(ms('state_read'));
    const electionMs = ms('election') + (migrations > 0 ? 0 : ms('state_read'));
    (reused ? samples.election : samples.executorChange).push(electionMs);
    samples.stateCommit.push(ms('state_commit'));
  } else {
    samples.stateRead.push(ms('state_read'));
    samples.soloStart.push(ms('election'));
    // The time to save the kernel's state after the cell. Add it to both sample lists, because the
    // policy decides whether the simulator models this step as a commit or as a write to storage.
    samples.soloCommit.push(ms('state_commit'));
    samples.stateWrite.push(ms('state_commit'));
  }
}
