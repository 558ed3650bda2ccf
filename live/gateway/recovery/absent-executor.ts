import { setTimeout as sleep } from 'node:timers/promises';
import { type Patience, patienceMs } from '../../log/patience.ts';
import type { Cells } from '../cells/cells.ts';
import type { CoreLoop } from '../core-loop.ts';
import type { Hosts } from '../hosts/hosts.ts';
import type { Cell } from '../kernels/cell.ts';
import type { LiveKernel } from '../kernels/kernel.ts';
import type { Replicas } from '../replicas/replicas.ts';

export interface AbsentExecutorOptions {
  loop: CoreLoop;
  hosts: Hosts;
  cells: Cells;
  replicas: Replicas;
  patience: Patience;
}

const LOOK_MS = 100;

/**
 * Gives a cell the usual patience when its host has been silent since this gateway started. Core
 * does not know the executor and asks for a replica in its place, which would end the cell. So the
 * kernel's starts are held until the cell is over.
 */
export async function awaitExecutor(
  { loop, hosts, cells, replicas, patience }: AbsentExecutorOptions,
  kernel: LiveKernel,
  cell: Cell,
): Promise<void> {
  // The loop's clock is 0 at the start of this gateway.
  const until = patienceMs(patience, -cell.startedAt);
  const runs = (): boolean => !kernel.isOver && cell.state === 'running';
  const isAwaited = (): boolean => {
    const member = kernel.members.get(cell.executor);
    if (!kernel.awaitsExecutor || !member?.joined) return false;
    return hosts.isUp(member.host) || loop.now() < until;
  };
  while (runs() && isAwaited()) await sleep(LOOK_MS, undefined, { ref: false });
  const message = 'its host was lost while the cell ran, and its variables with what it did';
  if (runs()) cells.step(kernel, cell, { kind: 'host-lost', message, isAlone: false });
  kernel.awaitsExecutor = false;
  if (!kernel.isOver) replicas.startHeld(kernel);
}
