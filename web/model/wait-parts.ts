import type { HistoryCell } from '../../core/record/history/reader.ts';
import { CELL_STEP_INDEX, startDelayMs } from '../../core/state/execution.ts';
import {
  isHostWaitCause,
  isPauseCause,
  isShortage,
  type WaitCause,
} from '../../core/status/wait-causes.ts';
import type { WaitPartView } from './view-types.ts';

const STEPS_ON_HOST = [
  [CELL_STEP_INDEX.device_load, 'preparing'],
  [CELL_STEP_INDEX.state_read, 'loading'],
  [CELL_STEP_INDEX.election, 'election'],
] as const;

/**
 * Divides a cell's delay and suspensions by their causes, largest first. The journal has the causes
 * that the scheduler and the gateway saw. The remaining time is named after the cell's `steps`.
 */
export function waitPartsOf(cell: HistoryCell, steps: readonly number[]): WaitPartView[] {
  const parts = new Map<WaitCause, WaitPartView>();
  const add = (cause: WaitCause, ms: number, untilAt: number): void => {
    const known = parts.get(cause);
    if (ms > 0)
      parts.set(cause, { cause, ms: ms + (known?.ms ?? 0), untilAt: known?.untilAt ?? untilAt });
  };
  const sumOf = (isPause: boolean): number =>
    [...parts.values()].reduce(
      (sum, { cause, ms }) => sum + (isPauseCause(cause) === isPause ? ms : 0),
      0,
    );
  for (const part of cell.waits) add(...part);
  const { submittedAt, startedAt, reason, at } = cell;
  const gatewayMs = steps[CELL_STEP_INDEX.gateway]!;
  add('gateway', gatewayMs, submittedAt + gatewayMs);
  if (!parts.has('restarted'))
    add(reason === 'out-of-memory' ? reason : 'restarted', steps[CELL_STEP_INDEX.lost]!, startedAt);
  const restMs = startDelayMs({ steps }) - sumOf(false);
  const [, cause] = STEPS_ON_HOST.reduce((a, b) => (steps[b[0]]! > steps[a[0]]! ? b : a));
  const onHostMs = STEPS_ON_HOST.reduce((sum, [each]) => sum + steps[each]!, 0);
  const seenMs = cell.waits.reduce((sum, [each, ms]) => sum + (isHostWaitCause(each) ? ms : 0), 0);
  const preparedMs = Math.max(0, Math.min(restMs, onHostMs - seenMs));
  add(cause, preparedMs, Math.min(at, startedAt + preparedMs));
  // A part that was converted from an old journal lacks the causes from before its start.
  add(
    isShortage(reason) ? reason : 'queue',
    restMs - preparedMs,
    startedAt === -1 ? at : startedAt,
  );
  const pause = [...parts.keys()].find(isPauseCause) ?? 'suspended';
  add(pause, steps[CELL_STEP_INDEX.suspended]! - sumOf(true), at);
  return [...parts.values()].sort((a, b) => b.ms - a.ms);
}
