import { JOB_SESSION_ID } from '../../protocol/api/job-types.ts';
import type { AbortReason } from '../../protocol/log/entries.ts';
import { isSuspended } from '../control/cells/scheduler-queries.ts';
import type { ControlPlane } from '../control/control-plane.ts';
import { type GatewayCell, isUnstarted } from '../control/kernels/cell.ts';
import { cellKey } from '../control/kernels/cell-queue.ts';
import type { LiveKernel } from '../control/kernels/kernel.ts';
import type { ReplicaRecord } from '../control/kernels/lifecycle-state.ts';
import { EXIT_REPLY_SCHEMA } from './job-execute-request.ts';
import type { JobRecord } from './job-record.ts';
import type { JobCellOutcome, JobKernelFacts, SilentJobHost } from './state.ts';
import { noticeAsLogLine } from './wording.ts';

/** Turns the state of kernels, cells and hosts into input for a job's state machine. */

/** Exit codes after SIGHUP, SIGINT, SIGKILL and SIGTERM. */
const SIGNALLED = [129, 130, 137, 143];

const ABORTS: Record<AbortReason, 'lost' | 'not-begun' | 'shut-down'> = {
  'executor-died': 'lost',
  'host-lost': 'lost',
  fenced: 'lost',
  rejected: 'not-begun',
  drained: 'not-begun',
  interrupted: 'shut-down',
  'stop-on-error': 'shut-down',
  'kernel-restarted': 'shut-down',
  'kernel-closed': 'shut-down',
};

export function kernelOfJob({ table }: ControlPlane, record: JobRecord): LiveKernel | undefined {
  const kernel = table.get(record.kernel);
  // Clients may choose kernel ids, so a kernel with this id could be another user's.
  return kernel?.meta.userId === record.user.id ? kernel : undefined;
}

function cellIn({ cellQueue: line }: LiveKernel): GatewayCell | undefined {
  return line.known.get(cellKey(JOB_SESSION_ID, JOB_SESSION_ID));
}

export function hasStartedCell(kernel: LiveKernel): boolean {
  const cell = cellIn(kernel);
  return cell !== undefined && (!isUnstarted(cell) || cell.attempt > 0 || cell.mayHaveBegun);
}

export function jobHostOf({ members, executor }: LiveKernel): string {
  return (members.get(executor) ?? [...members.values()][0])?.host ?? '';
}

/** A host whose disk has filled up ends the process, and cannot even log the end of its cell. */
function hasFailed({ container, position }: ReplicaRecord): boolean {
  return container === -1 && position?.process === 'dead';
}

export function jobKernelFactsOf(controlPlane: ControlPlane, record: JobRecord): JobKernelFacts {
  const { table, limits, hosts, loop } = controlPlane;
  const kernel = kernelOfJob(controlPlane, record);
  // A held job's kernel may have been removed after a success, which is no cancellation.
  if (kernel?.isRetained || (table.wasRemoved(record.kernel) && !record.isHeld))
    return { kind: 'removed' };
  if (kernel === undefined) {
    const graceMs = limits.majorityMs + Math.max(limits.outageWaitMs, limits.patienceLeastMs);
    return { kind: 'unknown', graceMs, away: absenceOf(controlPlane, record.host, true) };
  }
  const lost = [...kernel.members.values()].find((member) => {
    const { isLost, isRevoked } = hosts.get(member.host) ?? {};
    return member.joined && (member.givenUp || hasFailed(member) || isLost || isRevoked);
  });
  const stopped = lost && hasFailed(lost) && { isFinal: true, failure: kernel.life.lastFailure };
  const isAway = lost !== undefined && kernel.lacksMajority((host) => host !== lost.host);
  const position = kernel.members.get(kernel.executor)?.position;
  const started = isSuspended(loop, kernel.running) ? 'suspended' : 'started';
  const host = jobHostOf(kernel);
  const failure = failureOf(controlPlane, kernel);
  return {
    kind: 'known',
    isReady: kernel.life.everReady,
    host,
    cell: hasStartedCell(kernel) ? started : 'waiting',
    suspendedMs: hosts.isHeard(host) && !position?.isSuspended ? position?.suspendedMs : undefined,
    failure:
      failure && kernel.meta.isOwnSpec
        ? `check that your environment has ipykernel (${kernel.meta.argv[0]} -m pip install ipykernel). The error: ${failure}`
        : failure,
    away: isAway ? { ...absenceOf(controlPlane, lost.host, false), ...stopped } : undefined,
  };
}

