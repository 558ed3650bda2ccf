import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { newTrackedProcess } from '../../core/gpus/process-tracking.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import { type Execution, newExecution } from '../../core/state/execution.ts';
import { defaultResourcesForGpus, ZERO_RESOURCES } from '../../core/state/resources.ts';
import { newSession, type ReplicaState, type Session } from '../../core/state/session.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import { newFairShareState } from '../../core/state/user-fair-share.ts';
import {
  type CellOrJobEndFacts,
  type CellOrJobOutcome,
  cellOrJobOutcomeOf,
  isFailureOutcome,
} from '../../core/status/cell-or-job-outcome.ts';
import {
  activeCellStatus,
  countStates,
  type GatewayKernelFacts,
  isNotebookStalled,
  kernelFactsFromScheduler,
  notebookState,
  type SchedulerCellStatus,
  schedulerCellStatusOf,
} from '../../core/status/notebook-state.ts';
import {
  notebookStateText,
  outcomeLabel,
  outcomeText,
  outcomeVerbPhrase,
  stateLabel,
  stateTotalsOf,
} from '../../core/status/state-labels.ts';
import { isHostWaitCause, isPauseCause, isShortage } from '../../core/status/wait-causes.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';

function assertOutcomes(cases: readonly (readonly [CellOrJobEndFacts, string])[]): void {
  for (const [ending, text] of cases)
    assert.is(outcomeText(cellOrJobOutcomeOf(ending)), text, JSON.stringify(ending));
}

test("a cell's reply says whether it succeeded, failed or was interrupted", () => {
  assertOutcomes([
    [{ kind: 'reply', error: undefined }, 'succeeded'],
    [{ kind: 'reply', error: 'ValueError' }, 'failed with ValueError'],
    [{ kind: 'reply', error: '' }, 'failed'],
    [{ kind: 'reply', error: 'constructor' }, 'failed with constructor'],
    [{ kind: 'reply', error: 'KeyboardInterrupt' }, 'interrupted'],
    [{ kind: 'reply', error: 'ServerStopped' }, 'stopped by a stop of the server'],
  ]);
});

test('a cell without a reply never succeeds, and is stopped only if it had begun', () => {
  const cases = [
    ['executor-died', 'lost', 'lost'],
    ['host-lost', 'lost', 'lost'],
    ['fenced', 'lost', 'lost'],
    ['interrupted', 'interrupted', 'interrupted'],
    ['stop-on-error', 'cancelled', 'cancelled'],
    ['kernel-restarted', 'stopped by a restart of its kernel', 'cancelled'],
    ['kernel-closed', 'stopped by a shutdown of its kernel', 'cancelled'],
    ['rejected', 'rejected', 'rejected'],
    ['drained', 'rejected', 'rejected'],
    ['of a later release', 'unknown', 'unknown'],
  ] as const;
  for (const [reason, begun, unbegun] of cases)
    assertOutcomes([
      [{ kind: 'abort', reason, hasBegun: true }, begun],
      [{ kind: 'abort', reason, hasBegun: false }, unbegun],
    ]);
});

test("a job's outcome names its cause before its exit code", () => {
  const job = (state: string, cause: string | null, exitCode: number | null) =>
    ({ kind: 'job', state, cause, exitCode }) as const;
  assertOutcomes([
    [job('succeeded', null, 0), 'succeeded'],
    [job('cancelled', 'time-limit', 143), 'cancelled'],
    [job('failed', null, 3), 'failed with exit code 3'],
    [job('failed', null, 0), 'failed with exit code 0'],
    [job('failed', null, null), 'failed'],
    [job('failed', 'time-limit', 143), 'stopped at its time limit'],
    [job('failed', 'memory', 137), 'stopped for lack of memory'],
    [job('failed', 'host-lost', null), 'lost'],
  ]);
});

test("the scheduler's reply proves success only in a simulation", () => {
  const cases = [
    ['completed', 'immediate', 'succeeded', 'unknown'],
    ['rejected', 'rejected-queue-full', 'rejected', 'rejected'],
    ['aborted', 'aborted-cancelled', 'cancelled', 'cancelled'],
    ['aborted', 'aborted-executor-lost', 'lost', 'stopped'],
  ] as const;
  for (const [status, reason, simulated, live] of cases)
    assertOutcomes([
      [{ kind: 'decision', status, reason, isSimulated: true }, simulated],
      [{ kind: 'decision', status, reason, isSimulated: false }, live],
    ]);
});

