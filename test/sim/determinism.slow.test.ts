// time-limit: 600 s
import { fork } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, extname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { SchedulerEffect } from '../../core/effects.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import type { Policy } from '../../core/policies/policy.ts';
import { REPORTS } from '../../core/record/columns.ts';
import { SchedulerCore } from '../../core/scheduler.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import las from '../core/policies/las.policy.ts';
import { type RandomRun, randomRun } from '../core/random-run.ts';
import { FIRST_SEED, seedCount } from '../support/seeds.ts';

const HERE = fileURLToPath(import.meta.url);
const MAX_EVENTS = 2_000_000;
const SEEDS = Array.from({ length: seedCount(60) }, (_, index) => FIRST_SEED + index);

function inAnotherProcess(seed: number, folder: string): Promise<number | null> {
  const program = join(dirname(HERE), `write-random-run${extname(HERE)}`);
  const child = fork(program, [String(seed), folder], { stdio: ['ignore', 2, 2, 'ipc'] });
  return new Promise((resolve) => child.on('exit', resolve));
}

test('the same seed writes the same bytes in two processes', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nbos-twice-'));
  try {
    for (const seed of [2, 21, 29]) {
      const [one, two] = [join(folder, `${seed}-1`), join(folder, `${seed}-2`)];
      assert.equal(await Promise.all([one, two].map((to) => inAnotherProcess(seed, to))), [0, 0]);
      for (const name of Object.keys(REPORTS)) {
        const first = readFileSync(join(one, name));
        assert.ok(first.length > 0 && first.equals(readFileSync(join(two, name))), name);
      }
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
});

interface Entry {
  readonly event: SchedulerEvent;
  /** whether another event of its batch followed */
  readonly more: boolean;
  readonly effects: string;
}

/** Every event of a run with its effects, as text. */
function journalOf({ trace, policy, config }: RandomRun): Entry[] {
  const entries: Entry[] = [];
  let engine: SimulationEngine | undefined;
  const after = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void => {
    const more = engine?.core.state.inBatch ?? false;
    entries.push({ event: { ...event }, more, effects: JSON.stringify(effects) });
  };
  const observer = { before: () => undefined, after };
  engine = new SimulationEngine(trace, policy, config, observer, { facts: true });
  while (engine.advance(1_000, Number.POSITIVE_INFINITY))
    assert.ok(entries.length < MAX_EVENTS, `a run of ${policy.name} does not end`);
  return entries;
}

/** Some of the swarm's runs, and LAS, which suspends. */
function runs(): RandomRun[] {
  const drawn = SEEDS.map(randomRun);
  const suspending = drawn.slice(0, 10).map(({ trace, config }, seed) => {
    const { hostTypes } = config;
    const options = { hostTypes, hosts: 2, minHosts: 1, seed };
    const policy: Policy = las;
    return { trace, policy, config: buildRunConfig(policy, options) };
  });
  return [...drawn, ...suspending];
}

test('a journal replayed gives the same effects, also through a snapshot at any point', () => {
  for (const [index, run] of runs().entries()) {
    const journal = journalOf(run);
    const { config, policy } = run;
    let core = SchedulerCore.create(config, policy, { facts: true });
    const every = Math.max(1, Math.floor(journal.length / 7));
    for (const [at, { event, more, effects }] of journal.entries()) {
      const place = `run ${index} (${policy.name}), event ${at} ${event.kind}`;
      assert.is(JSON.stringify(core.step(event, more)), effects, place);
      if (at % every !== 0) continue;
      const snapshot = core.snapshot();
      core = SchedulerCore.restore(snapshot, config, policy, { facts: true });
      assert.equal(core.snapshot(), snapshot, place);
      core.check();
    }
  }
});

test.run();
