// time-limit: 600 s

import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { Effect } from '../core/effects.ts';
import type { Event } from '../core/events.ts';
import { tctOf } from '../core/record/cell-row.ts';
import { isUnderWay, STEP } from '../core/state/execution.ts';
import type { State } from '../core/state/state.ts';
import { Engine, type Observer } from '../sim/engine.ts';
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
import { FIRST_SEED, seedCount } from './seeds.ts';
import { markBackground } from './sim/fair-share-kit.ts';
import { markCells, takeGpusOnDemand } from './sim/live-cells.ts';
import { SuspensionsServe } from './support/suspensions-serve.ts';

/** No run of this size comes near it: more is a loop that does not end. */
const MAX_EVENTS = 200_000;
/** Under frequent GPU faults, a cell that needs a whole host can wait for days. */
const LONGEST_RUN_MS = 7 * 24 * 3_600_000;

let suspensions = 0;

/** Checks what a client sees: each cell answered once, and its delays add up. */
class Client implements Observer {
  readonly answered = new Set<string>();

  before(): void {}

  after(event: Event, effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.kind !== 'reply') continue;
      const { session, cell, execution } = effect;
      const name = `session ${session} cell ${cell}`;
      assert.not.ok(this.answered.has(`${session}/${cell}`), `${name} is answered twice`);
      this.answered.add(`${session}/${cell}`);
      const tct = event.at - execution.submittedAt;
      assert.is(tctOf(execution), tct, `${name}: steps ${execution.steps} do not add up to ${tct}`);
      for (const ms of execution.steps) assert.ok(ms >= 0, `${name}: steps ${execution.steps}`);
    }
  }
}

/** Fails a run that does not end. The autoscaler's periodic timer alone is no sign of that. */
function checkBounded({ events, core }: Engine, { scaleIntervalMs }: RandomRun['config']): void {
  const ticks = Math.min(core.state.now, LONGEST_RUN_MS) / scaleIntervalMs;
  assert.ok(events - ticks < MAX_EVENTS, `still going on after ${events} events`);
}

function run({ trace, policy, config }: RandomRun): void {
  const client = new Client();
  const engine = new Engine(trace, policy, config, client, { check: true, facts: true });
  while (engine.advance(1_000, Number.POSITIVE_INFINITY)) checkBounded(engine, config);
  checkDrained(engine.core.state);
  assert.is(client.answered.size, trace.cells.count, 'a cell was never answered');
}

/** No cell is rejected, and the agents' ledgers would do as the scheduler has assumed. */
function runWithAgents({ trace, policy, config }: RandomRun): void {
  const agents = new AgentLedgers(config);
  const engine = new Engine(trace, policy, config, agents, { check: true });
  agents.watch(engine.core.state);
  assert.not.ok(engine.advance(MAX_EVENTS, Number.POSITIVE_INFINITY), 'the run does not end');
  checkDrained(engine.core.state);
}

