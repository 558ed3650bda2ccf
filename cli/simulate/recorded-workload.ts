import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { resolveRecordedConfig } from '../../core/config/config.ts';
import type { PartialConfig } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { POLICIES } from '../../core/policies/index.ts';
import { JOURNAL_FILE } from '../../core/record/journal.ts';
import {
  fittedLatencies,
  noTransferTimeOptions,
} from '../../experiments/fidelity/fitted-latencies.ts';
import { stepSamplesFromHistory } from '../../experiments/fidelity/metrics-from-history.ts';
import {
  type JournalPart,
  journalPartHistory,
  parseJournal,
  whyReplayDiverges,
} from '../../experiments/fidelity/read-journal.ts';
import { gpuMemoryOfPart, peakClusterOptions } from '../../experiments/fidelity/recorded-site.ts';
import { readHistoryFromReports } from '../../experiments/fidelity/run-history.ts';
import { collectStepDurations } from '../../experiments/fidelity/step-duration-samples.ts';
import { AdminClient } from '../../live/client/admin-client.ts';
import { findGatewayAddress } from '../../live/client/running-systems.ts';
import { listJournalFiles } from '../../live/gateway/index.ts';
import { largestHostOptions, missingGpuMemoryText } from '../../sim/recorded/gpu-memory.ts';
import { mergeRecordings } from '../../sim/recorded/merge-recordings.ts';
import {
  recordedWorkToTrace,
  type TraceWithOptions,
} from '../../sim/recorded/recording-to-trace.ts';
import type { WhatIfBasis } from '../../sim/recorded/what-if-input.ts';
import { mergeOptions, nonDefaultOptions } from '../../sim/run-config.ts';
import { readRun } from '../../traces/runs/run-folder.ts';
import { type ParsedArguments, printNote } from '../arguments.ts';
import { loadRunTrace, parseRunSource } from './repeat-run.ts';

export const NO_WHAT_IF_FOR_PROGRAM =
  'a what-if cannot use the program that decided in this run, because its stored answers fit no other run. Choose another policy, or run nbos step again';

/**
 * Loads a recorded workload as a trace. Without `from`, reads the running system's journal. `from`
 * may be a journal file, a gateway's journal folder, or the folder of a live or simulated run.
 * @throws NbosError file-not-found, journal-invalid, trace-empty, system-not-found
 */
export async function loadRecordedWorkload(
  given: ParsedArguments,
  from: string | undefined,
): Promise<TraceWithOptions> {
  if (from !== undefined && !existsSync(from))
    throw new NbosError('file-not-found', `${from}: there is no such file or folder`);
  if (from !== undefined && isSimulated(from)) {
    const { trace, options } = await loadSimulatedWhatIfBasis(given, from);
    // A plan is for all the work, also if the run was cut short.
    return { trace, options: { ...options, untilMs: 0 } };
  }
  const parts = await (from === undefined ? fetchLiveJournal() : parseJournal(textIn(from), from));
  const histories = parts.map(journalPartHistory);
  const uncertain = histories.reduce((sum, history) => sum + history.uncertain, 0);
  if (uncertain > 0)
    printNote(
      given,
      `${uncertain} run times may belong to another cell: after a failure, a journal of version ` +
        '0.1.0 does not always tell which cell ran',
    );
  const measured = parts.map(gpuMemoryOfPart);
  const memories = measured.map(({ memory }) => memory);
  const lacking = missingGpuMemoryText(
    measured.flatMap(({ missing }) => (missing ? [missing] : [])),
  );
  if (lacking !== undefined) printNote(given, lacking);
  const recordings = histories.map((each, at) => ({
    ...each,
    gpuMemoryMb: memories[at]?.sessionMb,
  }));
  const workload = recordedWorkToTrace(
    mergeRecordings(recordings),
    from ?? 'the running system',
    'submission',
  );
  if (workload === undefined)
    throw new NbosError('trace-empty', 'nobody has run a cell in what was recorded');
  // Fit the simulator's latencies to the durations measured in the journal part with the most
  // events.
  const longest = parts.reduce(longer);
  const why = whyReplayDiverges(longest);
  if (why !== '')
    printNote(given, `latencies are fitted to the recorded cells alone, because ${why}`);
  const samples =
    why === ''
      ? collectStepDurations(longest)
      : stepSamplesFromHistory(journalPartHistory(longest));
  const fitted = fittedLatencies(samples);
  const memory = memories[parts.indexOf(longest)] ?? memories.findLast(Boolean);
  const { gpusPerHost, gpuSizeMb, hostPricePerHour } = longest.config;
  // A site whose hosts describe themselves has no `gpusPerHost`.
  const hosts = [
    ...parts.flatMap((part) => peakClusterOptions(part).hostTypes ?? []),
    ...histories.flatMap((each) => each.hosts.map(({ gpuMillis }) => ({ gpus: gpuMillis / 1000 }))),
    { gpus: gpusPerHost },
  ];
  const options = mergeOptions(
    { gpuSizeMb, hostPricePerHour },
    recordedReplicas(longest),
    largestHostOptions(hosts),
    fitted,
    memory ? { ...memory.config, ...noTransferTimeOptions(fitted) } : {},
    workload.options,
  );
  return { trace: workload.trace, options };
}

