import { readFile } from 'node:fs/promises';
import { OPTIONS } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import { type LoadedTrace, loadTrace } from '../../traces/formats/load.ts';
import { checkTrace, type TraceFinding } from '../../traces/inspect/check.ts';
import { describeTrace } from '../../traces/inspect/describe.ts';
import { importNoteText } from '../../traces/native/import-notes.ts';
import type { ImportNote, Trace } from '../../traces/native/trace.ts';
import { peakReservedGpus, sample } from '../../traces/native/trace-transforms.ts';
import { type NativeWriteOptions, writeNativeTrace } from '../../traces/native/writer.ts';
import { PROFILE_NAMES, synthesize } from '../../traces/synthesize/index.ts';
import { isPeopleProfileName } from '../../traces/synthesize/lab-and-class-traces.ts';
import { interruptController } from '../../util/async/ctrl-c-controller.ts';
import type { OnProgress } from '../../util/files/input.ts';
import { didYouMeanHint } from '../../util/text/suggest.ts';
import { formatShortNumber } from '../../util/text/text-table.ts';
import {
  getNumber,
  getString,
  isFlagSet,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../arguments.ts';
import { startProgressBar } from '../text/progress.ts';
import { traceDescriptionText } from '../text/trace-description.ts';
import { importOptionsFromFlags, samplingOptionsFromFlags, tracePathArgument } from './flags.ts';
import { createHostFitCheck } from './host-fit-check.ts';

/** Loads a trace while showing a progress bar. */
export function loadTraceWithProgress(
  given: ParsedArguments,
  path: string,
  request: ParsedArguments,
): Promise<LoadedTrace> {
  return withReadProgressBar(given, (onProgress) => loadTrace(path, { ...request, onProgress }));
}

/** Shows a progress bar of the bytes read while `read` loads a trace. */
export async function withReadProgressBar(
  given: ParsedArguments,
  read: (onProgress: OnProgress) => Promise<LoadedTrace>,
): Promise<LoadedTrace> {
  const progress = startProgressBar('reading', {
    unit: 'MB',
    scale: 1e6,
    quiet: isFlagSet(given, 'quiet'),
  });
  try {
    const onProgress = (done: number, total: number): void => {
      if (interruptController.signal.aborted)
        throw new NbosError('interrupted', 'reading was stopped');
      progress.update(done, total);
    };
    return await read(onProgress);
  } finally {
    progress.end();
  }
}

/** Prints each note from a trace import as one line on stderr. */
export function printImportNotes(given: ParsedArguments, notes: readonly ImportNote[]): void {
  for (const note of notes) printNote(given, `note: ${importNoteText(note)}`);
}

function requestOf(given: ParsedArguments): ParsedArguments {
  return importOptionsFromFlags(given);
}

/** Writes a trace in our native format to the folder given by `--out`, and prints its size. */
function save(given: ParsedArguments, trace: Trace, about: NativeWriteOptions): void {
  const out = requireString(given, 'out');
  writeNativeTrace(trace, out, { ...about, replace: isFlagSet(given, 'replace') });
  const { sessions, cells, endMs, hash } = trace;
  const peakGpus = peakReservedGpus(trace);
  const hours = endMs / 3_600_000;
  printResult(
    given,
    `${out}: ${formatShortNumber(sessions.count)} sessions, ${formatShortNumber(cells.count)} cells, ` +
      `${formatShortNumber(hours)} h, at most ${formatShortNumber(peakGpus)} GPUs reserved at once`,
    { out, sessions: sessions.count, cells: cells.count, hours, peakGpus, hash },
  );
}

/** `nbos trace import`: converts a trace of any format into a native folder. */
export async function importTrace(given: ParsedArguments): Promise<void> {
  const { trace, notes, seed, site } = await loadTraceWithProgress(
    given,
    tracePathArgument(given),
    requestOf(given),
  );
  printImportNotes(given, notes);
  save(given, trace, { seed, notes, site });
}

/** `nbos trace check`: prints a trace's errors and warnings, and fails if there is an error. */
export async function runTraceCheck(given: ParsedArguments): Promise<void> {
  const path = tracePathArgument(given);
  const { usable, findings, trace } = await checkTrace(path, requestOf(given), {
    hosts: getNumber(given, 'hosts'),
    gpusPerHost: getNumber(given, 'gpus-per-host') ?? OPTIONS.gpusPerHost.default,
    fit: await createHostFitCheck(given),
  });
  const counted = (severity: TraceFinding['severity']): number =>
    findings.filter((finding) => finding.severity === severity).length;
  const errors = counted('error');
  const size = trace
    ? `${formatShortNumber(trace.sessions.count)} sessions, ${formatShortNumber(trace.cells.count)} cells; `
    : '';
  const lines = [
    ...findings.map((finding) => findingLine(finding)),
    `${path}: ${usable ? 'usable' : 'not usable'}; ${size}kinds of errors: ${errors}, ` +
      `of warnings: ${counted('warning')}`,
  ];
  const [sessions, cells] = [trace?.sessions.count ?? 0, trace?.cells.count ?? 0];
  const hours = (trace?.endMs ?? 0) / 3_600_000;
  printResult(given, lines.join('\n'), { path, usable, sessions, cells, hours, findings });
  const first = findings.find(({ severity }) => severity === 'error');
  if (first === undefined) return;
  const { code, message, hint, first: place } = first;
  const where = place === path ? '' : `${place}: `;
  const more =
    errors > 1
      ? ` (and ${errors - 1} more ${errors === 2 ? 'kind of error' : 'kinds of errors'})`
      : '';
  throw new NbosError(
    code as 'file-corrupt',
    `${where}${message}${more}`,
    hint ?? (where === '' ? '' : 'Correct such rows, or leave them out with --bad-rows drop.'),
  );
}

function findingLine(finding: TraceFinding): string {
  return `${finding.severity}: ${importNoteText(finding)}`;
}

/** `nbos trace describe`: prints a trace's statistics. */
export async function runTraceDescribe(given: ParsedArguments): Promise<void> {
  const { trace, notes } = await loadTraceWithProgress(
    given,
    tracePathArgument(given),
    requestOf(given),
  );
  printImportNotes(given, notes);
  const hosts = getNumber(given, 'hosts');
  const gpusPerHost = getNumber(given, 'gpus-per-host') ?? OPTIONS.gpusPerHost.default;
  const description = describeTrace(
    trace,
    hosts === undefined ? undefined : { hosts, gpusPerHost },
  );
  printResult(given, traceDescriptionText(description), description);
}

/** `nbos trace synthesize`: generates a synthetic trace, and writes it to `--out`. */
export function runTraceSynthesize(given: ParsedArguments): Promise<void> {
  const name = requireString(given, 'profile');
  const profile = PROFILE_NAMES.find((each) => each === name);
  if (profile === undefined)
    throw new NbosError(
      'usage',
      `--profile: unknown profile "${name}"`,
      didYouMeanHint(name, PROFILE_NAMES),
    );
  const users = getNumber(given, 'users');
  if (users !== undefined && !isPeopleProfileName(profile))
    throw new NbosError('usage', '--users needs a profile of a lab or class', 'Use --sessions.');
  const seed = getNumber(given, 'seed')!;
  const trace = synthesize({
    profile,
    sessions: users ?? getNumber(given, 'sessions')!,
    hours: getNumber(given, 'hours')!,
    seed,
    cells: getNumber(given, 'cells'),
    gapFactor: getNumber(given, 'gap-factor'),
    runFactor: getNumber(given, 'run-factor'),
    peakGpus: getNumber(given, 'peak'),
  });
  save(given, trace, { seed });
  return Promise.resolve();
}

/** `nbos trace sample`: writes a time window or a subset of a trace's sessions to `--out`. */
export async function runTraceSample(given: ParsedArguments): Promise<void> {
  const seed = getNumber(given, 'seed')!;
  const { trace, notes, site } = await loadTraceWithProgress(
    given,
    tracePathArgument(given),
    requestOf(given),
  );
  printImportNotes(given, notes);
  if (getString(given, 'window') === undefined && getString(given, 'peak') === undefined)
    throw new NbosError('usage', 'sample: expected --window, --peak or both, found neither');
  const part = sample(trace, samplingOptionsFromFlags(given, seed));
  save(given, part, { seed, notes, site: site && { ...site, spanMs: part.endMs } });
}

/** `nbos trace recorder`: prints the recorder's source, of which the build has no copy. */
export async function printRecorderSource(given: ParsedArguments): Promise<void> {
  const root = new URL(import.meta.url.endsWith('.ts') ? '../../' : '../../../', import.meta.url);
  const source = await readFile(new URL('traces/recorder/record_cells.py', root), 'utf8');
  printResult(given, source.trimEnd(), { source });
}
