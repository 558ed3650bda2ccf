import type { SupervisorContext } from './context.ts';
import { hasProcessBegunCell } from './state.ts';

/** The first invariant that does not hold, or undefined. Tests call this after every step. */
export function brokenInvariant({ state, ledger }: SupervisorContext): string | undefined {
  const { mode, process, failure, cell, lease, task } = state;
  const phase = cell?.phase.kind;
  const isParked = ledger.kept()?.state === 'parked';
  const hasBegun = phase === 'running' || phase === 'suspended';
  const invariants: Record<string, boolean> = {
    'a process exists only while one is wanted': mode === 'running' || !process,
    'a wanted process exists or is scheduled': mode !== 'running' || Boolean(process ?? failure),
    'only a process keeps GPU memory': Boolean(process) || !ledger.kept(),
    'only a load continues without a process': Boolean(process) || (task?.to ?? 'load') === 'load',
    'a cell that has begun is in the current process': !hasBegun || hasProcessBegunCell(state),
    'a running cell has its lease': phase !== 'running' || lease?.cell === cell,
    'a lease ends with its cell': !lease || lease.cell === cell || lease.cell === task?.cell,
    'no work between cells runs under a lease':
      !lease?.gpus.length || !task || task.cell === lease.cell,
    'a suspended cell is paused': phase !== 'suspended' || process?.kind === 'paused',
    'only a cell is paused': process?.kind !== 'paused' || hasBegun,
    'a suspended cell leases only to resume':
      phase !== 'suspended' || !lease || task?.to === 'open',
    'a parked process runs no cell on GPUs':
      phase !== 'running' || !isParked || lease?.gpus.length === 0 || task?.to === 'restore',
    'only a cell that has begun has requests': hasBegun || !cell?.requests.length,
  };
  return Object.keys(invariants).find((name) => !invariants[name]);
}
