// time-limit: 900 s
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import { hostRefusalOf } from '../../core/hosts/replica-admission.ts';
import { whyCannotMoveToHost } from '../../core/kernels/migrations.ts';
import { POLICIES } from '../../core/policies/index.ts';
import type { Policy } from '../../core/policies/policy.ts';
import type { SchedulerCore } from '../../core/scheduler.ts';
import { type Execution, hasRunInProgress } from '../../core/state/execution.ts';
import { SimulationEngine, type SimulationObserver } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { synthesize } from '../../traces/synthesize/index.ts';
import { FIRST_SEED, seedCount } from '../support/seeds.ts';
import { Dice } from './random-run.ts';

const HOUR_MS = 3_600_000;
const COUNT = seedCount(15);
/** Invariants cost a pass over all state: they are checked between slices of so many events. */
const SLICE = 400;

/** Half a day of 40 notebooks on hosts that fail often, with an operator who moves and drains. */
function heavyRun(policy: Policy, seed: number, observer: SimulationObserver): SimulationEngine {
  const dice = new Dice(seed);
  const hosts = dice.of([1, 3, 12, 12]);
  const faults = {
    hostLossPerDay: 20,
    containerCrashPerDay: 50,
    containerFailureShare: 0.3,
    deviceExcludedPerDay: 5,
    scaleOutFailureShare: 0.1,
    yieldShare: 0.05,
  };
  const replicas = policy.replicated ? dice.of([1, 3, 3, 5]) : 1;
  const shape = { hosts: Math.max(hosts, replicas), fixed: dice.chance(20) };
  const config = buildRunConfig(policy, { ...faults, ...shape, replicas, seed });
  const trace = synthesize({ profile: 'adobe-15s', sessions: 40, hours: 12, seed });
  return new SimulationEngine(trace, policy, config, observer);
}

/** What an operator may do at any time; a host that is lost or released is left alone. */
function operate(engine: SimulationEngine, dice: Dice): void {
  const { state } = engine.core;
  const at = state.now;
  const host = dice.between(0, Math.max(0, state.hosts.length - 1));
  const session = dice.between(0, Math.max(0, state.sessions.length - 1));
  for (const { id, isSuspect } of [...state.hosts])
    if (isSuspect) engine.dispatch({ kind: 'host-suspected', at, host: id, on: false });
  const kind = dice.between(0, 5);
  if (kind === 0) engine.dispatch({ kind: 'drain-requested', at, host, on: dice.chance(60) });
  else if (kind === 1)
    engine.dispatch({ kind: 'move-requested', at, session, replica: dice.between(0, 4), host: -1 });
  else if (kind === 2)
    engine.dispatch({ kind: 'move-requested', at, session, replica: dice.between(0, 4), host });
  else if (kind === 3) engine.dispatch({ kind: 'host-suspected', at, host, on: true });
  else if (kind === 4) engine.dispatch({ kind: 'kernel-stored', at, session, on: dice.chance(60) });
}

const NOBODY: SimulationObserver = { before: () => undefined, after: () => undefined };

for (const policy of Object.values(POLICIES)) {
  test(`${policy.name}: ${COUNT} half days of heavy faults from seed ${FIRST_SEED}`, () => {
    const failures: string[] = [];
    for (let seed = FIRST_SEED; seed < FIRST_SEED + COUNT && failures.length < 5; seed++) {
      try {
        const engine = heavyRun(policy, seed, NOBODY);
        const dice = new Dice(seed + 1_000_000);
        while (engine.advance(SLICE, 2 * 24 * HOUR_MS)) {
          engine.core.check();
          if (dice.chance(20)) operate(engine, dice);
        }
        engine.core.check();
      } catch (error) {
        const text = process.env['NBOS_SEED'] ? (error as Error).stack : (error as Error).message;
        failures.push(
          `NBOS_SEED=${seed} node test/core/long-runs.slow.test.ts  # ${policy.name}: ${text}`,
        );
      }
    }
    assert.is(failures.join('\n'), '');
  });
}

/** Finds a cell that starts on a silent host, or while its kernel's last one may run on one. */
class SilentRuns implements SimulationObserver {
  core: SchedulerCore | undefined;
  readonly faults: string[] = [];
  met = 0;

  before(): void {}

  after(_: SchedulerEvent, effects: readonly SchedulerEffect[]): void {
    if (this.core === undefined) return;
    const { hosts, executions } = this.core.state;
    const silent = executions.slots.filter(
      (each) => hasRunInProgress(each) && hosts[each.host]?.isSuspect,
    );
    this.met += silent.length;
    for (const effect of effects) {
      if (effect.kind !== 'execute') continue;
      const isBeside = ({ session, slot }: Execution): boolean =>
        session === effect.session && slot !== effect.execution;
      if (silent.some(isBeside)) this.faults.push(`a second cell of session ${effect.session}`);
    }
  }
}

