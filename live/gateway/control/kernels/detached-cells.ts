import type { GatewayCell } from './cell.ts';
import { cellSourceOf, isInteractive, schedulingHintsOf } from './execute-request.ts';
import type { LiveKernel } from './kernel.ts';
import type { ClientLeaveReason } from './service-interface.ts';

const TITLE_CHARS = 40;

/**
 * Whether the kernel's unfinished cells continue after its client has asked for a shutdown or
 * vanished, as `how` says.
 */
export function cellsOutliveClient({ cells, meta }: LiveKernel, how: ClientLeaveReason): boolean {
  return [...cells.values()].some(({ submit }) => {
    if (meta.keepsRunning || schedulingHintsOf(submit).detach) return true;
    // Nobody would come back for the results of a batch client that was killed.
    return how === 'gone' && (meta.file !== undefined || isInteractive(submit));
  });
}

/** Names a cell for its user, by its execution count and its first line of code. */
export function cellTitle({ count, submit }: GatewayCell): string {
  const line = /^[ \t]*([^\s#].*)/m.exec(cellSourceOf(submit).code)?.[1] ?? '';
  const start = line.length > TITLE_CHARS ? `${line.slice(0, TITLE_CHARS)}…` : line;
  return `[${count || ' '}] ${start}`.trim();
}

/** Tells the user which cells a shutdown would end now; '' if none is open. */
export function shutdownLossText(kernel: LiveKernel, isInterrupted = false): string {
  const { running } = kernel;
  const queued = kernel.waiting().length;
  const sentences = [
    running?.state === 'running' &&
      (isInterrupted
        ? `The shutdown interrupted the cell "${cellTitle(running)}".`
        : `The shutdown stopped the cell "${cellTitle(running)}", and its changes to variables are lost.`),
    queued > 0 && `${queued} queued ${queued === 1 ? 'cell' : 'cells'} did not run.`,
  ];
  return sentences.filter(Boolean).join(' ');
}