test("each outcome has its own words, and a user's own interrupt is no failure", () => {
  const cases: [CellOrJobOutcome['is'], string, boolean][] = [
    ['succeeded', 'succeeded', false],
    ['interrupted', 'was interrupted', false],
    ['cancelled', 'was cancelled', false],
    ['unknown', 'ended with an unknown outcome', false],
    ['failed', 'failed', true],
    ['stopped', 'was stopped', true],
    ['lost', 'was lost', true],
    ['rejected', 'was rejected', true],
  ];
  for (const [is, phrase, isFailure] of cases) {
    const outcome = { is };
    const words = [outcomeLabel(outcome), outcomeVerbPhrase(outcome), isFailureOutcome(outcome)];
    assert.equal(words, [is, phrase, isFailure]);
  }
  assert.is(
    outcomeVerbPhrase({ is: 'stopped', by: 'time-limit' }),
    'was stopped at its time limit',
  );
});

const RUNNING: SchedulerCellStatus = { number: 4, stage: 'running', hasGpus: true };

function stateOf(kernel: Partial<GatewayKernelFacts>, cell?: Partial<SchedulerCellStatus>): string {
  return notebookStateText(
    notebookState({ life: 'awake', ...kernel }, cell && { ...RUNNING, ...cell }),
  );
}

test("without a cell, a notebook's state is that of its kernel", () => {
  assert.is(stateOf({}), 'idle');
  assert.is(stateOf({ isParked: true }), 'parked');
  assert.is(stateOf({ life: 'starting' }), 'starting');
  assert.is(stateOf({ life: 'falling-asleep' }), 'hibernating, saving its variables');
  assert.is(stateOf({ life: 'asleep', isParked: true }), 'hibernated');
  assert.is(stateOf({ life: 'unknown' }), 'unknown');
  assert.is(stateOf({ isJob: true }), 'waiting for its turn');
});

test('a shutdown or an outage hides a running cell, but a hibernation does not', () => {
  assert.is(stateOf({ life: 'closed' }, {}), 'closed');
  assert.is(stateOf({ life: 'closing' }, {}), 'shutting down, saving its variables');
  assert.is(stateOf({ life: 'host-away' }, {}), 'waiting for its host');
  assert.is(stateOf({ life: 'no-majority' }, {}), 'waiting for its replicas');
  assert.is(stateOf({ life: 'asleep' }, { stage: 'kernel-wait' }), 'waiting for its kernel');
  assert.is(stateOf({ isJob: true }, {}), 'running');
});

test("a cell's stage in the scheduler says what it waits for", () => {
  for (const stage of ['new', 'kernel-wait', 'container-wait'] as const)
    assert.is(stateOf({}, { stage }), 'waiting for its kernel');
  assert.is(stateOf({}, { stage: 'gpu-wait' }), 'waiting for GPUs');
  assert.is(stateOf({}, { stage: 'gpu-wait', hasGpus: false }), 'waiting for cores or RAM');
  assert.is(
    stateOf({}, { stage: 'gpu-wait', hasGpus: false, lacksHosts: true }),
    'waiting for a host',
  );
  assert.is(stateOf({}, { stage: 'quota-wait' }), 'waiting for GPU quota');
  for (const stage of ['suspending', 'suspended'] as const)
    assert.is(stateOf({}, { stage }), 'suspended');
  assert.is(stateOf({}, { stage: 'replying' }), 'running');
});

test('a paused cell does not run until its host has resumed it', () => {
  assert.is(stateOf({}, { pause: 'other-work' }), 'suspended');
  assert.is(stateOf({}, { pause: 'memory' }), 'waiting for GPU memory');
  assert.is(stateOf({}, { pause: 'gpus' }), 'waiting for GPUs');
});

test('a cell that the scheduler has started waits while its host prepares that same cell', () => {
  const preparing = { cell: { number: 4, stage: 'preparing' } } as const;
  assert.is(stateOf(preparing, {}), 'waiting for its GPU');
  assert.is(stateOf(preparing, { hasGpus: false }), 'waiting for its kernel');
  assert.is(stateOf(preparing, { number: 5 }), 'running');
  assert.is(stateOf({ cell: { number: 4, stage: 'making-room' } }, {}), 'waiting for GPU memory');
});

test('a cell that only the gateway knows runs or waits for its kernel', () => {
  assert.is(stateOf({ cell: { number: 0, stage: 'running' } }), 'running');
  assert.is(stateOf({ cell: { number: 0, stage: 'queued' } }), 'waiting for its kernel');
});

test('only waiting and suspended notebooks are stalled', () => {
  assert.ok(
    isNotebookStalled({ is: 'waiting', for: 'gpus' }) && isNotebookStalled({ is: 'suspended' }),
  );
  for (const is of ['running', 'starting', 'idle', 'parked', 'hibernated'] as const)
    assert.not(isNotebookStalled({ is }), is);
});

function pausedCell(more: Partial<Execution>, awaitedMb?: number): Execution {
  const turn = { ...newFairShareState(false), pause: { since: 0, devices: 1 }, awaitedMb };
  const need = defaultResourcesForGpus(1000);
  return { ...newExecution(0), cell: 4, state: 'suspended', need, turn, ...more };
}