test('while hosts are silent for long, no kernel gets a second running cell', () => {
  const observer = new SilentRuns();
  for (const policy of Object.values(POLICIES).filter(({ replicated }) => replicated))
    for (let seed = FIRST_SEED; seed < FIRST_SEED + Math.ceil(COUNT / 5); seed++) {
      const engine = heavyRun(policy, seed, observer);
      const dice = new Dice(seed);
      const { state } = engine.core;
      observer.core = engine.core;
      for (let slices = 0; slices < 100 && engine.advance(50, 24 * HOUR_MS); slices++) {
        engine.core.check();
        const host = dice.of([0, ...state.up]);
        engine.dispatch({ kind: 'host-suspected', at: state.now, host, on: dice.chance(40) });
      }
      assert.equal(observer.faults, [], `NBOS_SEED=${seed} ${policy.name}`);
    }
  assert.ok(observer.met > 0, 'no cell ran on a silent host');
});

/** Every question that commands and pages ask of the scheduler. */
function askEverything({ state }: SchedulerCore): void {
  for (const session of state.sessions) {
    if (session === undefined || session.state === 'closed') continue;
    for (const replica of session.replicas.keys())
      for (const host of [-1, 0, 1, 2]) whyCannotMoveToHost(state, session, replica, host);
    const execution = state.executions.slots[session.active];
    if (execution === undefined) continue;
    for (const host of state.hosts) hostRefusalOf(state, host, session, execution, true);
  }
}

test('querying the scheduler between events does not change its later decisions', () => {
  const effectsOf = (policy: Policy, seed: number, asks: boolean): string[] => {
    const lines: string[] = [];
    const after = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
      const plain = effects.map((effect) => ({ ...effect, execution: undefined }));
      lines.push(`${event.at} ${event.kind} ${JSON.stringify(plain)}`);
    };
    const engine = heavyRun(policy, seed, { before: () => undefined, after });
    for (let events = 0; events < 6_000 && engine.advance(1, 24 * HOUR_MS); events++)
      if (asks) askEverything(engine.core);
    return lines;
  };
  for (const policy of Object.values(POLICIES))
    for (const seed of [1, 2])
      assert.equal(effectsOf(policy, seed, true), effectsOf(policy, seed, false), policy.name);
});

/** The longest time that one and the same cell, or kernel, was first in its queue. */
class LongestHead implements SimulationObserver {
  cellMs = 0;
  kernelMs = 0;
  private cell = { id: -1, since: 0 };
  private kernel = { id: -1, since: 0 };
  core: SchedulerCore | undefined;

  before(): void {}

  after({ at }: SchedulerEvent): void {
    const state = this.core?.state;
    if (state === undefined) return;
    const cell = state.queue.oldest()?.id ?? -1;
    if (cell !== this.cell.id) this.cell = { id: cell, since: at };
    const kernel = state.placementQueue.oldest()?.id ?? -1;
    if (kernel !== this.kernel.id) this.kernel = { id: kernel, since: at };
    if (cell !== -1) this.cellMs = Math.max(this.cellMs, at - this.cell.since);
    if (kernel !== -1) this.kernelMs = Math.max(this.kernelMs, at - this.kernel.since);
  }
}

// Whoever is first may reserve one host more for each `starvationMs`, so all of them in the end:
// then the longest run, or the longest session, is all that is left to wait for.
test('on a crowded cluster, the head of the queue is served within a bounded time', () => {
  const hosts = 4;
  const starvationMs = 60_000;
  for (const policy of Object.values(POLICIES)) {
    for (const seed of [1, 2, 3]) {
      const trace = synthesize({ profile: 'adobe-15s', sessions: 40, hours: 12, seed });
      const config = buildRunConfig(policy, {
        hosts,
        fixed: true,
        starvationMs,
        replicas: 1,
        seed,
      });
      const heads = new LongestHead();
      const engine = new SimulationEngine(trace, policy, config, heads);
      heads.core = engine.core;
      while (engine.advance(10_000, Number.POSITIVE_INFINITY));
      const { firstCell, startMs, endMs } = trace.sessions;
      const longestCell = Math.max(...trace.cells.durationMs);
      let longestSession = 0;
      for (let s = 0; s < firstCell.length - 1; s++)
        longestSession = Math.max(longestSession, endMs[s]! - startMs[s]!);
      const slack = (hosts + 1) * starvationMs + 10 * 60_000;
      const name = `${policy.name}, seed ${seed}`;
      assert.ok(
        heads.cellMs <= longestCell + slack,
        `${name}: a cell was first for ${heads.cellMs}`,
      );
      const max = 2 * longestSession + longestCell + slack;
      assert.ok(heads.kernelMs <= max, `${name}: a kernel was first for ${heads.kernelMs} ms`);
    }
  }
});

test.run();
