import { formatDuration } from '../../../core/config/duration.ts';
import { NbosError } from '../../../core/errors.ts';
import type { ChangeWorkloadRequest, Workload } from '../../../live/protocol/api/workload-types.ts';
import { textTable } from '../../../util/text/text-table.ts';
import {
  getNumber,
  getString,
  type ParsedArguments,
  printResult,
  requireString,
} from '../../arguments.ts';
import { adminClientFromFlags } from './actions.ts';

/**
 * Lists the trace replays on a gateway, or pauses, resumes, stops, deletes or sets the speed of
 * one.
 */
export async function controlReplay(given: ParsedArguments): Promise<void> {
  const client = adminClientFromFlags(given);
  const change = requireString(given, 'change');
  if (change === 'list') {
    const workloads = await client.json<Workload[]>('/nbos/workloads');
    printResult(given, workloadTable(workloads), workloads);
    return;
  }
  const name = getString(given, 'name');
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
  const speed = getNumber(given, 'speed');
  if (change === 'speed' && speed === undefined)
    throw new NbosError('usage', 'replay speed: how fast?', 'Add --speed, such as --speed 300.');
  const body = wantedBy(change, speed);
  const workload = await client.json<Workload>(path, { method: 'PATCH', body });
  printResult(given, workloadTable([workload]), workload);
}

function wantedBy(change: string, speed: number | undefined): ChangeWorkloadRequest {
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
