import { HOST_REFUSALS, type HostRefusal } from '../../core/delay-reasons.ts';
import { hostRefusalOf } from '../../core/hosts/replica-admission.ts';
import {
  CELL_STEP_INDEX,
  CELL_STEPS,
  type Execution,
  enterStep,
  hasRunInProgress,
  totalSuspendedMs,
} from '../../core/state/execution.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import type { CellOrJobOutcome } from '../../core/status/cell-or-job-outcome.ts';
import {
  cellState,
  type GatewayKernelFacts,
  type NotebookState,
  schedulerCellStatusOf,
} from '../../core/status/notebook-state.ts';
import type { CellView } from './view-types.ts';

/** The dashboard's data on one cell execution. Times are in ms on the scheduler's clock. */
export interface CellRow {
  readonly session: number;
  readonly cell: number;
  readonly status: CellView['status'];
  readonly reason: string;
  readonly submittedAt: number;
  readonly endedAt: number;
  readonly gpuMillis: number;
  readonly need: Execution['need'];
  readonly host: number;
  readonly migrations: number;
  readonly attempt: number;
  /** ms that the cell spent in each phase (queue, run, …), in the order of `CELL_STEPS` */
  readonly steps: readonly number[];
  readonly refused: HostRefusalCodes;
  /** present until the cell has ended */
  readonly state?: NotebookState | undefined;
  /** Present once the cell has ended. The journal may have it just after the scheduler's reply. */
  outcome?: CellOrJobOutcome | undefined;
}

/**
 * Why each host could not run a cell, one code per host id; undefined if hosts were not checked.
 */
export type HostRefusalCodes = Uint8Array | undefined;

const CODES = Object.keys(HOST_REFUSALS) as HostRefusal[];
const HAS_REPLICA = 128;

/** Records why each host refuses a cell, as `nbos explain` does. Call it when the wait begins. */
export function hostRefusalCodesOf(state: SchedulerState, execution: Execution): HostRefusalCodes {
  const session = state.sessions[execution.session];
  if (session === undefined) return undefined;
  const refused = new Uint8Array(state.hosts.length);
  for (const host of state.hosts) {
    if (host.state === 'gone' || host.state === 'pending') continue;
    const holds = session.replicas.some((replica) => replica.host === host.id);
    const why = hostRefusalOf(state, host, session, execution, state.keepsKernels && !holds);
    if (why === null) continue;
    refused[host.id] = 1 + CODES.indexOf(why) + (holds ? HAS_REPLICA : 0);
  }
  return refused;
}

function refusalsIn(refused: HostRefusalCodes, nameOf: (host: number) => string) {
  return Array.from(refused ?? [], (code, host) => ({ code, host }))
    .filter(({ code }) => code !== 0)
    .map(({ code, host }) => ({
      host: nameOf(host),
      why: CODES[(code & ~HAS_REPLICA) - 1]!,
      hasReplica: code >= HAS_REPLICA,
    }));
}

/**
 * Converts the scheduler's state of a cell into a CellRow as of time `at`. The row's durations
 * include the time spent so far in the cell's current phase.
 */
export function cellRowOf(
  execution: Readonly<Execution>,
  status: CellView['status'],
  at: number,
  refused: HostRefusalCodes,
): CellRow {
  const steps = execution.steps.slice();
  if (status === 'running') {
    // Once a cell has started, its step durations are reported only when it ends. Until then, count
    // the elapsed time, minus suspensions, as run time.
    const stoodMs = totalSuspendedMs(execution, at);
    if (execution.state !== 'replying')
      steps[CELL_STEP_INDEX.run]! += at - execution.executedAt - stoodMs;
    steps[CELL_STEP_INDEX.suspended]! += stoodMs;
  } else if (status === 'waiting') enterStep({ ...execution, steps }, CELL_STEP_INDEX.queue, at);
  // Explicit fields are faster than a spread, and this runs for every cell of a journal.
  return {
    session: execution.session,
    cell: execution.cell,
    status,
    reason: execution.reason,
    submittedAt: execution.submittedAt,
    endedAt: status === 'waiting' || status === 'running' ? -1 : at,
    gpuMillis: execution.need.gpuMillis,
    need: execution.need,
    host: execution.ranOn,
    migrations: execution.migrations,
    attempt: execution.attempt,
    steps,
    refused,
  };
}

/** What the gateway has recorded of a notebook's first unanswered cell. */
export interface CellProgressOnHost {
  readonly cell: GatewayKernelFacts['cell'];
  /** when the host last finished preparing a cell of the notebook, on the scheduler's clock */
  readonly preparedAt: number;
}

/** The row of a cell that has not ended. */
export function unfinishedCellRow(
  execution: Readonly<Execution>,
  at: number,
  refused: HostRefusalCodes,
  { cell, preparedAt }: CellProgressOnHost,
): CellRow {
  const state = cellState(schedulerCellStatusOf(execution), cell);
  const isStarted = hasRunInProgress(execution) || execution.state === 'replying';
  const row = cellRowOf(execution, isStarted ? 'running' : 'waiting', at, refused);
  const isPreparing = cell?.number === row.cell && cell.stage === 'preparing';
  const steps = [...row.steps];
  if (hasRunInProgress(execution)) {
    // The scheduler learns only at the cell's end how much of its run was preparation.
    const preparedMs = (isPreparing ? at : preparedAt) - execution.executedAt;
    const ms = Math.max(0, Math.min(preparedMs, steps[CELL_STEP_INDEX.run]!));
    steps[row.gpuMillis > 0 ? CELL_STEP_INDEX.device_load : CELL_STEP_INDEX.state_read]! += ms;
    steps[CELL_STEP_INDEX.run]! -= ms;
  }
  return { ...row, state, steps, status: state.is === 'running' ? 'running' : 'waiting' };
}

/** The scheduler counts an aborted cell's run as a delay. The pages show it as a run. */
export function isAbortedCellRow({ status }: CellRow): boolean {
  return status === 'aborted';
}

function stepsIn(row: CellRow): CellView['steps'] {
  return CELL_STEPS.flatMap((step, index) => {
    const ms = row.steps[index]!;
    return ms > 0 ? [{ step: step === 'lost' && isAbortedCellRow(row) ? 'run' : step, ms }] : [];
  });
}

/** How a journal part's numbers and times are shown. */
export interface CellViewContext {
  readonly epochMs: number;
  /** id of the cell's notebook */
  readonly notebook: string;
  readonly hostName: (host: number) => string;
}

export function cellViewOf(
  row: CellRow,
  { epochMs, notebook, hostName }: CellViewContext,
): CellView {
  const { cell, status, reason, migrations, attempt, state, outcome } = row;
  return {
    cell,
    state,
    outcome,
    status,
    reason,
    migrations,
    attempt,
    notebook,
    submittedAt: epochMs + row.submittedAt,
    endedAt: row.endedAt === -1 ? -1 : epochMs + row.endedAt,
    gpus: row.gpuMillis / 1000,
    host: hostName(row.host),
    steps: stepsIn(row),
    refusals: refusalsIn(row.refused, hostName),
  };
}

/** The name of a host in a journal part; '' for no host. */
export function hostNameIn(names: ReadonlyMap<number, string> | undefined, host: number): string {
  return host === -1 ? '' : (names?.get(host) ?? `host ${host}`);
}
