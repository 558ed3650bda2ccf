import { readFile } from 'node:fs/promises';
import { OPTIONS } from '../../core/config/options.ts';
import { NbosError } from '../../core/errors.ts';
import type { OnProgress } from '../../traces/files/input.ts';
import { suggestion } from '../../traces/files/suggest.ts';
import { shortNumber } from '../../traces/files/text-table.ts';
import { type LoadedTrace, loadTrace } from '../../traces/formats/load.ts';
import { checkTrace, type Finding } from '../../traces/inspect/check.ts';
import { describe } from '../../traces/inspect/describe.ts';
import { noteText } from '../../traces/native/notes.ts';
import { peakReservedGpus, sample } from '../../traces/native/sample.ts';
import type { ImportNote, Trace } from '../../traces/native/trace.ts';
import { type WriteOptions, writeNativeTrace } from '../../traces/native/writer.ts';
import { PROFILE_NAMES, synthesize } from '../../traces/synthesize/index.ts';
import { isPeopleName } from '../../traces/synthesize/people.ts';
import {
  type Arguments,
  demandedText,
  interruption,
  isSet,
  numberOf,
  printNote,
  printResult,
  textOf,
} from '../arguments.ts';
import { descriptionText } from '../text/describe.ts';
import { startProgress } from '../text/progress.ts';
import { fitAsInRun } from './fit.ts';
import { importRequest, tracePath, windowRequest } from './flags.ts';

/** Loads a trace while showing a progress bar. */
export function loadWithProgress(
  given: Arguments,
  path: string,
  request: Arguments,
): Promise<LoadedTrace> {
  return withReadingBar(given, (onProgress) => loadTrace(path, { ...request, onProgress }));
}

/** Shows a progress bar of the bytes read while `read` loads a trace. */
export async function withReadingBar(
  given: Arguments,
  read: (onProgress: OnProgress) => Promise<LoadedTrace>,
): Promise<LoadedTrace> {
  const progress = startProgress('reading', {
    unit: 'MB',
    scale: 1e6,
    quiet: isSet(given, 'quiet'),
  });
  try {
    const onProgress = (done: number, total: number): void => {
      if (interruption.signal.aborted) throw new NbosError('interrupted', 'reading was stopped');
      progress.update(done, total);
    };
    return await read(onProgress);
  } finally {
    progress.end();
  }
}

/** Prints each note from a trace import as one line on stderr. */
export function printImportNotes(given: Arguments, notes: readonly ImportNote[]): void {
  for (const note of notes) printNote(given, `note: ${noteText(note)}`);
}

function requestOf(given: Arguments): Arguments {
  return importRequest(given);
}

/** Writes a trace in our native format to the folder given by `--out`, and prints its size. */
function save(given: Arguments, trace: Trace, about: WriteOptions): void {
  const out = demandedText(given, 'out');
  writeNativeTrace(trace, out, { ...about, replace: isSet(given, 'replace') });
  const { sessions, cells, endMs, hash } = trace;
  const peakGpus = peakReservedGpus(trace);
  const hours = endMs / 3_600_000;
  printResult(
    given,
    `${out}: ${shortNumber(sessions.count)} sessions, ${shortNumber(cells.count)} cells, ` +
      `${shortNumber(hours)} h, at most ${shortNumber(peakGpus)} GPUs reserved at once`,
    { out, sessions: sessions.count, cells: cells.count, hours, peakGpus, hash },
  );
}

/** `nbos trace import`: converts a trace of any format into a native folder. */
export async function importTrace(given: Arguments): Promise<void> {
  const { trace, notes, seed, site } = await loadWithProgress(
    given,
    tracePath(given),
    requestOf(given),
  );
  printImportNotes(given, notes);
  save(given, trace, { seed, notes, site });
}

/** `nbos trace check`: prints a trace's errors and warnings, and fails if there is an error. */
export async function checkOne(given: Arguments): Promise<void> {
  const path = tracePath(given);
  const { usable, findings, trace } = await checkTrace(path, requestOf(given), {
    hosts: numberOf(given, 'hosts'),
    gpusPerHost: numberOf(given, 'gpus-per-host') ?? OPTIONS.gpusPerHost.default,
    fit: await fitAsInRun(given),
  });
  const counted = (severity: Finding['severity']): number =>
    findings.filter((finding) => finding.severity === severity).length;
  const errors = counted('error');
  const size = trace
    ? `${shortNumber(trace.sessions.count)} sessions, ${shortNumber(trace.cells.count)} cells; `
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

function findingLine(finding: Finding): string {
  return `${finding.severity}: ${noteText(finding)}`;
}

/** `nbos trace describe`: prints a trace's statistics. */
export async function describeOne(given: Arguments): Promise<void> {
  const { trace, notes } = await loadWithProgress(given, tracePath(given), requestOf(given));
  printImportNotes(given, notes);
  const hosts = numberOf(given, 'hosts');
  const gpusPerHost = numberOf(given, 'gpus-per-host') ?? OPTIONS.gpusPerHost.default;
  const description = describe(trace, hosts === undefined ? undefined : { hosts, gpusPerHost });
  printResult(given, descriptionText(description), description);
}

/** `nbos trace synthesize`: generates a synthetic trace, and writes it to `--out`. */
export function synthesizeOne(given: Arguments): Promise<void> {
  const name = demandedText(given, 'profile');
  const profile = PROFILE_NAMES.find((each) => each === name);
  if (profile === undefined)
    throw new NbosError(
      'usage',
      `--profile: unknown profile "${name}"`,
      suggestion(name, PROFILE_NAMES),
    );
  const users = numberOf(given, 'users');
  if (users !== undefined && !isPeopleName(profile))
    throw new NbosError('usage', '--users needs a profile of a lab or class', 'Use --sessions.');
  const seed = numberOf(given, 'seed')!;
  const trace = synthesize({
    profile,
    sessions: users ?? numberOf(given, 'sessions')!,
    hours: numberOf(given, 'hours')!,
    seed,
    cells: numberOf(given, 'cells'),
    gapFactor: numberOf(given, 'gap-factor'),
    runFactor: numberOf(given, 'run-factor'),
    peakGpus: numberOf(given, 'peak'),
  });
  save(given, trace, { seed });
  return Promise.resolve();
}

/** `nbos trace sample`: writes a time window or a subset of a trace's sessions to `--out`. */
export async function sampleOne(given: Arguments): Promise<void> {
  const seed = numberOf(given, 'seed')!;
  const { trace, notes, site } = await loadWithProgress(given, tracePath(given), requestOf(given));
  printImportNotes(given, notes);
  if (textOf(given, 'window') === undefined && textOf(given, 'peak') === undefined)
    throw new NbosError('usage', 'sample: expected --window, --peak or both, found neither');
  const part = sample(trace, windowRequest(given, seed));
  save(given, part, { seed, notes, site: site && { ...site, spanMs: part.endMs } });
}

/** `nbos trace recorder`: prints the recorder's source, of which the build has no copy. */
export async function printRecorder(given: Arguments): Promise<void> {
  const root = new URL(import.meta.url.endsWith('.ts') ? '../../' : '../../../', import.meta.url);
  const source = await readFile(new URL('traces/recorder/record_cells.py', root), 'utf8');
  printResult(given, source.trimEnd(), { source });
}