test('schedulerCellStatusOf tells the three kinds of pause apart', () => {
  const pauseOf = (...cell: Parameters<typeof pausedCell>) =>
    schedulerCellStatusOf(pausedCell(...cell)).pause;
  assert.is(pauseOf({ reason: 'suspended' }), 'other-work');
  assert.is(pauseOf({ reason: 'suspended' }, 500), 'memory');
  assert.is(pauseOf({ reason: 'waited-for-memory' }), 'memory');
  assert.is(pauseOf({ reason: 'waited-for-memory', state: 'suspending' }), 'other-work');
  assert.is(pauseOf({ reason: 'needed-gpus' }), 'gpus');
  const plain = pausedCell({ state: 'running', turn: undefined });
  assert.equal(schedulerCellStatusOf(plain), RUNNING);
  assert.is(schedulerCellStatusOf({ ...plain, need: ZERO_RESOURCES }).hasGpus, false);
});

/** A scheduler with one host, and a session with one replica on it. */
function withSession(policy: string, replica: ReplicaState): [SchedulerState, Session] {
  const config = buildRunConfig(POLICIES[policy]!, { hosts: 1, replicas: 1, fixed: true });
  const core = SchedulerCore.create(config, POLICIES[policy]!);
  core.step({ kind: 'cluster-started', at: 0 });
  core.step({ kind: 'host-up', at: 0, host: 0 });
  const session = newSession(0, ZERO_RESOURCES, '', 0, 1);
  session.kernel = 'placed';
  session.replicas = [{ container: 0, host: 0, state: replica, devices: 0, sharedDevice: -1 }];
  core.state.sessions[0] = session;
  return [core.state, session];
}

test('activeCellStatus describes the first cell, and says when no host is in service', () => {
  const [state, session] = withSession('shared', 'ready');
  assert.is(activeCellStatus(state, 0), undefined);
  state.executions.slots.push(pausedCell({ state: 'running', turn: undefined }));
  session.active = 0;
  assert.equal(activeCellStatus(state, 0), RUNNING);
  state.up.length = 0;
  assert.equal(activeCellStatus(state, 0), { ...RUNNING, lacksHosts: true });
});

test('a kernel without processes is hibernated in a simulation, and unknown in an old journal', () => {
  const lifeOf = (replica: ReplicaState, isSimulated: boolean, policy = 'shared') =>
    kernelFactsFromScheduler(...withSession(policy, replica), isSimulated).life;
  assert.equal([lifeOf('ready', true), lifeOf('starting', true)], ['awake', 'starting']);
  assert.equal([lifeOf('recovering', true), lifeOf('recovering', false)], ['asleep', 'unknown']);
  assert.is(lifeOf('recovering', true, 'batch-fcfs'), 'awake');
  const [state, session] = withSession('shared', 'ready');
  const stopped: Session = { ...session, kernel: 'idle', replicas: [] };
  assert.is(kernelFactsFromScheduler(state, stopped, true).life, 'asleep');
  assert.is(kernelFactsFromScheduler(state, { ...session, replicas: [] }, true).life, 'starting');
});

test("a kernel is parked only if its own process is, not a neighbour's", () => {
  const [state, session] = withSession('shared', 'ready');
  const { processes } = state.hosts[0]!;
  processes.push(
    { ...newTrackedProcess(1, 1), state: 'parked' },
    { ...newTrackedProcess(0, 0), state: 'resident' },
  );
  assert.equal(kernelFactsFromScheduler(state, session, true), { life: 'awake' });
  processes[1]!.state = 'parked';
  assert.equal(kernelFactsFromScheduler(state, session, true), { life: 'awake', isParked: true });
});

test('labels give the number of GPUs only for a wait for GPUs, and totals keep their order', () => {
  assert.is(stateLabel({ is: 'waiting', for: 'gpus' }, 2), 'Waiting for 2 GPUs');
  assert.is(stateLabel({ is: 'waiting', for: 'quota' }, 2), 'Waiting for GPU quota');
  const counts = countStates([{ is: 'idle' }, { is: 'running' }, { is: 'idle' }]);
  assert.equal(stateTotalsOf(counts, ['waiting']), [
    { count: 1, word: 'running' },
    { count: 0, word: 'waiting' },
    { count: 2, word: 'idle' },
  ]);
});

test('a cause of waiting is a pause, a wait on the host or a shortage, but never two of them', () => {
  const kindsOf = (cause: string) =>
    [isPauseCause, isHostWaitCause, isShortage].filter((is) => is(cause));
  for (const cause of ['suspended', 'waited-for-memory', 'needed-gpus'])
    assert.equal(kindsOf(cause), [isPauseCause]);
  for (const cause of ['saving', 'preparing']) assert.equal(kindsOf(cause), [isHostWaitCause]);
  for (const lacked of ['gpus', 'cores', 'ram', 'own-card'])
    assert.equal(kindsOf(`waited-for-${lacked}`), [isShortage]);
  for (const cause of ['', 'kernel-busy', 'toString']) assert.equal(kindsOf(cause), []);
});

test.run();
