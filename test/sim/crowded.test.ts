import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { POLICIES } from '../../core/policies/index.ts';
import { SimulationEngine } from '../../sim/engine.ts';
import { buildRunConfig } from '../../sim/policy-file.ts';
import { assertCountsHold } from '../support/counts.ts';
import { drawJobs, traceOfJobs } from './job-log.ts';

function crowdedEngine(name: string, jobs: number, forgetsSessions = false): SimulationEngine {
  const policy = POLICIES[name]!;
  const config = buildRunConfig(policy, { hosts: 4, fixed: true });
  const observer = { before() {}, after() {} };
  const options = { endsWithUsers: true, forgetsSessions };
  return new SimulationEngine(traceOfJobs(drawJobs(jobs, 20)), policy, config, observer, options);
}

/** How often the scheduler looks at a waiting cell, a waiting kernel or a host's runs, per job. */
function visitsPerJob(name: string, jobs: number): number {
  const engine = crowdedEngine(name, jobs);
  const { queue, placementQueue, runs } = engine.core.state;
  let visits = 0;
  const counting =
    <Arguments extends unknown[], Result>(act: (...given: Arguments) => Result) =>
    (...given: Arguments): Result => {
      visits++;
      return act(...given);
    };
  const passCells = queue.pass.bind(queue);
  queue.pass = (mayServe, serve, ...rest) => passCells(mayServe, counting(serve), ...rest);
  const eachCell = queue.forEach.bind(queue);
  queue.forEach = (visit) => eachCell(counting(visit));
  const passKernels = placementQueue.pass.bind(placementQueue);
  placementQueue.pass = (visit) => passKernels(counting(visit));
  if (runs !== undefined) runs.on = counting(runs.on.bind(runs));
  engine.advance(Infinity, Infinity);
  assert.is(engine.replies, jobs);
  return visits / jobs;
}

test('the scheduler work per job on a crowded trace stays within its recorded counts', () => {
  const counts: Record<string, number> = {};
  for (const name of ['batch-fcfs', 'reservation', 'notebookos'])
    for (const jobs of [500, 5_000]) counts[`${name}, ${jobs} jobs`] = visitsPerJob(name, jobs);
  counts['shared, 300 jobs'] = visitsPerJob('shared', 300);
  assertCountsHold('crowded-log', counts);
});

test('an engine with forgetsSessions keeps no record of a closed session', () => {
  for (const name of ['batch-fcfs', 'notebookos']) {
    const engine = crowdedEngine(name, 100, true);
    engine.advance(Infinity, Infinity);
    const { sessions } = engine.core.state;
    assert.equal([sessions.length, new Set(sessions).size], [100, 1]);
  }
});

test.run();
