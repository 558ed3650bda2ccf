import { resourceVector } from '../../../../../core/state/resources.ts';
import {
  type CellQueueState,
  type GatewayCell,
  isUnstarted,
} from '../../../../../live/gateway/control/kernels/cell.ts';
import type { SubmitEntry } from '../../../../../live/protocol/log/entries.ts';

/** A kernel as far as its cells see it. */
export function newLine(
  isPerCell: boolean,
  cells: ReadonlyMap<unknown, GatewayCell>,
): CellQueueState {
  return {
    waiting: () => [...cells.values()].filter(isUnstarted),
    session: 0,
    isPerCell,
    running: undefined as GatewayCell | undefined,
    deferred: undefined as GatewayCell | undefined,
    nextAttempt: 1,
    epoch: 0,
    count: 0,
    executor: 0,
    executed: 0,
    lastOutput: -1,
  };
}

export function submitOf(cell: number, msgId: string, request: object = {}): SubmitEntry {
  return {
    v: 1,
    type: 'submit',
    cell,
    session: 'client',
    msgId,
    userId: 'ada',
    submittedAt: 0,
    need: resourceVector(0, 0, 0, 0),
    header: '{}',
    metadata: '{}',
    buffers: [],
    content: JSON.stringify({ code: 'x', ...request }),
  };
}

export const NO_CHANGE = {
  units: [],
  dropped: [],
  unreplicated: [],
  pinned: [],
  stateBytes: 0,
};

export const TIMINGS = { prepareMs: 0, runMs: 0, captureMs: 0, saveMs: 0 };

export function replyOf(isFailed: boolean) {
  return { content: JSON.stringify({ status: isFailed ? 'error' : 'ok' }), metadata: '{}' };
}
