import * as assert from 'uvu/assert';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { taskCompletionMs } from '../../core/record/cells-csv-row.ts';
import { CELL_STEP_INDEX, hasRunInProgress } from '../../core/state/execution.ts';
import type { SchedulerState } from '../../core/state/state.ts';
import { SimulationEngine, type SimulationObserver } from '../../sim/engine.ts';
import { markBackground } from '../sim/fair-share-kit.ts';
import { markCells, takeGpusOnDemand } from '../sim/live-cells.ts';
import { SuspensionsServe } from '../support/suspensions-serve.ts';
import { AgentLedgers } from './agent-ledgers.ts';
import {
  Dice,
  type RandomRun,
  randomFairShareRun,
  randomGangRun,
  randomGpuRun,
  randomNewSiteRun,
  randomRun,
  randomSharingRun,
} from './random-run.ts';

/** No run of this size comes near it: more is a loop that does not end. */
const MAX_EVENTS = 200_000;
/** Under frequent GPU faults, a cell that needs a whole host can wait for days. */
const LONGEST_RUN_MS = 7 * 24 * 3_600_000;

/** Sees each step of a run. A run that is watched skips the costly checks of the invariants. */
export type Watcher = SimulationObserver['after'];

/** Counts over all runs of this process. */
export const counts = { suspensions: 0 };

function newEngine(
  { trace, policy, config }: RandomRun,
  observer: SimulationObserver,
  watch: Watcher | undefined,
): SimulationEngine {
  const options = { check: watch === undefined, facts: true };
  return new SimulationEngine(
    trace,
    policy,
    config,
    watch ? { before() {}, after: watch } : observer,
    options,
  );
}

/** Checks what a client sees: each cell answered once, and its delays add up. */
class Client implements SimulationObserver {
  readonly answered = new Set<string>();

  before(): void {}

  after(event: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== 'reply') continue;
      const { session, cell, execution } = effect;
      const name = `session ${session} cell ${cell}`;
      assert.not.ok(this.answered.has(`${session}/${cell}`), `${name} is answered twice`);
      this.answered.add(`${session}/${cell}`);
      const tct = event.at - execution.submittedAt;
      assert.is(
        taskCompletionMs(execution),
        tct,
        `${name}: steps ${execution.steps} do not add up to ${tct}`,
      );
      for (const ms of execution.steps) assert.ok(ms >= 0, `${name}: steps ${execution.steps}`);
    }
  }
}

/** Fails a run that does not end. The autoscaler's periodic timer alone is no sign of that. */
function checkBounded(
  { events, core }: SimulationEngine,
  { scaleIntervalMs }: RandomRun['config'],
): void {
  const ticks = Math.min(core.state.now, LONGEST_RUN_MS) / scaleIntervalMs;
  assert.ok(events - ticks < MAX_EVENTS, `still going on after ${events} events`);
}

export function run(drawn: RandomRun, watch?: Watcher): void {
  const { trace, config } = drawn;
  const client = new Client();
  const engine = newEngine(drawn, client, watch);
  while (engine.advance(1_000, Number.POSITIVE_INFINITY)) checkBounded(engine, config);
  checkDrained(engine.core.state);
  if (!watch) assert.is(client.answered.size, trace.cells.count, 'a cell was never answered');
}

/** No cell is rejected, and the agents' ledgers would do as the scheduler has assumed. */
export function runWithAgents(drawn: RandomRun, watch?: Watcher): void {
  const agents = new AgentLedgers(drawn.config);
  const engine = newEngine(drawn, agents, watch);
  agents.watch(engine.core.state);
  assert.not.ok(engine.advance(MAX_EVENTS, Number.POSITIVE_INFINITY), 'the run does not end');
  checkDrained(engine.core.state);
}

