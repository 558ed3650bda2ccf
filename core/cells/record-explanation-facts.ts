import { buildWaitReport } from '../allocation/wait-report.ts';
import type { HostRefusal } from '../delay-reasons.ts';
import { processBlockedFromItsGpus } from '../gpus/gpu-affinity.ts';
import { sharesGpu } from '../gpus/gpu-choice.ts';
import { backfillProtectedStart, delaysStart } from '../hosts/backfill.ts';
import { gangResourceShare } from '../hosts/gang-packing.ts';
import { holdsReplica, hostRefusalOf } from '../hosts/replica-admission.ts';
import type { Execution } from '../state/execution.ts';
import type { Host } from '../state/host.ts';
import type { KernelReplicaSlot } from '../state/session.ts';
import { emitFact, type SchedulerState } from '../state/state.ts';
import { cellWaitText } from '../wait-reason-text.ts';

/** For the cell named by the option `explain`, records why each host cannot serve it. */
export function recordHostRefusals(state: SchedulerState, execution: Execution): void {
  if (!isExplained(state, execution)) return;
  if (sharesGpu(state, execution)) {
    const report = buildWaitReport(state, execution);
    if (report.shortage !== undefined) {
      const { id, idle } = state.hosts[report.shortage.host]!;
      const text = cellWaitText(report, (mb) => `${(mb / 1000).toFixed(1)} GB`);
      const detail = `replica: GPU ${report.shortage.gpu}. ${text}`;
      emitFact(state, 'refuse', id, execution.session, execution.cell, idle.gpuMillis, detail);
    }
    if (report.cause !== 'no-gpus') return;
  }
  const session = state.sessions[execution.session]!;
  const could = execution.parts === undefined ? 'could serve it' : 'could serve a part of it';
  const refusalAt = hostRefusalsOf(state, execution);
  for (const host of state.hosts) {
    const holds = holdsReplica(session, host.id);
    if (host.state === 'gone' || (state.keepsKernels && !holds && !state.policy.migrates)) continue;
    const detail = `${holds ? 'replica' : 'host'}: ${refusalAt(host) ?? could}`;
    emitFact(state, 'refuse', host.id, session.id, execution.cell, host.idle.gpuMillis, detail);
  }
}

/** Returns a function that says why a host cannot serve the cell now, or null if it can. */
export function hostRefusalsOf(
  state: SchedulerState,
  execution: Execution,
): (host: Host) => HostRefusal | null {
  const session = state.sessions[execution.session]!;
  const { need, parts, hostCount } = execution;
  // A job that spans hosts can use any host with room for its smallest part.
  const partGpus = hostCount === undefined ? 1 : Math.floor(need.gpuMillis / 1000 / hostCount);
  const asked =
    parts === undefined ? execution : { ...execution, need: gangResourceShare(need, partGpus) };
  const start = backfillProtectedStart(state, execution);
  return (host): HostRefusal | null => {
    const replica = session.replicas.find((each) => each.host === host.id);
    const asMigration = state.keepsKernels && replica === undefined;
    const share = { host: host.id, need: asked.need };
    let refusal =
      hostRefusalOf(state, host, session, asked, asMigration) ??
      refusalOfGpus(state, replica, asked);
    if (refusal === null && delaysStart(state, start, execution, [share])) refusal = 'would-delay';
    return refusal;
  };
}

/** For the cell named by the option `explain`, records the time that its neighbours cost it. */
export function recordSlowdownFact(state: SchedulerState, execution: Execution): void {
  const { slowedMs, ranOn, session, cell } = execution;
  if (slowedMs > 0 && isExplained(state, execution))
    emitFact(state, 'slowed', ranOn, session, cell, 0, String(slowedMs));
}

function isExplained({ explain }: SchedulerState, { session, cell }: Execution): boolean {
  return explain !== null && explain.session === session && explain.cell === cell;
}

function refusalOfGpus(
  state: SchedulerState,
  replica: KernelReplicaSlot | undefined,
  { need }: Execution,
): HostRefusal | null {
  if (
    replica === undefined ||
    processBlockedFromItsGpus(state, replica, need.gpuMillis) === undefined
  )
    return null;
  return 'own-cards';
}
