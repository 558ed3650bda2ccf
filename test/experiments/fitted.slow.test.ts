import { test } from 'uvu';
import * as assert from 'uvu/assert';
import type { LatencyQuantiles, PartialConfig } from '../../core/config/options.ts';
import type { JournalLine } from '../../core/record/journal.ts';
import { type FidelityReport, measureFidelity } from '../../experiments/fidelity/fidelity.ts';
import { fittedLatencies } from '../../experiments/fidelity/fitted-latencies.ts';
import { prewarmRenewalSamples } from '../../experiments/fidelity/prewarm-renewal-samples.ts';
import { parseJournal } from '../../experiments/fidelity/read-journal.ts';
import {
  collectStepDurations,
  emptyStepDurationSamples,
  type StepDurationSamples,
} from '../../experiments/fidelity/step-duration-samples.ts';
import { writeRecordedRun } from '../../experiments/fidelity/write-run.ts';
import { quantileSorted } from '../../traces/native/quantiles.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { inFolder } from '../cli/nbos.ts';
import { recordedJournal } from './recorded-journal.ts';

const SEEDS = 5;

/** Users one after the other in the same seconds: GPUs are scarce where hosts have few. */
function busyTrace(users: number, cellsEach: number): Trace {
  const builder = new TraceBuilder();
  for (let user = 0; user < users; user++) {
    const shape = { cpuMillis: 0, memoryMb: 0, gpuMillis: 1_000 * (1 + (user % 2)), vramMb: 0 };
    const session = builder.addSession({
      id: `u${user}`,
      startMs: 1_000 + user,
      endMs: 60_000 + (cellsEach + 1) * 4_000,
    });
    for (let cell = 0; cell < cellsEach; cell++) {
      const spread = ((user * 7 + cell * 13) % 17) * 100;
      const submitMs = 60_000 + cell * 4_000 + spread;
      builder.addCell({ session, submitMs, durationMs: 500 + spread, shape });
    }
  }
  return builder.build({ name: 'busy', source: 'a test' });
}

const HOPS: LatencyQuantiles = [
  [0, 0],
  [100, 1],
];

async function samplesOf(journal: string, counts?: (session: number) => boolean) {
  const [part] = await parseJournal(journal, 'j');
  return collectStepDurations(part!, counts);
}

/** The fitted table says at each point of `truth` about what that says. */
function comesBack(
  fitted: PartialConfig,
  name: keyof PartialConfig,
  truth: LatencyQuantiles,
): void {
  const table = fitted[name] as LatencyQuantiles;
  for (const [percent, ms] of truth) {
    if (percent === 0 || percent === 100) continue;
    const found = table.find(([each]) => each === percent)![1];
    assert.ok(Math.abs(found - ms) <= 0.25 * ms + 1, `${name} p${percent}: ${found}, not ${ms}`);
  }
}

async function fidelityOfJournal(journal: string): Promise<FidelityReport> {
  let fidelity: FidelityReport | undefined;
  await inFolder(async (dir) => {
    const folder = `${dir}/live`;
    await writeRecordedRun({ folder, replace: false, journal, name: 'busy', provenance: {} });
    fidelity = await measureFidelity(folder, { seeds: SEEDS });
  });
  return fidelity!;
}

function near(fidelity: FidelityReport, name: string, share: number): void {
  const { live, simulated } = fidelity.headlines.find((each) => each.name === name)!;
  const isNear = Math.abs(simulated - live) <= share * live + 1;
  assert.ok(isNear, `${name}: live ${live}, simulated ${simulated}`);
}

const TAIL: LatencyQuantiles = [
  [0, 1],
  [50, 3],
  [90, 10],
  [95, 30],
  [99, 120],
  [100, 200],
];

test('fitting recovers the start and commit latency tails of single-replica kernels', async () => {
  const soloCommitMs: LatencyQuantiles = [
    [0, 1],
    [50, 8],
    [95, 60],
    [100, 300],
  ];
  const journal = recordedJournal(busyTrace(20, 60), 'reservation', {
    gpusPerHost: 16,
    requestHopMs: HOPS,
    replyHopMs: [[50, 4]],
    soloStartMs: TAIL,
    soloCommitMs,
    releaseAfter: 'commit',
  });
  const fitted = fittedLatencies(await samplesOf(journal));
  comesBack(fitted, 'soloStartMs', TAIL);
  comesBack(fitted, 'soloCommitMs', soloCommitMs);
  comesBack(fitted, 'replyHopMs', [[50, 4]]);
  const fidelity = await fidelityOfJournal(journal);
  for (const name of ['delay_p50_ms', 'delay_p95_ms']) near(fidelity, name, 0.25);
  // Twelve cells are beyond it.
  near(fidelity, 'delay_p99_ms', 0.4);
  for (const name of ['tct_p50_ms', 'bound_gpu_hours']) near(fidelity, name, 0.02);
});

