import { formatDuration } from '../../core/config/duration.ts';
import { NbosError } from '../../core/errors.ts';
import type { ChangeWorkload, Workload } from '../../live/api/workload-types.ts';
import { textTable } from '../../traces/files/text-table.ts';
import { type Arguments, demandedText, numberOf, printResult, textOf } from '../arguments.ts';
import { clientOf } from './replay-actions.ts';

/**
 * Lists the trace replays on a gateway, or pauses, resumes, stops, deletes or sets the speed of
 * one.
 */
export async function changeWorkload(given: Arguments): Promise<void> {
  const client = clientOf(given);
  const change = demandedText(given, 'change');
  if (change === 'list') {
    const workloads = await client.json<Workload[]>('/nbos/workloads');
    printResult(given, workloadTable(workloads), workloads);
    return;
  }
  const name = textOf(given, 'name');
  if (name === undefined)
    throw new NbosError(
      'usage',
      `replay ${change}: which workload?`,
      'nbos replay list shows them.',
    );
  const path = `/nbos/workloads/${encodeURIComponent(name)}`;
  if (change === 'delete') {
    await client.send(path, { method: 'DELETE' });
    printResult(given, `${name} was deleted`, { name });
    return;
  }
  const speed = numberOf(given, 'speed');
  if (change === 'speed' && speed === undefined)
    throw new NbosError('usage', 'replay speed: how fast?', 'Add --speed, such as --speed 300.');
  const body = wantedBy(change, speed);
  const workload = await client.json<Workload>(path, { method: 'PATCH', body });
  printResult(given, workloadTable([workload]), workload);
}

function wantedBy(change: string, speed: number | undefined): ChangeWorkload {
  if (change === 'stop') return { isStopped: true };
  return speed !== undefined && change === 'speed' ? { speed } : { isPaused: change === 'pause' };
}

function workloadTable(workloads: readonly Workload[]): string {
  if (workloads.length === 0) return 'no workload is played here';
  const rows = workloads.map(({ name, trace, state, isPaused, reason, speed, atMs, cells }) => [
    name,
    trace,
    `${state === 'running' && isPaused ? 'paused' : state}${reason && `: ${reason}`}`,
    `${speed}x`,
    formatDuration(atMs),
    `${cells.ok + cells.error + cells.lost} of ${cells.total}`,
  ]);
  return textTable(['workload', 'trace', 'state', 'speed', 'at', 'cells'], rows);
}
