import { existsSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { JOURNAL_FILE } from '../../../core/record/journal.ts';
import { loadLiveWhatIfBasis } from '../../../experiments/fidelity/fidelity.ts';
import { waitForInterrupt } from '../../../live/launch/until-interrupted.ts';
import { ANSWERS_FILE, RUN_FILE } from '../../../traces/runs/run-folder.ts';
import {
  getNumber,
  type ParsedArguments,
  printNote,
  printResult,
  requireString,
} from '../../arguments.ts';
import { loadSimulatedWhatIfBasis, NO_WHAT_IF_FOR_PROGRAM } from '../recorded-workload.ts';
import { describeViewedRun } from './run-description.ts';
import { serveView } from './serve.ts';
import { writeRecordedJournal, writeSimulatedJournal } from './write-journal.ts';

/** `nbos view`: serves the dashboard for a finished run until Ctrl-C. */
export async function viewRun(given: ParsedArguments): Promise<void> {
  const run = runIn(given, requireString(given, 'run'));
  const folder = mkdtempSync(join(tmpdir(), 'nbos-view-'));
  try {
    const isLive = existsSync(join(run, JOURNAL_FILE));
    const basis = () => (isLive ? loadLiveWhatIfBasis(run) : loadSimulatedWhatIfBasis(given, run));
    const note = isLive
      ? await writeRecordedJournal(folder, run)
      : await writeSimulatedJournal(given, folder, run);
    if (note !== '') printNote(given, note);
    if (existsSync(join(run, ANSWERS_FILE))) printNote(given, `note: ${NO_WHAT_IF_FOR_PROGRAM}`);
    const { url, close } = await serveView(
      folder,
      getNumber(given, 'port') ?? 0,
      describeViewedRun(run),
      basis,
    );
    printResult(given, `Open ${url}\nCtrl-C ends it.`, { url, note });
    await waitForInterrupt();
    close();
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
  process.exit(0);
}

/**
 * Resolves the run to view: `folder` if it is a run folder, else a run folder inside it.
 */
function runIn(given: ParsedArguments, folder: string): string {
  if (existsSync(join(folder, RUN_FILE)) || !existsSync(folder)) return folder;
  if (!statSync(folder).isDirectory())
    throw new NbosError(
      'file-not-found',
      `${folder} is a file; expected the folder of a run`,
      'To view a trace, first run it: nbos simulate --trace FILE --out FOLDER.',
    );
  const place = ['runs', 'day'].map((name) => join(folder, name)).find(existsSync) ?? folder;
  const runs = readdirSync(place)
    .sort()
    .map((name) => join(place, name))
    .filter((path) => existsSync(join(path, RUN_FILE)));
  // Most seeds of a comparison keep no cells.csv, and so have little to show.
  const detailed = runs.filter((path) => existsSync(join(path, 'cells.csv')));
  const [first, ...others] = detailed.length > 0 ? detailed : runs;
  if (first === undefined)
    throw new NbosError(
      'run-incomplete',
      `${folder} is not a finished run`,
      'Name a folder that simulate, compare or replay wrote.',
    );
  if (others.length > 0)
    printNote(given, `note: showing ${first}; others are ${others.join(', ')}`);
  return first;
}
