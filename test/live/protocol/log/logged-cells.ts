import { ZERO_RESOURCES } from '../../../../core/state/resources.ts';
import type { Delta, EndEntry, LogEntry } from '../../../../live/protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../../../live/protocol/log/kernel-log.ts';

export const NO_CHANGE: Delta = {
  units: [],
  dropped: [],
  unreplicated: [],
  pinned: [],
  stateBytes: 0,
};
export const ROOMY = { states: 100, bytes: 2 ** 40 };

export function append(log: KernelLogStateMachine, entry: LogEntry): void {
  log.apply(log.applied + 1, entry);
}

/** Applies a cell's SUBMIT and START, and returns a function that applies its END. */
export function beginCell(
  log: KernelLogStateMachine,
  content: { code: string; silent?: true } = { code: '' },
) {
  const ids = { v: 1, cell: log.nextCell, attempt: log.nextAttempt, epoch: log.epoch + 1 } as const;
  const request = {
    header: '{}',
    metadata: `{"cellId":"c${ids.cell}"}`,
    content: JSON.stringify(content),
    buffers: [],
  };
  const sender = {
    session: '',
    msgId: `${ids.cell}`,
    userId: '',
    submittedAt: 0,
    need: ZERO_RESOURCES,
  };
  append(log, { ...ids, type: 'submit', ...request, ...sender });
  append(log, {
    ...ids,
    type: 'start',
    executor: 1,
    count: log.count + (content.silent ? 0 : 1),
    devices: [],
  });
  const timings = { prepareMs: 0, runMs: 0, captureMs: 0, saveMs: 0 };
  const rest = {
    reply: { content: '{}', metadata: '{}' },
    lastOutput: -1,
    timings,
    history: ROOMY,
  };
  return (fields: Partial<EndEntry> = {}) =>
    append(log, { ...ids, type: 'end', ...rest, delta: NO_CHANGE, ...fields });
}
