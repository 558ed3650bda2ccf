import { shutOut } from '../gpus/own-gpu.ts';
import { refusalOf } from '../hosts/admission.ts';
import { shareOf } from '../hosts/spread.ts';
import type { Refusal } from '../reasons.ts';
import type { Execution } from '../state/execution.ts';
import type { Replica } from '../state/session.ts';
import { fact, type State } from '../state/state.ts';

/** For the cell named by the option `explain`, records why each host cannot serve it. */
export function explainRefusals(state: State, execution: Execution): void {
  const { explain } = state;
  if (explain === null || explain.session !== execution.session) return;
  if (explain.cell !== execution.cell) return;
  const session = state.sessions[execution.session]!;
  const { keepsKernels } = state;
  const isGang = execution.parts !== undefined;
  // A gang (a job that spans hosts) can use any host with room for one GPU's share of the job.
  const asked = isGang ? { ...execution, need: shareOf(execution.need, 1) } : execution;
  const could = isGang ? 'could serve a part of it' : 'could serve it';
  for (const host of state.hosts) {
    if (host.state === 'gone') continue;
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

function refusalOfGpus(
  state: State,
  replica: Replica | undefined,
  { need }: Execution,
): Refusal | null {
  if (replica === undefined || shutOut(state, replica, need.gpuMillis) === undefined) return null;
  return 'own-cards';
}