/** Some cells are background ones, and users interrupt and drain. No work is lost or done twice. */
function runWithFairShare(
  { trace, policy, config }: RandomRun,
  prepare?: (engine: Engine) => void,
): void {
  const serving = new SuspensionsServe();
  const client = new Client();
  const after = (event: Event, effects: readonly Effect[]): void => {
    client.after(event, effects);
    if (event.at > 0) serving.after(engine.core.state, event, effects);
    for (const effect of effects) {
      if (effect.kind !== 'reply' || effect.status !== 'completed') continue;
      const durationMs =
        trace.cells.durationMs[trace.sessions.firstCell[effect.session]! + effect.cell];
      const { steps, slowedMs } = effect.execution;
      // The end of a slowed run and its slowdown are rounded separately.
      const roundingMs = config.gpuSharing === 'none' ? 0 : 1;
      const errorMs = Math.abs(steps[STEP.run]! - slowedMs - durationMs!);
      assert.ok(errorMs <= roundingMs, `session ${effect.session}: run time is off by ${errorMs}`);
      suspensions += effect.execution.suspensions;
    }
  };
  const engine: Engine = new Engine(
    trace,
    policy,
    config,
    { before() {}, after },
    { check: true, facts: true },
  );
  prepare?.(engine);
  markBackground(engine, (session, cell) => (session + cell + config.seed) % 5 === 0);
  const dice = new Dice(config.seed);
  const { state } = engine.core;
  while (engine.advance(dice.between(1, 40), Number.POSITIVE_INFINITY)) {
    checkBounded(engine, config);
    const prompting = state.executions.slots.findLast(isUnderWay);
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
  assert.is(client.answered.size, trace.cells.count, 'a cell was never answered');
  for (const { charged } of state.shares.values()) assert.ok(charged < 1e-6, 'a user is charged');
}

/** Cells take GPUs on demand. Some notebooks ask for whole GPUs, and some are jobs. */
function runAsNewSite(drawn: RandomRun): void {
  runWithFairShare(drawn, (engine) => {
    takeGpusOnDemand(engine);
    markCells(engine, ({ session }) => {
      const dice = new Dice(100 * drawn.config.seed + session);
      return { wholeGpus: dice.chance(25), isJob: dice.chance(15) };
    });
  });
}

function checkDrained(state: State): void {
  const { totals } = state;
  assert.is(state.queue.size, 0, 'executions wait for GPUs');
  assert.equal(state.placementQueue, [], 'kernels wait for hosts');
  assert.is(totals.sessionsOpen, 0, 'a session is open');
  for (const execution of state.executions.slots) assert.is(execution.state, 'done');
  assert.is(totals.running, 0);
  assert.is(totals.standbyReplicas, 0);
  assert.is(state.reservedGpus, 0, 'a GPU is reserved for nobody');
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

/** A new site gets as many runs as all other kinds together. */
const SEEDS = seedCount(700, 100);

for (const [kind, draw, play, count] of [
  ['runs', randomRun, run, Math.ceil((SEEDS * 3) / 7)],
  ['runs with jobs over several hosts', randomGangRun, run, Math.ceil(SEEDS / 7)],
  ['runs with pinned kernels on crowded cards', randomGpuRun, runWithAgents, Math.ceil(SEEDS / 7)],
  ['runs in which users take turns', randomFairShareRun, runWithFairShare, Math.ceil(SEEDS / 7)],
  ['runs on shared GPUs', randomSharingRun, runWithFairShare, Math.ceil(SEEDS / 7)],
  ['runs of a new site', randomNewSiteRun, runAsNewSite, SEEDS],
] as const)
  test(`${count} random ${kind} from seed ${FIRST_SEED}`, () => {
    const failures: string[] = [];
    for (let seed = FIRST_SEED; seed < FIRST_SEED + count && failures.length < 10; seed++) {
      const drawn = draw(seed);
      try {
        play(drawn);
      } catch (error) {
        const { name } = drawn.policy;
        const text = process.env['NBOS_SEED'] ? (error as Error).stack : (error as Error).message;
        failures.push(`NBOS_SEED=${seed} npx tsx test/swarm.slow.test.ts  # ${name}: ${text}`);
        if (process.env['NBOS_SEED']) console.log(JSON.stringify(drawn.config));
      }
    }
    assert.is(failures.join('\n'), '');
  });

test('cells that wait for days for a host without a faulty GPU are answered', () =>
  run(randomRun(301167)));

test('a kernel that was refused for a full queue asks for a host again', () =>
  run(randomRun(400057)));

test('no host is started for a cell whose kernel is too large for it', () =>
  run(randomRun(303617)));

test('a parked process moves rather than park a neighbour whose cell runs', () =>
  runWithAgents(randomGpuRun(100190)));

test('a parked process that cannot move restarts rather than park such a neighbour', () =>
  runWithAgents(randomGpuRun(300072)));

test('an idle process restarts rather than such a neighbour is parked', () => {
  for (const seed of [300229, 300308]) runWithAgents(randomGpuRun(seed));
});

test('the runs with turns have suspended cells', () => {
  assert.ok(suspensions > 0 || process.env['NBOS_SEED'] !== undefined);
});

test.run();
