// time-limit: 600 s
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { State } from '../core/books/state.ts';
import type { Effect } from '../core/effects.ts';
import type { Event } from '../core/events.ts';
import { tctOf } from '../core/record/cell-row.ts';
import { Engine, type Observer } from '../sim/engine.ts';
import { AgentBooks } from './agent-books.ts';
import { type RandomRun, randomCardRun, randomGangRun, randomRun } from './random-run.ts';
import { FIRST_SEED, seedCount } from './seeds.ts';

/** No run of this size comes near it: more is a loop that does not end. */
const MOST_EVENTS = 200_000;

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

function run({ trace, policy, config }: RandomRun): void {
  const client = new Client();
  const engine = new Engine(trace, policy, config, client, { check: true, facts: true });
  while (engine.advance(1_000, Number.POSITIVE_INFINITY)) {
    assert.ok(engine.events < MOST_EVENTS, `still going on after ${engine.events} events`);
  }
  checkDrained(engine.core.state);
  assert.is(client.answered.size, trace.cells.count, 'a cell was never answered');
}

/** No cell is rejected, and the agents' books would do as the scheduler has assumed. */
function runWithAgents({ trace, policy, config }: RandomRun): void {
  const agents = new AgentBooks(config);
  const engine = new Engine(trace, policy, config, agents, { check: true });
  agents.watch(engine.core.state);
  assert.not.ok(engine.advance(MOST_EVENTS, Number.POSITIVE_INFINITY), 'the run does not end');
  checkDrained(engine.core.state);
}

function checkDrained(state: State): void {
  const { totals } = state;
  assert.is(state.queue.size, 0, 'executions wait for GPUs');
  assert.equal(state.placementQueue, [], 'kernels wait for hosts');
  assert.is(totals.sessionsOpen, 0, 'a session is open');
  for (const execution of state.executions.slots) assert.is(execution.state, 'done');
  assert.is(totals.running, 0);
  assert.is(totals.standbyReplicas, 0);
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

for (const [kind, draw, play, count] of [
  ['runs', randomRun, run, seedCount(500)],
  ['runs with jobs over several hosts', randomGangRun, run, seedCount(200)],
  ['runs with pinned kernels on crowded cards', randomCardRun, runWithAgents, seedCount(200)],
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

test.run();
