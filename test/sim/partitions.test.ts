import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { hostTypesOf, resolveConfig } from '../../core/config/config.ts';
import type { HostType, PartialConfig } from '../../core/config/options.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { hostAllocationsOf } from '../../core/state/execution.ts';
import { simulate } from '../../experiments/run/simulate.ts';
import { ZERO_OVERHEAD_OPTIONS } from '../../sim/chance/zero-overhead.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { fitToCluster } from '../../sim/fit-to-cluster.ts';
import { buildRunConfig } from '../../sim/run-config.ts';
import { simulateToFolder } from '../../sim/simulate.ts';
import { ImportNoteList } from '../../traces/native/import-notes.ts';
import { run } from '../core/random-play.ts';
import { Dice, type RandomRun, randomGangRun, randomRun } from '../core/random-run.ts';
import { seedCount, seedsWith } from '../support/seeds.ts';
import { refuses } from '../traces/scratch.ts';
import { drawJobs, type Job, jobId, traceOfJobs } from './job-log.ts';
import { runCells } from './run-cells.ts';

function hostsOf(maxHosts: number, ...partitions: string[]): HostType {
  const usual = hostTypesOf(resolveConfig({ gpusPerHost: 4 }))[0]!;
  return { ...usual, name: partitions.join('+'), maxHosts, partitions };
}

function job(submitS: number, gpus: number, runS: number, more: Partial<Job> = {}): Job {
  return { user: '', submitS, gpus, runS, ...more };
}

function setup(
  jobs: readonly Job[],
  name: string,
  hostTypes: HostType[],
  more: PartialConfig = {},
) {
  const policy = POLICIES[name]!;
  const hosts = hostTypes.reduce((sum, { maxHosts }) => sum + maxHosts, 0);
  const cluster = { hostTypes, hosts, fixed: true, placement: 'most-loaded' };
  const config = buildRunConfig(policy, ZERO_OVERHEAD_OPTIONS, cluster, more);
  return { trace: traceOfJobs(jobs), policy, config };
}

function waitsS(...given: Parameters<typeof setup>): number[] {
  const { trace, policy, config } = setup(...given);
  const answers = runCells(trace, policy, config);
  return given[0].map((_, id) => answers.get(`${jobId(id)}/0`)!.delayMs / 1000);
}

const ORDERS: readonly (readonly [string, PartialConfig])[] = [
  ['batch-fcfs', { strictOrder: true }],
  ['batch-fcfs', { strictOrder: true, queueOrder: 'sjf' }],
  ['batch-fcfs', {}],
  ['batch-easy', {}],
];

for (const [policy, options] of ORDERS)
  test(`partitions without common hosts wait as in separate runs: ${policy} ${JSON.stringify(options)}`, () => {
    const types = [hostsOf(2, 'a'), hostsOf(3, 'b'), hostsOf(2, 'c')];
    const jobs = drawJobs(300, 200, [1, 1, 1, 2, 4, 6, 8]).map((each, at) => ({
      ...each,
      partition: types[at % 3]!.name,
      hostCount: each.gpus === 2 && at % 2 === 0 ? 2 : 1,
    }));
    const together = waitsS(jobs, policy, types, options);
    for (const type of types) {
      const isOwn = (_: unknown, at: number): boolean => jobs[at]!.partition === type.name;
      const alone = jobs.filter(isOwn).map((each) => ({ ...each, partition: undefined }));
      const waits = waitsS(alone, policy, [type], options);
      assert.ok(waits.filter(Boolean).length > 20, 'too few jobs wait');
      assert.equal(together.filter(isOwn), waits);
    }
  });

test('a job does not delay the first job of another partition on the same hosts', () => {
  const types = [hostsOf(1, 'long', 'short'), hostsOf(1, 'other')];
  const jobs = [
    job(0, 2, 100, { partition: 'long' }),
    job(1, 4, 50, { partition: 'long' }),
    job(2, 2, 900, { partition: 'short' }),
    job(3, 2, 900, { partition: 'other' }),
  ];
  assert.equal(waitsS(jobs, 'batch-easy', types), [0, 99, 148, 0]);
  assert.equal(waitsS(jobs, 'batch-fcfs', types, { strictOrder: true }), [0, 99, 148, 0]);
});

