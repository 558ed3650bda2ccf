import { hostCountBoundsOf, hostTypesOf } from '../core/config/config.ts';
import type { Config, HostType } from '../core/config/options.ts';
import type { Policy } from '../core/policies/policy.ts';
import type { SchedulerState } from '../core/state/state.ts';
import type { ImportNote, Trace } from '../traces/native/trace.ts';
import { peakReservedGpus } from '../traces/native/trace-transforms.ts';
import { listedHostCount } from './partition-sizes.ts';

/** Most GPUs that the configuration allows at once. */
function gpuCapacity(config: Config, hostTypes: readonly HostType[]): number {
  let left = config.hosts;
  let gpus = 0;
  for (const type of hostTypes) {
    const count = Math.min(left, type.maxHosts);
    gpus += count * type.gpus;
    left -= count;
  }
  return gpus;
}

/** Whether each open session has a cell that waits for GPUs or its kernel, and nothing runs. */
export function areAllSessionsWaiting(state: SchedulerState): boolean {
  return state.sessions.every((session) => {
    if (session === undefined || session.state === 'closed') return true;
    const active = state.executions.slots[session.active];
    return active?.state === 'gpu-wait' || active?.state === 'kernel-wait';
  });
}

/** Warnings, known before the run, that the load exceeds the cluster. One sentence each. */
export function overloadWarnings(
  trace: Trace,
  policy: Policy,
  config: Config,
  notes: readonly ImportNote[],
  busyGpuMs: number,
): string[] {
  const warnings: string[] = [];
  const gpus = gpuCapacity(config, hostTypesOf(config));
  const unserved = notes.find(({ code }) => code === 'gpu-type-missing')?.count ?? 0;
  if (unserved > 0) {
    warnings.push(
      `${unserved} cells ask for GPUs of a type that no host large enough has: ` +
        'they will be rejected',
    );
  }
  const listed = listedHostCount(config.hostTypes);
  if (trace.sessions.partition !== undefined && listed !== undefined && config.hosts < listed)
    warnings.push(
      `hostTypes list ${listed} hosts, but hosts is ${config.hosts}, so some partitions are smaller than listed`,
    );
  const offered = trace.endMs === 0 ? 0 : busyGpuMs / (gpus * trace.endMs);
  if (offered > 1) {
    warnings.push(
      `the cells need ${offered.toFixed(2)} times the GPU time that ${config.hosts} hosts ` +
        `(${gpus} GPUs) have until the trace ends: the queue cannot drain by then`,
    );
  }
  if (policy.container === 'session' && policy.commit === 'placement') {
    const peak = peakReservedGpus(trace);
    if (peak > gpus) {
      warnings.push(
        `open sessions ask for ${peak} GPUs at the trace's peak, ${gpus} are available: ` +
          (config.reclamation === 'none'
            ? 'sessions will wait for others to close'
            : 'sessions may wait for others to close or be culled'),
      );
    }
  }
  const { min, max } = hostCountBoundsOf(config);
  if (policy.commit === 'execution' && !policy.migrates && min < max) {
    warnings.push(
      `policy ${policy.name} never moves a kernel, so no host is added for its waiting cells: ` +
        `add --fixed to give it all ${max} hosts`,
    );
  }
  return warnings;
}
