import { type Candidate, candidatesOfCell, isOpenTo } from '../allocation/candidates.ts';
import { roomMb } from '../gpus/booking.ts';
import { sharesGpu } from '../gpus/choice.ts';
import { shutOut } from '../gpus/own-gpu.ts';
import { refusalOf } from '../hosts/admission.ts';
import { shareOf } from '../hosts/spread.ts';
import type { Refusal } from '../reasons.ts';
import type { Execution } from '../state/execution.ts';
import { gpuUseOf, type Replica } from '../state/session.ts';
import { fact, type State } from '../state/state.ts';

/** For the cell named by the option `explain`, records why each host cannot serve it. */
export function explainRefusals(state: State, execution: Execution): void {
  if (!isExplained(state, execution)) return;
  const candidates = sharesGpu(state, execution) ? candidatesOfCell(state, execution) : [];
  for (const candidate of candidates) {
    const { id, idle } = candidate.host;
    const detail = `replica: ${memoryText(state, execution, candidate)}`;
    fact(state, 'refuse', id, execution.session, execution.cell, idle.gpuMillis, detail);
  }
  const session = state.sessions[execution.session]!;
  const { keepsKernels } = state;
  const isGang = execution.parts !== undefined;
  // A gang (a job that spans hosts) can use any host with room for one GPU's share of the job.
  const asked = isGang ? { ...execution, need: shareOf(execution.need, 1) } : execution;
  const could = isGang ? 'could serve a part of it' : 'could serve it';
  for (const host of state.hosts) {
    if (host.state === 'gone' || candidates.some((candidate) => candidate.host === host)) continue;
    const replica = session.replicas.find((each) => each.host === host.id);
    const holds = replica !== undefined;
    const asMigration = keepsKernels && !holds;
    if (asMigration && !state.policy.migrates) continue;
    const refusal =
      refusalOf(state, host, session, asked, asMigration) ?? refusalOfGpus(state, replica, asked);
    const detail = `${holds ? 'replica' : 'host'}: ${refusal ?? could}`;
    fact(state, 'refuse', host.id, session.id, execution.cell, host.idle.gpuMillis, detail);
  }
}

/** For the cell named by the option `explain`, records the time that its neighbours cost it. */
export function explainSlowdown(state: State, execution: Execution): void {
  const { slowedMs, ranOn, session, cell } = execution;
  if (slowedMs > 0 && isExplained(state, execution))
    fact(state, 'slowed', ranOn, session, cell, 0, String(slowedMs));
}

function isExplained({ explain }: State, { session, cell }: Execution): boolean {
  return explain !== null && explain.session === session && explain.cell === cell;
}

function memoryText(state: State, execution: Execution, candidate: Candidate): string {
  const { host, gpu, proc } = candidate;
  if (!isOpenTo(state, execution, candidate))
    return `GPU ${gpu} is held or reserved by another cell`;
  const gb = (mb: number): string => `${(Math.max(0, mb) / 1000).toFixed(1)} GB`;
  const neededMb = state.memory.sizeMb(gpuUseOf(state.sessions[execution.session]!));
  const need = neededMb === 0 ? 'an unknown amount' : `at least ${gb(neededMb)}`;
  return `it needs ${need}, and other notebooks leave ${gb(roomMb(host, gpu, proc))} of GPU ${gpu}`;
}

function refusalOfGpus(
  state: State,
  replica: Replica | undefined,
  { need }: Execution,
): Refusal | null {
  if (replica === undefined || shutOut(state, replica, need.gpuMillis) === undefined) return null;
  return 'own-cards';
}
