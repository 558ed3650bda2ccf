import type { SubmitEntry } from '../log/entries.ts';

/**
 * Why a process needs a GPU lease although its user has sent no cell.
 * - turn: a widget's callback waits. It queues like a cell.
 * - room: the parked process has threads or children, and its GPUs have room for it.
 */
export type BetweenCellGpuReason = 'turn' | 'room';

/** The Jupyter session of the empty, silent cells by which the gateway grants such leases. */
export const BETWEEN_CELL_GPU_SESSION = 'nbos-gpu-return';

export function isBetweenCellGpuRequest({ session }: SubmitEntry): boolean {
  return session === BETWEEN_CELL_GPU_SESSION;
}
