import { finishesWithin } from '../../../util/async/with-timeout.ts';
import type { HistoryCommand } from '../../protocol/log/undo-history-command.ts';
import type { KernelGpuHandle } from '../gpu/kernel-gpu-handle.ts';
import {
  NO_GPU_NEED,
  type ParkResult,
  type ProcessGpuClient,
  UNCHECKED_CODE_GPU_NEED,
} from '../kernel/kernel-gpu-operations.ts';
import type { GpuStateSize, TaskResult, UndoCommandResult } from './events.ts';
import type { SupervisorLimits } from './options.ts';
import type { SupervisedCell, SupervisorTask } from './state.ts';
import type { SupervisedProcess } from './supervised-process.ts';

/** How the replica saves the variables of its process. Each rejects on failure. */
export interface VariableSaver {
  flush(): Promise<void>;
  copyOff(): Promise<void>;
  readonly written: Promise<unknown>;
  flushAndVerify(): Promise<void>;
  finishSave(): Promise<void>;
}

export interface TaskDependencies {
  readonly process: SupervisedProcess;
  readonly devices: KernelGpuHandle;
  readonly saving: VariableSaver;
  readonly limits: SupervisorLimits;
  runCommand(command: HistoryCommand): Promise<UndoCommandResult>;
  prepareUndo(): Promise<void>;
  catchUp(cell: SupervisedCell): Promise<void>;
}

/**
 * Speed of copying between GPU and host memory that timeouts assume. It is a tenth of the reported
 * speed, so that only a hang times out.
 */
const SLOW_MB_PER_MS = 0.3;
const NO_HELPER = 'it has no helper';

/**
 * Performs the I/O of one task of the supervisor's state machine, and returns the result. The `run`
 * task is the exception: the Supervisor class runs cells itself.
 */
export async function performTask(
  parts: TaskDependencies,
  task: SupervisorTask,
): Promise<TaskResult> {
  const { process, devices, saving } = parts;
  switch (task.to) {
    case 'load':
      await process.loadForCell();
      break;
    case 'command':
      return { kind: 'commanded', result: await parts.runCommand(task.command) };
    case 'prepare-undo':
      await parts.prepareUndo();
      break;
    case 'catch-up':
      await parts.catchUp(task.cell!);
      break;
    case 'count': {
      const need = await process.use(async ({ cards }) => cards?.needs(task.code, task.onDemand));
      return {
        kind: 'counted',
        ...(need ?? (task.onDemand ? UNCHECKED_CODE_GPU_NEED : NO_GPU_NEED)),
      };
    }
    case 'watch':
      return {
        kind: 'watched',
        isBlocked: (await process.cudaControl?.isBlocked(process.pid)) === true,
      };
    case 'vacate':
      await devices.vacateNow();
      break;
    case 'trim':
      devices.givesCache();
      await process.cudaControl?.trim();
      await devices.read();
      break;
    case 'open': {
      await devices.open?.(process.pid, task.gpus);
      const isRestored = task.gpus.length > 0 && devices.kept()?.state === 'parked';
      return { kind: 'opened', fits: !isRestored || (await devices.fits(task.gpus)) };
    }
    case 'probe': {
      const finds = await process.use(async ({ cards }) => cards?.finds(devices.shown(task.gpus)));
      return { kind: 'probed', findsGpus: finds === true };
    }
    case 'save':
      await saving.copyOff();
      break;
    case 'finish-save':
      await saving.finishSave();
      break;
    case 'verify':
      await saving.flushAndVerify();
      break;
    case 'measure':
      return { kind: 'measured', size: await measure(parts) };
    case 'park': {
      // Park without waiting for exclusive use of the process if a running cell, or the hashing of
      // GPU state already copied to host memory, is occupying it.
      const isBeside =
        task.cell !== undefined || task.isBesideCell || process.cuda.unsaved === 'copied';
      const answer = await checkpoint(parts, (cuda, limitMs) =>
        isBeside ? cuda.park(limitMs, task.isBesideCell) : process.use(() => cuda.park(limitMs)),
      );
      // A damaged process is replaced, but can still write its copies first.
      if (answer.state === 'failed')
        await finishesWithin(saving.written, parts.limits.gpuGiveWayMs);
      return { kind: 'parked', answer };
    }
    case 'restore': {
      const answer = await checkpoint(parts, (cuda, limitMs) =>
        cuda.restore(devices.shown(task.gpus), devices.pairs(task.gpus), limitMs),
      );
      return { kind: 'restored', answer };
    }
    default:
  }
  return { kind: 'done' };
}

/**
 * Measures a kernel's GPU memory as the larger of two figures: the Python helper's, which covers
 * PyTorch, and the driver's, which covers all of the kernel's processes.
 */
async function measure({
  process: { cudaControl: cards },
  devices,
}: TaskDependencies): Promise<GpuStateSize | undefined> {
  if (cards === undefined) return { usedMb: 0, reason: NO_HELPER };
  const driverMb = await devices.measureMb();
  const size = await cards.measure(driverMb, devices.parksExportable()).catch(() => undefined);
  return size && { ...size, usedMb: Math.max(size.usedMb, driverMb) };
}

/**
 * Runs a park or restore call with GPU access and a timeout. Rejects only if access could not be
 * granted, in which case the driver was not called.
 */
async function checkpoint(
  { process: { cudaControl: cards, pid }, devices, limits }: TaskDependencies,
  call: (cuda: ProcessGpuClient, limitMs: number) => Promise<ParkResult>,
): Promise<ParkResult> {
  if (cards === undefined) return { state: 'refused', reason: NO_HELPER };
  const mb = Math.max(cards.facts.usedMb, devices.kept()?.keptMb ?? 0);
  const limitMs = Math.round(limits.gpuParkMs + mb / SLOW_MB_PER_MS);
  try {
    // Allow access to all of the process's GPUs, leased or not, because the driver opens them all.
    return await devices.withAccess(pid, () => call(cards, limitMs), true);
  } catch (error) {
    const { code, message } = error as Error & { code?: string };
    if (code === 'gpu-lease-failed') throw error;
    const reason = code === 'kernel-timeout' ? `no answer in ${limitMs} ms` : message;
    return { state: 'failed', reason };
  }
}