/** Some cells are background ones, and users interrupt and drain. No work is lost or done twice. */
export function runWithFairShare(
  drawn: RandomRun,
  watch?: Watcher,
  prepare?: (engine: SimulationEngine) => void,
): void {
  const { trace, config } = drawn;
  const serving = new SuspensionsServe();
  const client = new Client();
  const after = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    client.after(event, effects);
    if (event.at > 0) serving.after(engine.core.state, event, effects);
    for (const effect of effects) {
      if (effect.kind !== 'reply' || effect.status !== 'completed') continue;
      const durationMs =
        trace.cells.durationMs[trace.sessions.firstCell[effect.session]! + effect.cell];
      const { steps, slowedMs } = effect.execution;
      // The end of a slowed run and its slowdown are rounded separately.
      const roundingMs = config.gpuSharing === 'none' ? 0 : 1;
      const errorMs = Math.abs(steps[CELL_STEP_INDEX.run]! - slowedMs - durationMs!);
      assert.ok(errorMs <= roundingMs, `session ${effect.session}: run time is off by ${errorMs}`);
      counts.suspensions += effect.execution.suspensions;
    }
  };
  const engine: SimulationEngine = newEngine(drawn, { before() {}, after }, watch);
  prepare?.(engine);
  markBackground(engine, (session, cell) => (session + cell + config.seed) % 5 === 0);
  const dice = new Dice(config.seed);
  const { state } = engine.core;
  while (engine.advance(dice.between(1, 40), Number.POSITIVE_INFINITY)) {
    checkBounded(engine, config);
    const prompting = state.executions.slots.findLast(hasRunInProgress);
    if (prompting !== undefined && !state.inBatch && dice.chance(10)) {
      const on = prompting.turn?.prompt !== 'open';
      engine.dispatch({
        kind: 'cell-prompted',
        at: engine.heap.atMs,
        session: prompting.session,
        on,
      });
      if (state.inBatch) engine.dispatch({ kind: 'batch-ended', at: engine.heap.atMs });
    }
    const waiting = state.executions.slots.find((each) => each.state === 'suspended');
    if (waiting === undefined || state.inBatch || !dice.chance(10)) continue;
    const at = engine.heap.atMs;
    const { session, ranOn: host } = waiting;
    if (dice.chance(70)) engine.dispatch({ kind: 'cell-interrupted', at, session });
    else for (const on of [true, false]) engine.dispatch({ kind: 'drain-requested', at, host, on });
    if (state.inBatch) engine.dispatch({ kind: 'batch-ended', at });
  }
  checkDrained(state);
  if (!watch) assert.is(client.answered.size, trace.cells.count, 'a cell was never answered');
  for (const { charged } of state.shares.values()) assert.ok(charged < 1e-6, 'a user is charged');
}

/** Cells take GPUs on demand. Some notebooks ask for whole GPUs, and some are jobs. */
export function runAsNewSite(drawn: RandomRun, watch?: Watcher): void {
  runWithFairShare(drawn, watch, (engine) => {
    takeGpusOnDemand(engine);
    markCells(engine, ({ session }) => {
      const dice = new Dice(100 * drawn.config.seed + session);
      return { wholeGpus: dice.chance(25), isJob: dice.chance(15) };
    });
  });
}

function checkDrained(state: SchedulerState): void {
  const { totals } = state;
  assert.is(state.queue.size, 0, 'executions wait for GPUs');
  assert.is(state.placementQueue.size, 0, 'kernels wait for hosts');
  assert.is(totals.sessionsOpen, 0, 'a session is open');
  for (const execution of state.executions.slots) assert.is(execution.state, 'done');
  assert.is(totals.running, 0);
  assert.is(totals.standbyReplicas, 0);
  assert.is(state.nominees.length, 0, 'a GPU is reserved for nobody');
  assert.is(state.reservations, 0, 'a host is reserved for nobody');
  for (const key of ['allocated', 'bound', 'subscribed', 'demanded'] as const) {
    assert.is(totals[`${key}GpuMillis`], 0, `${key} GPUs are left`);
  }
  for (const container of state.containers.values()) {
    assert.is(container.role, 'pool', `container ${container.id} is left`);
    assert.is(state.hosts[container.host]!.state, 'up', `container ${container.id}: no host`);
  }
  assert.is(totals.hosts, state.up.length, 'hosts that are up');
  assert.ok(totals.boundGpuMs >= 0 && totals.allocatedGpuMs >= 0);
  assert.ok(totals.boundGpuMs <= totals.provisionedGpuMs, 'more bound than provisioned');
  assert.ok(totals.allocatedGpuMs <= totals.provisionedGpuMs, 'more allocated than provisioned');
}

/** Each kind of random run: its name, its draw, its player, and its number in a round of 15. */
export const KINDS = [
  ['runs', randomRun, run, 3],
  ['runs with jobs over several hosts', randomGangRun, run, 1],
  ['runs with pinned kernels on crowded GPUs', randomGpuRun, runWithAgents, 1],
  ['runs in which users take turns', randomFairShareRun, runWithFairShare, 1],
  ['runs on shared GPUs', randomSharingRun, runWithFairShare, 1],
  ['runs of a new site', randomNewSiteRun, runAsNewSite, 7],
] as const;