/**
 * Loads the trace and options of a simulated run. If the trace is gone or has changed, rebuilds it
 * from the run's cells.csv.
 * @throws NbosError trace-empty
 */
export async function loadSimulatedWhatIfBasis(
  given: ParsedArguments,
  folder: string,
): Promise<WhatIfBasis> {
  const record = readRun(folder);
  const source = parseRunSource(record['source']);
  const policy = source && !source.program ? source.policy : String(record['policy']);
  const config = resolveRecordedConfig(record['config'] as PartialConfig);
  const options = source?.options ?? nonDefaultOptions(config, POLICIES[policy]);
  const history = await readHistoryFromReports(folder);
  const about = { policy, epochMs: history.epochMs, recorded: history.summary };
  const trace = source ? await loadRunTrace(given, record, source) : 'it names no trace';
  if (typeof trace !== 'string')
    return { trace, options, ...about, ...(source?.program && { note: NO_WHAT_IF_FOR_PROGRAM }) };
  const workload = recordedWorkToTrace(mergeRecordings([history]), folder);
  if (workload === undefined)
    throw new NbosError(
      'trace-empty',
      `${folder}: ${trace}, and it has recorded no cells`,
      'Name a run that has a cells.csv.',
    );
  const note = `the workload is that of the cells.csv of ${folder}, because ${trace}`;
  printNote(given, note);
  return { trace: workload.trace, options: { ...options, ...workload.options }, ...about, note };
}

/** The number of replicas that the site gave its kernels, if its policy replicates them. */
function recordedReplicas(part: JournalPart): PartialConfig {
  const { replicas = 1 } = peakClusterOptions(part);
  const isReplicated = POLICIES[part.start.policy]?.replicated ?? part.config.replicas > 1;
  return isReplicated && replicas % 2 === 1 ? { replicas } : {};
}

function longer(a: JournalPart, b: JournalPart): JournalPart {
  return b.events.length >= a.events.length ? b : a;
}

/** The journal of the running system. */
export async function fetchLiveJournal(): Promise<JournalPart[]> {
  const system = findGatewayAddress();
  return parseJournal(await new AdminClient(system).journal(), system.url);
}

function isSimulated(path: string): boolean {
  return existsSync(join(path, 'run.json')) && !existsSync(join(path, JOURNAL_FILE));
}

function textIn(path: string): string {
  if (!statSync(path).isDirectory()) return readFileSync(path, 'utf8');
  const whole = join(path, JOURNAL_FILE);
  if (existsSync(whole)) return readFileSync(whole, 'utf8');
  const files = listJournalFiles(path).map(({ name }) => join(path, `${name}.ndjson`));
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
