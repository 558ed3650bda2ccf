import { backfillProtectedStart, delaysStart } from '../hosts/backfill.ts';
import { addContainerToHost, startContainer } from '../hosts/containers.ts';
import { gangResourceShare, idleGpuOffer, packGangOntoHosts } from '../hosts/gang-packing.ts';
import { obtainContainer } from '../hosts/prewarm-pool.ts';
import { CELL_STEP_INDEX, type Execution, enterStep } from '../state/execution.ts';
import { allocateGangParts } from '../state/resource-ledger.ts';
import type { Session } from '../state/session.ts';
import type { SchedulerState } from '../state/state.ts';
import { rejectBackfill, type StartAttemptResult, type WaitClass } from '../state/wait-queue.ts';
import { beginRun } from './begin-and-end-run.ts';
import { recordDelayReason } from './reply-or-retry.ts';

/**
 * Offset between the attempt numbers of a multi-host job's containers. The simulator derives random
 * latencies from the attempt number, so each container needs a different one.
 */
const ATTEMPTS_PER_PART = 1 << 16;

/**
 * Tries once to give a multi-host job (a gang) its GPUs, with a container on each host. The job
 * gets all its GPUs or none, so it never holds some while it waits for others.
 */
export function tryStartGang(
  state: SchedulerState,
  session: Session,
  gang: Execution,
  group: WaitClass | null,
): StartAttemptResult {
  const rooms = state.up.map((id) => idleGpuOffer(state, gang, state.hosts[id]!));
  const taken = packGangOntoHosts(state, gang, rooms);
  if (taken === undefined) return session.avoided.length > 0 ? 'blocked-self' : 'blocked-class';
  const parts = taken.map(({ host, gpus }) => {
    const need = gangResourceShare(gang.need, gpus);
    return { host: host.id, need, container: -1, devices: 0, sharedDevice: -1 };
  });
  if (delaysStart(state, backfillProtectedStart(state, gang), gang, parts))
    return session.avoided.length > 0 ? 'blocked-self' : rejectBackfill(gang, group);
  allocateGangParts(state, gang, parts);
  let isStarting = false;
  for (const [index, part] of parts.entries()) {
    const host = state.hosts[part.host]!;
    const { container, start } = obtainContainer(state, host, session.id, 'execution');
    container.execution = gang.slot;
    part.container = container.id;
    addContainerToHost(state, host, container);
    if (start === 'same') {
      container.state = 'ready';
      continue;
    }
    isStarting = true;
    const attempt = gang.attempt + gang.suspensions + index * ATTEMPTS_PER_PART;
    startContainer(state, container, start, gang.cell, attempt);
    if (start === 'cold' || state.policy.container !== 'pool') gang.immediate = false;
    recordDelayReason(gang, start === 'cold' ? 'cold-start' : 'prewarmed');
  }
  gang.container = parts[0]!.container;
  gang.replica = 0;
  if (isStarting) {
    gang.state = 'container-wait';
    enterStep(gang, CELL_STEP_INDEX.container_start, state.now);
  } else {
    beginRun(state, session, gang, 0, state.containers.get(gang.container)!);
  }
  return 'served';
}
