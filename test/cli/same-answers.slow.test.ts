import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadSimulatedWhatIfBasis } from '../../cli/simulate/recorded-workload.ts';
import { POLICIES } from '../../core/policies/index.ts';
import type { JournalStart } from '../../core/record/journal.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { loadLiveWhatIfBasis, measureFidelity } from '../../experiments/fidelity/fidelity.ts';
import { writeRecordedRun } from '../../experiments/fidelity/write-run.ts';
import { summaryAsJson } from '../../sim/record/summary.ts';
import { basisFromJson, basisToJson, type WhatIfBasis } from '../../sim/recorded/what-if-input.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { writeNativeTrace } from '../../traces/native/writer.ts';
import { LoadedJournalPart } from '../../web/model/journal-part.ts';
import { simulateWhatIf, whatIfBasisOfJournal } from '../../web/model/what-if.ts';
import { Dice } from '../core/random-run.ts';
import { journalWithHistory, recordedJournal } from '../experiments/recorded-journal.ts';
import { seedCount, seedsWith } from '../support/seeds.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { works } from './here.ts';

const SCRATCH = scratchFolder();
const NAMES = Object.keys(POLICIES);
const MINUTE_MS = 60_000;

/** A few users whose notebooks overlap. Some traces have memory sizes, loads or cells of 8 GPUs. */
function drawTrace(dice: Dice, sizes: readonly number[]): Trace {
  const builder = new TraceBuilder();
  const hasMemory = dice.of([true, false]);
  for (let s = dice.between(3, 10); s > 0; s--) {
    const startMs = dice.between(0, 20 * MINUTE_MS);
    const gpuMemoryMb = hasMemory ? dice.between(2_000, 14_000) : undefined;
    const user = `u${dice.between(1, 4)}`;
    const session = builder.addSession({ id: `s${s}`, user, startMs, endMs: 0, gpuMemoryMb });
    const shape = defaultResourcesForGpus(1000 * (s === 1 ? 1 : dice.of(sizes)));
    let at = startMs;
    for (let cell = dice.between(2, 6); cell > 0; cell--) {
      const [submitMs, durationMs] = [
        at + dice.between(0, 5 * MINUTE_MS),
        dice.between(1_000, 9e5),
      ];
      builder.addCell({ session, submitMs, durationMs, shape, utilizationPct: dice.of([40, 255]) });
      at = submitMs + durationMs;
    }
    builder.setSessionEnd(session, at + dice.between(0, 30 * MINUTE_MS));
  }
  return builder.build({ name: 'drawn', source: 'a test' });
}

/** The page's answer, for a basis that has travelled to it as JSON. */
async function onPage(basis: WhatIfBasis, policy: string, hosts: number) {
  const answer = await simulateWhatIf(
    { policy, hosts, options: {} },
    basisFromJson(basisToJson(basis)),
  );
  if (answer.kind === 'refused') throw new Error(answer.trouble);
  if (typeof answer.unchanged === 'string') throw new Error(answer.unchanged);
  return {
    changed: summaryAsJson(answer.changed.summary),
    unchanged: summaryAsJson(answer.unchanged.summary),
  };
}

for (const seed of seedsWith(seedCount(12), [147_460_652])) {
  const repeat = `(NBOS_SEED=${seed})`;

  test(`simulate, compare, plan and the what-if give equal results ${repeat}`, async () => {
    const dice = new Dice(seed);
    const cwd = mkdtempSync(join(SCRATCH, 'drawn-'));
    writeNativeTrace(drawTrace(dice, dice.of([[1], [1, 2], [1, 2, 8]])), join(cwd, 'trace'), {});
    const [viewed, other] = [dice.of(NAMES), dice.of(NAMES)];
    const [hosts, otherHosts] = [dice.between(1, 5), dice.between(1, 5)];
    const cluster = [
      `--gpus-per-host ${dice.of([2, 4])} --set seed=${dice.between(1, 99)}`,
      dice.of(['', '--set loop=open', '--model-gb 9', '--set prewarmPerHost=1']),
      `--oversize ${dice.of(['drop', 'clip'])}`,
    ].join(' ');
    const scenario = dice.of(['', '--fixed', '--scenario fixed', '--scenario cloud']);
    const nbos = async (line: string) => JSON.parse(await works(`${line} --json`.split(/ +/), cwd));
    const simulate = async (policy: string, flags: string) =>
      (await nbos(`simulate --trace trace ${cluster} --policy ${policy} ${flags}`)).summary;
    const unchanged = await simulate(viewed, `${scenario} --hosts ${hosts} --out run`);
    const changed = await simulate(other, `${scenario} --hosts ${otherHosts}`);

    const compare = `compare --trace trace ${cluster} ${scenario} --hosts ${hosts} --out c`;
    const [compared] = (await nbos(`${compare} --policies ${viewed}`)).runs;
    assert.equal(compared.summary, unchanged, 'compare');
    for (const run of ['run', compared.folder]) {
      const basis = await loadSimulatedWhatIfBasis({ quiet: true }, join(cwd, run));
      assert.equal(
        await onPage(basis, other, otherHosts),
        { changed, unchanged },
        `page of ${run}`,
      );
    }

    const target = `--policies ${other} --seeds 1 --target daily_wait_minutes<10`;
    const [plan] = (await nbos(`plan --from run ${target} --hosts 16`)).plans;
    // A plan gives kernels as many replicas as the recorded cluster allows them.
    const { replicas } = await simulate(other, `${scenario} --set fixed=true --hosts ${hosts}`);
    const planned = await simulate(
      other,
      `${scenario} --set fixed=true replicas=${replicas} --hosts ${plan.hosts ?? 16}`,
    );
    assert.equal(plan.values, [planned['daily_wait_minutes']], 'plan --from');
    const line = `plan --trace trace ${cluster} ${target} --hosts ${hosts}`;
    const [sizing] = (await nbos(line)).policies;
    const flags = `--scenario fixed --hosts ${sizing.hosts} --set replicas=${sizing.replicas}`;
    const sized = await simulate(other, flags);
    assert.equal(
      [sizing.delayP99Ms, sizing.waitedHours],
      [sized['delay_p99_ms'], sized['waited_hours']],
      'plan --trace',
    );
  });

  test(`fidelity and the what-if simulate a recording alike ${repeat}`, async () => {
    const dice = new Dice(seed);
    const policy = dice.of(['notebookos', 'reservation', 'batch-fcfs', 'lcp']);
    const cluster = {
      hosts: dice.between(3, 5),
      gpusPerHost: 2,
      loop: dice.of(['open', 'closed'] as const),
    };
    const journal = recordedJournal(drawTrace(dice, [1, 2]), policy, cluster, true);
    const folder = join(mkdtempSync(join(SCRATCH, 'live-')), 'run');
    await writeRecordedRun({ folder, journal, name: 'run', replace: false, provenance: {} });
    const basis = await loadLiveWhatIfBasis(folder);
    const { simulated } = await measureFidelity(folder, { seeds: 1 });
    assert.equal((await onPage(basis, policy, 0)).changed, summaryAsJson(simulated));

    const [start, ...lines] = journalWithHistory(journal);
    const part = new LoadedJournalPart(start as JournalStart);
    for (const line of lines) part.take(line);
    const { trace } = whatIfBasisOfJournal([part.stretch()], part.epochMs, part)!;
    assert.is(trace.hash, basis.trace.hash, "the dashboard's trace");
  });
}

test.run();
