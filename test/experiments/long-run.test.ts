import { pino } from 'pino';
import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { SchedulerCore } from '../../core/scheduler.ts';
import { defaultResourcesForGpus } from '../../core/state/resources.ts';
import { measureFidelity } from '../../experiments/fidelity/fidelity.ts';
import {
  joinLastRunParts,
  journalPartPolicy,
  parseJournal,
} from '../../experiments/fidelity/read-journal.ts';
import { peakClusterOptions } from '../../experiments/fidelity/recorded-site.ts';
import { writeRecordedRun } from '../../experiments/fidelity/write-run.ts';
import { JournalRecorder } from '../../live/gateway/record/journal.ts';
import { TraceBuilder } from '../../traces/native/trace-builder.ts';
import { scratchFolder } from '../traces/scratch.ts';
import { recordedJournal } from './recorded-journal.ts';

const CELLS = 40;

/** The journal of a run on four hosts, which a gateway has spread over several files. */
async function longJournal(): Promise<string> {
  const builder = new TraceBuilder();
  const session = builder.addSession({ id: 'a', startMs: 0, endMs: CELLS * 60_000 });
  const shape = defaultResourcesForGpus(1000);
  for (let cell = 0; cell < CELLS; cell++)
    builder.addCell({ session, submitMs: cell * 60_000, durationMs: 1_000, shape });
  const trace = builder.build({ name: 'long', source: 'a test' });
  const part = (await parseJournal(recordedJournal(trace, 'notebookos', {}), 'whole'))[0]!;
  const core = SchedulerCore.create(part.config, journalPartPolicy(part));
  const log = pino({ level: 'silent' });
  const limits = { partEvents: 30 };
  const journal = new JournalRecorder({
    ...part.start,
    folder: scratchFolder(),
    core,
    log,
    limits,
  });
  for (const event of part.events) journal.append(event, core.step(event));
  let text = '';
  for await (const line of journal.lines()) text += `${JSON.stringify(line)}\n`;
  await journal.close();
  return text;
}

test('reports and the comparison cover a run that has filled several journal files', async () => {
  const journal = await longJournal();
  const parts = await parseJournal(journal, 'long');
  assert.ok(parts.length > 3);
  const folder = scratchFolder();
  const run = { folder, journal, replace: true, name: 'long', provenance: {} };
  const { summary, warnings } = await writeRecordedRun(run);
  assert.equal([summary['completed'], warnings], [CELLS, []]);
  assert.is((await measureFidelity(folder, { seeds: 1 })).simulated['completed'], CELLS);
  assert.is(peakClusterOptions(parts[2]!).hosts, 4, 'hosts are also found in a snapshot');
  assert.not(joinLastRunParts(parts.filter((_, at) => at !== 1)).isWhole, 'a gap is noticed');
});

test.run();
