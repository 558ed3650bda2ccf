import { forgetProcess } from '../gpus/process-tracking.ts';
import { type Container, newContainer } from '../state/container.ts';
import { markPoolDirty } from '../state/dirty-marks.ts';
import type { Execution } from '../state/execution.ts';
import type { Host } from '../state/host.ts';
import { removeFrom, type SchedulerState } from '../state/state.ts';

/** Creates, places and stops containers: updates the state and emits the effects. */

/** Creates a container record in `state.containers`. The caller adds the container to its host. */
export function createContainer(
  state: SchedulerState,
  host: Host,
  role: Container['role'],
): Container {
  const container = newContainer(state.nextContainer++, host.id, role);
  state.containers.set(container.id, container);
  return container;
}

/**
 * Emits the effect that starts a container. The simulator derives the random start time from `cell`
 * and `attempt`.
 */
export function startContainer(
  state: SchedulerState,
  container: Container,
  start: 'cold' | 'prewarmed' | 'same',
  cell: number,
  attempt: number,
): void {
  if (start === 'cold') state.totals.coldStarts++;
  state.effects.push({
    kind: 'start-container',
    container: container.id,
    host: container.host,
    session: container.session,
    start,
    cell,
    attempt,
  });
}

/** Adds a replica's or an execution's container to its host's list. */
export function addContainerToHost(state: SchedulerState, host: Host, container: Container): void {
  host.containers.push(container.id);
  host.emptySince = -1;
  if (host.containers.length > host.replicasMax) host.replicasMax = host.containers.length;
  if (state.policy.container === 'pool' && container.role === 'execution') host.poolTaken++;
  else if (state.config.prewarmPool !== 'none') markPoolDirty(state, host.id);
  state.index.touch(host);
}

/**
 * Emits the effect that stops a container, and removes the container from the scheduler's state.
 */
export function stopContainer(state: SchedulerState, container: Container): void {
  state.effects.push({ kind: 'stop-container', container: container.id, host: container.host });
  forgetContainer(state, container);
}

/** Stops all containers of a multi-host job except `gone`, without which the job cannot run. */
export function stopOtherGangContainers(
  state: SchedulerState,
  { parts = [] }: Execution,
  gone: number,
): void {
  for (const { container: id } of parts)
    if (id !== gone) stopContainer(state, state.containers.get(id)!);
}

/** Takes a container out of the state, whether stopped or lost. */
export function forgetContainer(state: SchedulerState, container: Container): void {
  state.containers.delete(container.id);
  forgetProcess(state, state.hosts[container.host]!, container.id);
  removeContainerFromHost(state, container);
}

/** Removes a container from `host.containers`, the list of those that serve replicas and cells. */
export function removeContainerFromHost(state: SchedulerState, container: Container): void {
  const host = state.hosts[container.host]!;
  if (!removeFrom(host.containers, container.id)) return;
  if (container.role === 'execution' && state.policy.container === 'pool') host.poolTaken--;
  if (host.containers.length === 0 && host.state === 'up') recordHostEmpty(state, host);
  state.index.touch(host);
}

/**
 * Records that a host has no containers. With on-demand scaling, sets the timer for its release.
 */
export function recordHostEmpty(state: SchedulerState, host: Host): void {
  host.emptySince = state.now;
  if (state.config.scaling !== 'on-demand') return;
  const at = state.now + state.config.emptyHostHoldMs;
  state.effects.push({ kind: 'set-timer', timer: 'empty-host', key: host.id, at });
}
