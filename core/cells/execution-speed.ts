import { NbosError } from '../errors.ts';
import { NO_JOB_METADATA } from '../job-metadata.ts';
import { type Execution, usesContainer } from '../state/execution.ts';
import type { SchedulerState } from '../state/state.ts';

/**
 * The work that an execution does per unit of wall time: the speed of its slowest host, times the
 * result of the policy's `rate` function.
 */
export function executionSpeed(state: SchedulerState, execution: Execution): number {
  const first = state.hosts[execution.host]!;
  const type = state.hostTypes[first.type]!;
  let { speed } = type;
  let { running } = first;
  if (execution.parts !== undefined) {
    const hosts = execution.parts.map(({ host }) => state.hosts[host]!);
    speed = Math.min(...hosts.map((host) => state.hostTypes[host.type]!.speed));
    running = Math.max(...hosts.map((host) => host.running));
  }
  const { rate } = state.policy;
  if (rate === undefined) return speed;
  const own = rate(
    {
      ...(execution.job ?? NO_JOB_METADATA),
      session: execution.session,
      cell: execution.cell,
      gpuMillis: execution.need.gpuMillis,
      hosts: execution.parts?.length ?? 1,
      hostType: type.name,
      coRunners: running - 1,
    },
    state.policyState,
  );
  if (!(own > 0 && Number.isFinite(own))) {
    throw new NbosError(
      'policy-failed',
      `rate() of policy ${state.policy.name} returned ${own}`,
      'It must return a finite number above 0.',
    );
  }
  return speed * own;
}

/**
 * Recomputes the speed of the other running cells on these hosts after the cell `except` has
 * started or stopped, and emits a `set-rate` effect for each speed that changed.
 */
export function updateExecutionSpeeds(
  state: SchedulerState,
  hosts: readonly number[],
  except: Execution,
): void {
  for (const id of hosts.flatMap((host) => state.hosts[host]!.containers)) {
    const { session } = state.containers.get(id)!;
    const execution = state.executions.slots[state.sessions[session]!.active];
    if (execution === undefined || execution === except) continue;
    if (execution.state !== 'running' || !usesContainer(execution, id)) continue;
    const rate = executionSpeed(state, execution);
    if (rate === execution.rate) continue;
    execution.rate = rate;
    state.effects.push({
      kind: 'set-rate',
      execution: execution.slot,
      ticket: execution.ticket,
      rate,
    });
  }
}