const AGAIN: LatencyQuantiles = [
  [0, 2],
  [50, 6],
  [90, 12],
  [100, 20],
];
const OTHER: LatencyQuantiles = [
  [0, 20],
  [50, 40],
  [90, 90],
  [100, 150],
];

function movingJournal(): string {
  return recordedJournal(busyTrace(10, 60), 'notebookos', {
    replicas: 3,
    gpusPerHost: 2,
    requestHopMs: HOPS,
    raftCommitMs: AGAIN,
    executorChangeMs: OTHER,
    stateCommitMs: TAIL,
    migrationMs: [[50, 70]],
    stateReadMs: [[50, 33]],
    coldStartMs: [[50, 900]],
    prewarmedStartMs: [[50, 15]],
    openingStartMs: [[50, 5_000]],
    releaseAfter: 'commit',
  });
}

test('fitting separates elections that keep the executor from those that change it', async () => {
  const journal = movingJournal();
  const samples = await samplesOf(journal);
  assert.ok(samples.election.length > 100 && samples.executorChange.length > 100);
  const fitted = fittedLatencies(samples);
  comesBack(fitted, 'raftCommitMs', AGAIN);
  comesBack(fitted, 'executorChangeMs', OTHER);
  comesBack(fitted, 'stateCommitMs', TAIL);
  const fidelity = await fidelityOfJournal(journal);
  for (const name of ['bound_gpu_hours', 'tct_p50_ms']) near(fidelity, name, 0.05);
  near(fidelity, 'immediate_share', 0.1);
});

test('fitting recovers the latencies of migrations, container starts and state reads', async () => {
  const samples = await samplesOf(movingJournal());
  const ofMoves = (name: keyof StepDurationSamples) => [...new Set(samples[name])];
  assert.ok(samples.migration.length > 10);
  assert.equal(ofMoves('migration'), [70]);
  assert.equal(ofMoves('stateRead'), [33]);
  assert.equal(ofMoves('poolStart'), [900]);
  assert.equal(ofMoves('openingStart'), [5_000]);
  assert.equal(fittedLatencies(samples).openingStartMs![0], [0, 5_000]);
});

const PREPARE_MS = 5;

/**
 * The journal as live kernels write it: a moved replica is there before its process is, says so
 * again once it is, and takes in the state of its kernel before its first cell.
 */
function asLive(journal: string): string {
  const lines = journal
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as JournalLine)
    .filter(({ t }) => t !== 'effects')
    .flatMap((line): JournalLine[] => {
      if (line.t !== 'event') return [line];
      const { event } = line;
      if (event.kind === 'execution-released') {
        const electionMs = event.electionMs - PREPARE_MS;
        return [{ t: 'event', event: { ...event, electionMs, stateReadMs: PREPARE_MS } }];
      }
      if (event.kind !== 'replica-joined') return [line];
      const { at, container } = event;
      const migrationMs = event.migrationMs + event.stateReadMs;
      const joined = { ...event, migrationMs, stateReadMs: 0 };
      return [
        { t: 'event', event: { kind: 'container-started', at, container } },
        { t: 'event', event: joined },
      ];
    });
  return `${lines.map((line) => JSON.stringify(line)).join('\n')}\n`;
}

test('fitting splits a live migration into process start and state read', async () => {
  const before = await samplesOf(movingJournal());
  const samples = await samplesOf(asLive(movingJournal()));
  assert.equal([...new Set(samples.migration)], [0]);
  assert.is(samples.migration.length, before.migration.length);
  assert.equal([...new Set(samples.stateRead)], [PREPARE_MS]);
  const sum = (values: readonly number[]) => values.reduce((total, ms) => total + ms, 0);
  const starts = ({ coldStart, prewarmedStart }: StepDurationSamples) =>
    sum(coldStart) + sum(prewarmedStart);
  assert.is(starts(samples), starts(before) + sum(before.migration) + sum(before.stateRead));
  // Others take in nothing new: for them it is a part of the election.
  assert.equal(samples.election, before.election);
});

