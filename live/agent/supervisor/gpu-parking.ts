import type { ParkResult } from '../kernel/kernel-gpu-operations.ts';
import { type SupervisorContext, startSupervisorTask } from './context.ts';
import type { GpuStateSize } from './events.ts';
import { replaceProcess } from './process-lifecycle.ts';
import type { SupervisedCell } from './state.ts';

/**
 * Parking moves the GPU memory of a process tree into host memory. An idle kernel and a running
 * cell take the same steps with the same checks: `startGpuMeasurement`, `park` and later `restore`.
 */

/** Starts measuring the kernel's GPU memory, the first step in moving it to host memory. */
export function startGpuMeasurement(context: SupervisorContext, cell?: SupervisedCell): void {
  startSupervisorTask(context, {
    to: 'measure',
    cell,
    countedMb: context.ledger.kept()?.keptMb ?? 0,
  });
}

/** Why a kernel's GPU state of this size cannot be moved to host memory, or '' if it can. */
export function whyNotPark(
  { ledger }: SupervisorContext,
  size: GpuStateSize,
  cell?: SupervisedCell,
): string {
  if (size.reason !== undefined) return size.reason;
  const roomMb = ledger.roomToSuspendMb(cell?.start.cell ?? -1);
  if (roomMb === undefined) return 'parking is off';
  return size.usedMb > roomMb ? 'parkedMb has no room for it' : '';
}

/**
 * Records the result of parking or restoring GPU state. Replaces the process if that damaged it.
 */
export function handleParkOrRestoreResult(
  context: SupervisorContext,
  what: 'parked' | 'restored',
  { state: answer, reason }: ParkResult,
): void {
  const { state, ledger, effects } = context;
  if (answer === 'done') {
    if (what === 'restored' && ledger.kept()?.state === 'parked')
      ledger.restored(state.lease!.gpus);
    return;
  }
  effects.push({ kind: 'warn', message: `a process was not ${what}`, reason });
  ledger.checkpointFailed(what);
  if (answer !== 'failed') return;
  const occasion = what === 'parked' ? ' for a suspension' : ' after a suspension';
  const why = `it could not be ${what}${state.cell?.run ? occasion : ''}: ${reason}`;
  replaceProcess(context, { kind: 'damaged', why });
}