test("a cluster that grows adds hosts for one partition's job while another's is stuck", () => {
  const types = [hostsOf(2, 'a'), hostsOf(2, 'b')];
  const jobs = [0, 1, 2].map((at) => job(at, 8, 900, { partition: at < 2 ? 'a' : 'b' }));
  assert.equal(waitsS(jobs, 'batch-fcfs', types, { fixed: false, minHosts: 0 }), [0, 899, 0]);
});

test('a job keeps its number of hosts, unless its parts are too large for them', () => {
  const pairs = Array<Job>(4).fill(job(0, 6, 100, { hostCount: 2 }));
  assert.equal(waitsS(pairs, 'batch-easy', [hostsOf(6)]), [0, 0, 0, 100]);
  const small = [job(0, 2, 100, { hostCount: 2 }), job(1, 4, 100)];
  assert.equal(waitsS(small, 'batch-easy', [hostsOf(2)]), [0, 99]);
  const uneven = [job(0, 5, 100, { hostCount: 2 }), job(1, 2, 100), job(2, 2, 100)];
  assert.equal(waitsS(uneven, 'batch-easy', [hostsOf(2)]), [0, 0, 98]);
  assert.equal(waitsS([job(0, 16, 100, { hostCount: 2 })], 'batch-easy', [hostsOf(4)]), [0]);
});

test('backfilling goes by estimates, and then does not count as knowing the future', async () => {
  const jobs = [job(0, 2, 100), job(1, 4, 50), job(2, 2, 10)];
  const limited = jobs.map((each, at) => ({ ...each, estimateMs: at === 2 ? 500_000 : 120_000 }));
  assert.equal(waitsS(jobs, 'batch-easy', [hostsOf(1)]), [0, 99, 0]);
  assert.equal(waitsS(limited, 'batch-easy', [hostsOf(1)]), [0, 99, 148]);
  const { summary } = await simulateToFolder(setup(limited, 'batch-easy', [hostsOf(1)]));
  assert.is(summary['knows_future'], 0);
});