test('fitting recovers state read and write latencies under batch-fcfs and lcp', async () => {
  const options: PartialConfig = {
    gpusPerHost: 4,
    requestHopMs: HOPS,
    soloStartMs: [[50, 1]],
    coldStartMs: OTHER,
    prewarmedStartMs: AGAIN,
    stateReadMs: OTHER,
    stateWriteMs: OTHER,
  };
  for (const policy of ['batch-fcfs', 'lcp']) {
    const journal = recordedJournal(busyTrace(10, 60), policy, options);
    const fitted = fittedLatencies(await samplesOf(journal));
    comesBack(fitted, 'stateWriteMs', OTHER);
    comesBack(fitted, 'stateReadMs', OTHER);
    // The start of the cell is a part of the start of a container that is there for it.
    if (policy === 'batch-fcfs') {
      comesBack(fitted, 'coldStartMs', OTHER);
      assert.is(fitted.soloStartMs, undefined);
    } else {
      comesBack(fitted, 'prewarmedStartMs', AGAIN);
      comesBack(fitted, 'soloStartMs', [[50, 1]]);
    }
    const fidelity = await fidelityOfJournal(journal);
    for (const name of ['bound_gpu_hours', 'tct_p50_ms']) near(fidelity, name, 0.05);
    near(fidelity, 'delay_p50_ms', 0.1);
  }
});

test('fitting recovers the renewal time of pool containers', async () => {
  const options: PartialConfig = {
    gpusPerHost: 2,
    requestHopMs: HOPS,
    coldStartMs: [[50, 2_000]],
    prewarmedStartMs: [[50, 20]],
    stateReadMs: AGAIN,
    stateWriteMs: AGAIN,
  };
  const trace = busyTrace(8, 60);
  const renewed = recordedJournal(trace, 'lcp', { ...options, renewalMs: [[50, 1_500]] });
  const samples = await samplesOf(renewed);
  assert.ok(samples.renewal.length > 20, String(samples.renewal.length));
  const median = fittedLatencies(samples).renewalMs!.find(([percent]) => percent === 50)![1];
  assert.ok(median >= 1_000 && median <= 2_500, String(median));
  const fidelity = await fidelityOfJournal(renewed);
  for (const name of ['bound_gpu_hours', 'tct_p50_ms']) near(fidelity, name, 0.1);
  // Where nothing is made anew, nothing is found.
  assert.equal((await samplesOf(recordedJournal(trace, 'lcp', options))).renewal, []);
});

test('prewarmRenewalSamples infers renewal times from whether containers were found ready', () => {
  // Ready again after 500 … 1,499 ms, all equally likely.
  const taken = Array.from({ length: 2_000 }, (_, index) => {
    const idleMs = (index * 7) % 2_000;
    return { idleMs, isReady: 500 + ((index * 389) % 1_000) <= idleMs };
  });
  const sorted = Float64Array.from(prewarmRenewalSamples(taken)).sort();
  for (const share of [0.1, 0.5, 0.9]) {
    const found = quantileSorted(sorted, share);
    assert.ok(Math.abs(found - (500 + 1_000 * share)) < 80, `${share}: ${found}`);
  }
  assert.equal(prewarmRenewalSamples([{ idleMs: 5, isReady: true }]), []);
  assert.equal(prewarmRenewalSamples([{ idleMs: 5, isReady: false }]), [5]);
});

test('latency samples come only from the sessions that pass the filter', async () => {
  const journal = movingJournal();
  const none = await samplesOf(journal, () => false);
  assert.equal(none.requestHop, []);
  assert.equal(none.election, []);
  const some = await samplesOf(journal, (session) => session < 5);
  assert.is(some.requestHop.length, 300);
});

test('returning to a former pool container is sampled as an executor change', async () => {
  const journal = recordedJournal(busyTrace(10, 40), 'lcp', {
    gpusPerHost: 4,
    soloStartMs: [[50, 5]],
    executorChangeMs: [[50, 700]],
    stateReadMs: [[50, 1]],
    stateWriteMs: [[50, 1]],
  });
  const { soloStart, executorChange } = await samplesOf(journal);
  assert.equal([new Set(soloStart), new Set(executorChange)], [new Set([5]), new Set([700])]);
});

test('fittedLatencies recovers parkMs and unparkMs', async () => {
  const times = { parkMs: 300, unparkMs: 120 };
  const options = { ...times, gpuMemory: 'kept', replicas: 1, hosts: 1 } as const;
  const journal = recordedJournal(busyTrace(10, 10), 'notebookos', options);
  const { parkMs, unparkMs } = fittedLatencies(await samplesOf(journal));
  assert.equal({ parkMs, unparkMs }, times);
});

test('a few slow restores after a parking do not decide the time of all restores', () => {
  const restores = { restore: [6_000, 7_000, 7_000], parkAndRestore: [25_000, 130_000] };
  const { parkMs, unparkMs } = fittedLatencies({
    ...emptyStepDurationSamples(),
    park: [500],
    ...restores,
  });
  assert.equal([parkMs, unparkMs], [500, 7_000]);
});

test.run();
