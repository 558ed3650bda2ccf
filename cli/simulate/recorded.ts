import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { JOURNAL_FILE } from '../../core/record/journal.ts';
import { workOfHistories } from '../../experiments/capacity/recorded-weeks.ts';
import { fittedLatencies } from '../../experiments/fidelity/fitted.ts';
import { samplesOfRecord } from '../../experiments/fidelity/from-record.ts';
import {
  historyOf,
  type JournalPart,
  parseJournal,
  whyNotRepeated,
} from '../../experiments/fidelity/journal.ts';
import { loopOf, recordedWork, workloadTrace } from '../../experiments/fidelity/recorded-trace.ts';
import { readHistory } from '../../experiments/fidelity/run-history.ts';
import { stepSamples } from '../../experiments/fidelity/step-samples.ts';
import { AdminClient } from '../../live/client/admin-client.ts';
import { findSystem } from '../../live/client/running.ts';
import { partsIn } from '../../live/gateway/index.ts';
import type { Trace } from '../../traces/native/trace.ts';
import { readRun } from '../../traces/runs/run-folder.ts';
import { type Arguments, printNote } from '../arguments.ts';
import { loadSource } from '../trace/source.ts';
import { sourceIn } from './repeat.ts';

/** A workload taken from a gateway's journal or from a finished run, as input for `nbos plan`. */
export interface Recorded {
  readonly trace: Trace;
  /** simulator options that describe the system on which the trace was recorded */
  readonly config: PartialConfig;
}

/**
 * Loads a recorded workload as a trace. Without `from`, reads the running system's journal. `from`
 * may be a journal file, a gateway's journal folder, or the folder of a live or simulated run.
 * @throws NbosError file-not-found, journal-invalid, trace-empty, system-not-found
 */
export async function loadRecorded(given: Arguments, from: string | undefined): Promise<Recorded> {
  if (from !== undefined && !existsSync(from))
    throw new NbosError('file-not-found', `${from}: there is no such file or folder`);
  if (from !== undefined && isSimulated(from)) return loadSimulated(given, from);
  const parts = await (from === undefined ? liveJournal() : parseJournal(textIn(from), from));
  const histories = parts.map(historyOf);
  const uncertain = histories.reduce((sum, history) => sum + history.uncertain, 0);
  if (uncertain > 0)
    printNote(
      given,
      `${uncertain} run times may belong to another cell: after a failure, a journal of version ` +
        '0.1.0 does not always tell which cell ran',
    );
  const work = workOfHistories(histories);
  const loop = loopOf(work);
  const trace = workloadTrace(work, from ?? 'the running system', loop);
  if (trace === undefined || trace.cells.count === 0)
    throw new NbosError('trace-empty', 'nobody has run a cell in what was recorded');
  // Fit the simulator's latencies to the durations measured in the journal part with the most
  // events.
  const longest = parts.reduce(longer);
  const why = whyNotRepeated(longest);
  if (why !== '')
    printNote(given, `latencies are fitted to the recorded cells alone, because ${why}`);
  const samples = why === '' ? stepSamples(longest) : samplesOfRecord(historyOf(longest));
  const fitted = fittedLatencies(samples);
  // A site whose hosts describe themselves has no `gpusPerHost`.
  const sizes = histories.flatMap(({ hosts }) => hosts.map(({ gpuMillis }) => gpuMillis / 1000));
  const gpusPerHost = sizes.reduce((a, b) => Math.max(a, b), longest.config.gpusPerHost ?? 0);
  return {
    trace,
    config: { ...sizesOf({ ...longest.config, gpusPerHost }), ...fitted, loop, oversize: 'drop' },
  };
}

/**
 * Loads a simulated run's trace. If the trace file is gone, rebuilds it from the run's cells.csv.
 */
async function loadSimulated(given: Arguments, folder: string): Promise<Recorded> {
  const record = readRun(folder);
  const config = sizesOf(record['config'] as PartialConfig);
  const source = sourceIn(record['source']);
  if (source !== undefined && (!('path' in source.trace) || existsSync(source.trace.path)))
    return { trace: (await loadSource(given, source.trace, source)).trace, config };
  const work = recordedWork(await readHistory(folder));
  const loop = loopOf(work);
  const trace = workloadTrace(work, folder, loop);
  if (trace === undefined || trace.cells.count === 0)
    throw new NbosError(
      'trace-empty',
      `${folder}: its trace is gone, and it has recorded no cells`,
      'Name a run that has a cells.csv.',
    );
  printNote(given, `the trace of ${folder} is gone: the workload is that of its cells.csv`);
  return { trace, config: { ...config, loop } };
}

function longer(a: JournalPart, b: JournalPart): JournalPart {
  return b.events.length >= a.events.length ? b : a;
}

/** The journal of the running system. */
export async function liveJournal(): Promise<JournalPart[]> {
  const system = findSystem();
  return parseJournal(await new AdminClient(system).journal(), system.url);
}

function isSimulated(path: string): boolean {
  return existsSync(join(path, 'run.json')) && !existsSync(join(path, JOURNAL_FILE));
}

function textIn(path: string): string {
  if (!statSync(path).isDirectory()) return readFileSync(path, 'utf8');
  const whole = join(path, JOURNAL_FILE);
  if (existsSync(whole)) return readFileSync(whole, 'utf8');
  const files = partsIn(path).map(({ name }) => join(path, `${name}.ndjson`));
  const texts = files.map((file) => readFileSync(file, 'utf8')).map(wholeLines);
  if (texts.length > 0) return texts.join('');
  throw new NbosError(
    'file-not-found',
    `${path} has neither a journal nor a run`,
    'Name DATA/gateway/journal of a gateway, a run folder, or a file of GET /nbos/journal. For a trace or a folder of notebooks, use --trace.',
  );
}

/** Drops the incomplete last line that a killed gateway may have left in a journal file. */
function wholeLines(text: string): string {
  return text.slice(0, text.lastIndexOf('\n') + 1);
}

function sizesOf({ gpusPerHost, hostPricePerHour }: PartialConfig): PartialConfig {
  return {
    ...(gpusPerHost === undefined ? {} : { gpusPerHost }),
    ...(hostPricePerHour === undefined ? {} : { hostPricePerHour }),
  };
}
