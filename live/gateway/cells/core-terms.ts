import type { CellTimings } from '../../log/entries.ts';
import type { OpenCell } from '../../wire/messages.ts';
import type { CoreLoop } from '../core-loop.ts';
import type { Cell } from '../kernels/cell.ts';

/** Ids in a bit set of devices. */
export function devicesOf(bits: number): number[] {
  const devices: number[] = [];
  for (let device = 0; device < 31; device++)
    if ((bits & (1 << device)) !== 0) devices.push(device);
  return devices;
}

/** Parts of the time since `execute`, which add up to it. */
export function stepsOf(cell: Cell, timings: CellTimings, now: number) {
  let left = Math.max(0, now - cell.executedAt);
  const take = (ms: number): number => {
    const taken = Math.max(0, Math.min(left, Math.round(ms)));
    left -= taken;
    return taken;
  };
  const electionMs = take(cell.startedAt - cell.executedAt);
  const stateReadMs = take(timings.prepareMs);
  const runMs = take(timings.runMs - timings.captureMs);
  const stateCommitMs = left;
  return { stateReadMs, electionMs, deviceLoadMs: 0, runMs, deviceUnloadMs: 0, stateCommitMs };
}

/** When a cell that a host reports was started, on core's clock; now where the log does not say. */
export function startedAtOf(loop: CoreLoop, { startedAt }: OpenCell): number {
  const now = loop.now();
  return startedAt === undefined ? now : Math.min(now, startedAt - loop.epochMs);
}

/** On core's clock, and never in its future, whatever the clock of the day did since. */
export function submittedAtOf(loop: CoreLoop, { receivedAt, submit }: Cell): number {
  return receivedAt === -1 ? Math.min(loop.now(), submit.submittedAt - loop.epochMs) : receivedAt;
}
