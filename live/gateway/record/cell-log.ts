import type { Logger } from 'pino';
import type { SchedulerEffect } from '../../../core/effects.ts';
import type { SchedulerEvent } from '../../../core/events.ts';
import { CELL_STEPS, startDelayMs } from '../../../core/state/execution.ts';
import type { HostRegistry } from '../control/hosts/host-registry.ts';
import type { KernelTable } from '../control/kernels/kernel-table.ts';

const RUN = CELL_STEPS.indexOf('run');
const LOST = CELL_STEPS.indexOf('lost');

/** Returns an observer of the scheduler's events that logs one line for each cell that ends. */
export function createCellLogger(table: KernelTable, hosts: HostRegistry, log: Logger) {
  return (_event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    for (const effect of effects) {
      if (effect.kind !== 'reply') continue;
      const { session, cell, status, execution } = effect;
      const kernel = table.bySession(session);
      // The scheduler counts an aborted run as delay, because a simulated cell runs again. A live
      // cell does not, so log that time as run time.
      const abortedMs = status === 'completed' ? 0 : execution.steps[LOST]!;
      const about = {
        kernel: kernel?.id ?? '',
        notebook: kernel?.meta.path ?? '',
        user: kernel?.meta.userId ?? '',
        cell,
        status,
        reason: execution.reason,
        host: hosts.byNumber(execution.ranOn)?.id ?? '',
        delayMs: startDelayMs(execution) - abortedMs,
        runMs: execution.steps[RUN]! + abortedMs,
      };
      // The scheduler forgets the cells of a silent host, but the gateway may keep them. That is
      // known once the effects have been performed.
      queueMicrotask(() => {
        const kept = status === 'aborted' ? kernel?.cellQueue.cellAt(cell) : undefined;
        if (kept === undefined || kept.ending || kept.decision) log.info(about, 'a cell ended');
        else if (kept.state === 'running')
          log.info({ kernel: about.kernel, cell }, 'a cell waits for its host');
      });
    }
  };
}