test('work that its partition or the number of hosts cannot hold is refused before the run', async () => {
  const types = [hostsOf(1, 'a'), hostsOf(3, 'b')];
  const refused = (jobs: Job[], message: RegExp, policy = 'batch-easy', more = {}) =>
    refuses(() => simulateToFolder(setup(jobs, policy, types, more)), 'trace-oversize', message);
  await refused([job(0, 1, 9, { partition: 'x' })], /no host type names the partition x \(1 job,/);
  await refused([job(0, 8, 9, { partition: 'a' })], /largest host of the partition a has 4 GPUs/);
  await refused([job(0, 2, 9, { partition: 'a', hostCount: 2 })], /on 2 hosts; too few hosts of/);
  await refused([job(0, 1, 9, { partition: 'b' })], /partition b has 0 hosts/, 'lcp', { hosts: 1 });
  const inA = [job(0, 1, 9, { partition: 'a' })];
  await refused(inA, /partition a has 1 host, and the 3 replicas/, 'shared', { replicas: 3 });
  assert.is((await simulateToFolder(setup(inA, 'shared', types))).summary['completed'], 1);
});

test('a kernel runs a job of several nodes on one host, and says so', async () => {
  const jobs = [job(0, 4, 9, { hostCount: 2 })];
  const { notes, summary } = await simulateToFolder(setup(jobs, 'reservation', [hostsOf(1)]));
  assert.equal([notes.map(({ code }) => code), summary['completed']], [['nodes-joined'], 1]);
});

/** Gives each host type a partition of its own and one of two that they share. */
function withPartitions({ trace: whole, policy, config: drawn }: RandomRun): RandomRun {
  const dice = new Dice(drawn.seed ^ 0x9a27);
  const hostTypes = drawn.hostTypes.map((type) => ({
    ...type,
    partitions: [type.name, dice.of(['x', 'y'])],
  }));
  const config = { ...drawn, hostTypes, oversize: 'spread' as const };
  const names = ['', ...hostTypes.flatMap(({ partitions }) => partitions)];
  // The first session keeps the run from being empty.
  const partition = whole.sessions.ids.map((_, at) => (at === 0 ? '' : dice.of(names)));
  const hostCount = Array.from(whole.cells.shape, (_, at) =>
    at === 0 ? 1 : dice.of([1, 1, 2, 3]),
  );
  const sessions = { ...whole.sessions, partition };
  const trace = { ...whole, sessions, cells: { ...whole.cells, hostCount } };
  return { trace: fitToCluster(trace, policy, config, new ImportNoteList()), policy, config };
}

/** Fails if a cell runs where it may not. Returns how often a number of hosts was checked. */
function checkPlacements({ trace, policy, config }: RandomRun): number {
  let counted = 0;
  const engine = new SimulationEngine(trace, policy, config, { before() {}, after() {} });
  while (engine.advance(1, Number.POSITIVE_INFINITY)) {
    const { executions, hosts, hostTypes } = engine.core.state;
    for (const cell of executions.slots.filter(({ state }) => state === 'running')) {
      const own = new Set(hostAllocationsOf(cell).map(({ host }) => host));
      const partition = trace.sessions.partition?.[cell.session];
      for (const id of own)
        assert.ok(!partition || hostTypes[hosts[id]!.type]!.partitions!.includes(partition));
      if (cell.hostCount === undefined) continue;
      assert.is(
        own.size,
        trace.cells.hostCount![trace.sessions.firstCell[cell.session]! + cell.cell],
      );
      counted++;
    }
  }
  return counted;
}

test('random runs keep each job in its partition and on its number of hosts', () => {
  let counted = 0;
  for (const seed of seedsWith(seedCount(20), [1200083]))
    try {
      const ofJobs = withPartitions(randomGangRun(seed));
      const policy = { ...ofJobs.policy, backfills: seed % 2 === 0 };
      for (const drawn of [{ ...ofJobs, policy }, withPartitions(randomRun(seed))]) {
        run(drawn);
        counted += checkPlacements(drawn);
      }
    } catch (cause) {
      throw new Error(`NBOS_SEED=${seed} npm test -- sim/partitions: ${cause}`, { cause });
    }
  assert.ok(counted > 0 || process.env['NBOS_SEED'] !== undefined);
});

test('jobs without GPUs in a partition without hosts are left out with a note', async () => {
  const jobs = [job(0, 1, 9, { partition: 'a' }), job(0, 0, 9, { partition: 'cpu' })];
  const simulated = (all: Job[]) => simulateToFolder(setup(all, 'batch-easy', [hostsOf(1, 'a')]));
  const { notes, summary } = await simulated(jobs);
  assert.equal([notes.map(({ code }) => code), summary['cells']], [['cpu-jobs-dropped'], 1]);
  const error = await simulated([...jobs, job(0, 1, 9, { partition: 'x' })]).catch((e) => e);
  assert.match(error.message, 'the partition x (1 job');
  assert.match(error.hint, '--oversize spread');
});

test('simulate refuses more fixed hosts than the host types allow, but not the default', async () => {
  const simulated = (more: PartialConfig) =>
    simulate({
      trace: traceOfJobs([job(0, 1, 9)]),
      policy: 'batch-easy',
      config: { hostTypes: [hostsOf(2, 'a')], fixed: true, ...more },
    });
  await refuses(() => simulated({ hosts: 3 }), 'config-bad-value', /maxHosts .* add up to 2/);
  for (const more of [{}, { hosts: 2 }, { hosts: 3, fixed: false }])
    assert.is((await simulated(more)).summary['completed'], 1);
});

test.run();
