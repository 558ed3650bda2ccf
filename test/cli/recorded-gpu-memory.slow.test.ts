import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { loadRecordedWorkload } from '../../cli/simulate/recorded-workload.ts';
import type { JournalLine } from '../../core/record/journal.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { loadLiveWhatIfBasis, measureFidelity } from '../../experiments/fidelity/fidelity.ts';
import { linesWithHistory, parseJournal } from '../../experiments/fidelity/read-journal.ts';
import { writeRecordedRun } from '../../experiments/fidelity/write-run.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { LoadedJournalPart } from '../../web/model/journal-part.ts';
import { whatIfBasisOfJournal } from '../../web/model/what-if.ts';
import { journalWithHistory, recordedJournal } from '../experiments/recorded-journal.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { linesIn } from '../web/followed.ts';
import { nbosHere } from './here.ts';

/** The what-if, `nbos plan --from` and `nbos fidelity` take GPU memory from the history lines. */

const SIZES_MB = [3_000, 9_000, 14_000];
const LACKS_MEMORY = /recorded no GPU memory between 2023-11-14 22:13 and 2023-11-14 22:\d\d UTC/;

function oldJournal(): string {
  const builder = new TraceBuilder();
  const shape = defaultResourcesForGpus(1000);
  for (const [at, gpuMemoryMb] of SIZES_MB.entries()) {
    const session = builder.addSession({ id: `s${at}`, startMs: 0, endMs: 900_000, gpuMemoryMb });
    for (const minute of [1, 6])
      builder.addCell({ session, submitMs: 60_000 * (minute + at), durationMs: 90_000, shape });
  }
  const site = {
    hosts: 1,
    gpusPerHost: 2,
    replicas: 1,
    gpuMemory: 'kept',
    growthCells: 1,
    modelSizesFrom: 'trace',
  } as const;
  return recordedJournal(builder.build({ name: 'sized', source: 'a test' }), 'shared', site, true);
}

/** The text of a journal that today's scheduler does not repeat. */
function estranged(lines: readonly JournalLine[]): string {
  const changed = lines.map((line) => (line.t === 'effects' ? { ...line, hash: '0' } : line));
  return changed.map((line) => `${JSON.stringify(line)}\n`).join('');
}

/** What each of the three readers makes of a journal. */
async function readersOf(journal: string) {
  const folder = scratchFolder();
  await writeRecordedRun({ folder, journal, replace: true, name: 'run', provenance: {} });
  const file = join(scratchFolder(), 'journal.ndjson');
  writeFileSync(file, journal);
  const [stored] = await parseJournal(journal, 'journal');
  const part = new LoadedJournalPart(stored!.start);
  for (const line of linesWithHistory(stored!)) part.take(line);
  const page = whatIfBasisOfJournal([part.stretch()], part.epochMs, part)!;
  const plan = [
    'plan',
    '--from',
    file,
    '--target',
    'delay.p95<10min',
    '--seeds',
    '1',
    '--policies',
    'shared',
  ];
  const { stdout, stderr } = await nbosHere(plan);
  const traces: Trace[] = [
    page.trace,
    (await loadLiveWhatIfBasis(folder)).trace,
    (await loadRecordedWorkload({ quiet: true }, file)).trace,
  ];
  return {
    sizes: traces.map(({ sessions }) => [...(sessions.gpuMemoryMb ?? [])].sort((a, b) => a - b)),
    notes: [
      page.note ?? '',
      (await measureFidelity(folder, { seeds: 1 })).warnings.join(),
      stdout + stderr,
    ],
  };
}

test('GPU memory is read from a journal that no longer replays, as from an old one that does', async () => {
  const old = await readersOf(oldJournal());
  const recorded = await readersOf(estranged(journalWithHistory(oldJournal())));
  assert.equal(recorded.sizes, old.sizes);
  for (const sizes of recorded.sizes) {
    assert.is(sizes.length, SIZES_MB.length);
    for (const [at, mb] of sizes.entries())
      assert.ok(Math.abs(mb / SIZES_MB[at]! - 1) < 0.25, `${sizes}`);
  }
  for (const note of [...old.notes, ...recorded.notes]) assert.not.match(note, LACKS_MEMORY);
});

test('each reader names the period of an old journal that has no GPU memory', async () => {
  const { sizes, notes } = await readersOf(estranged(linesIn(oldJournal())));
  assert.equal(sizes, [[], [], []]);
  for (const note of notes) assert.match(note, LACKS_MEMORY);
});

test.run();