/** `id` is '' if the job could be on any host. */
function absenceOf(
  { hosts, provisioning }: ControlPlane,
  id: string,
  isUnknown: boolean,
): SilentJobHost {
  const own = hosts.all().filter((host) => id === '' || host.id === id);
  const others = hosts.all().filter((host) => host.id !== id);
  const lacksJob = own.map(
    (host) =>
      host.isRevoked ||
      (isUnknown &&
        hosts.isHeard(host.id) &&
        (hosts.isUp(host.id) || host.hello!.kernels.length === 0)),
  );
  return {
    host: id,
    isFinal: own.length > 0 && lacksJob.every(Boolean),
    hasOtherHost: provisioning.startsHosts || others.some((host) => hosts.isHeard(host.id)),
  };
}

function failureOf({ loop, limits }: ControlPlane, kernel: LiveKernel): string | undefined {
  const { refusal, lastFailure, failedStarts } = kernel.life;
  const cell = cellIn(kernel);
  const isPlaced = cell !== undefined && isUnstarted(cell) && cell.ticket > 0;
  if (isPlaced && loop.now() - cell.executedAt > limits.startMs)
    return `${jobHostOf(kernel) || 'its host'} did not take the job in time`;
  if (kernel.isPerCell) return undefined;
  const replicas = loop.core.state.sessions[kernel.session]?.replicas ?? [];
  // The scheduler first tries other hosts by itself.
  if (replicas.some(({ state }) => state !== 'missing' && state !== 'recovering'))
    return refusal || undefined;
  return refusal || kernel.startFailure || (failedStarts > 0 ? lastFailure : undefined);
}

/** The reply that will carry this result. A signal may come from the host's own end, so it has none. */
export function replyForJobResult(result: unknown): Record<string, unknown> | undefined {
  const reply = EXIT_REPLY_SCHEMA.safeParse({ payload: [result] }).data;
  return reply && SIGNALLED.includes(reply.payload[0].code) ? undefined : reply;
}

/** What the `reply` to a job's cell means. */
export function jobOutcomeOf(
  controlPlane: ControlPlane,
  record: JobRecord,
  reply: Record<string, unknown>,
): JobCellOutcome {
  const kernel = kernelOfJob(controlPlane, record);
  const cell = kernel && cellIn(kernel);
  const executor = kernel?.members.get(cell?.executor ?? 0);
  const exit = EXIT_REPLY_SCHEMA.safeParse(reply).data?.payload[0];
  if (exit?.hasBegun === false) return { kind: 'not-begun', detail: exit.reason };
  if (exit !== undefined) {
    const { code, reason: detail, isOutOfMemory, ranMs } = exit;
    const isVacated = executor?.isExpiring === true && cell?.wasInterrupted === true;
    const isSignalled = SIGNALLED.includes(code) && !isOutOfMemory && !cell?.wasInterrupted;
    const isEvicted = isVacated || (isSignalled && controlPlane.drains.isLeaving(record.host));
    return { kind: 'exited', code, detail, isEvicted, isOutOfMemory, ranMs };
  }
  if (kernel === undefined) return { kind: 'shut-down' };
  const detail = noticeAsLogLine(String(reply['evalue'] || reply['ename']));
  if (cell?.decision?.type !== 'abort') return { kind: 'failed', detail };
  const { reason } = cell.decision.entry;
  const isHostGone = reason === 'host-lost' && executor === undefined;
  const error = kernel.life.lastFailure && `; its kernel's last error: ${kernel.life.lastFailure}`;
  const ofHost = `${record.host || 'its host'} was lost while the job ran${error}`;
  return { kind: ABORTS[reason], detail: isHostGone ? ofHost : detail };
}
