import { statSync } from 'node:fs';
import { NbosError } from '../../../core/errors.ts';
import { pluralize } from '../../../core/number-text.ts';
import { defaultResourcesForGpus } from '../../../core/state/resources.ts';
import { TraceBuilder } from '../../native/trace-builder.ts';
import { RowError } from '../../tables/row-errors.ts';
import type { ImportContext, Importer, ImportResult } from '../importer.ts';
import { findNotebooks } from './folder.ts';
import { type NotebookRuns, readNotebook } from './notebook.ts';
import { runCountFromCounters, splitIntoWorkSessions, type WorkSession } from './work-sessions.ts';

/**
 * Reads the times that notebook files record for their cells. Neither the trace nor its notes name
 * a file, because notes are copied into reports, and paths often contain people's names.
 */

const HOUR_MS = 3_600_000;
/** Without --split-gap, a longer pause ends a session. */
const DEFAULT_GAP_HOURS = 8;

interface NotebookFile extends NotebookRuns {
  /** the Unix account that owns the file */
  readonly uid: number;
}

/** Reads every notebook under the path, and counts those that cannot be read. */
async function readFiles(context: ImportContext): Promise<NotebookFile[]> {
  const { notes, options, faults, onProgress } = context;
  const { paths, unlisted } = findNotebooks(context.path);
  let unread = 0;
  const take = (error: unknown): void => {
    if (options.badRows === 'drop' && error instanceof RowError) unread++;
    else faults.take(error);
  };
  const hint = 'Read it as its owner, or leave such folders out with --bad-rows drop.';
  for (const path of unlisted)
    take(new RowError('file-not-found', path, 'this folder cannot be listed', 'unlisted', hint));
  const stats = paths.map((path) => statSync(path));
  const totalBytes = stats.reduce((sum, { size }) => sum + size, 0);
  let doneBytes = 0;
  const files: NotebookFile[] = [];
  for (const [at, path] of paths.entries()) {
    const { size, uid } = stats[at]!;
    try {
      const progress = (done: number): void => onProgress?.(doneBytes + done, totalBytes);
      files.push({ ...(await readNotebook(path, progress)), uid });
    } catch (error) {
      take(error);
    }
    doneBytes += size;
  }
  const message = `left out: files or folders that cannot be read (${unread}); without --bad-rows drop, nbos trace check names them`;
  if (unread > 0) notes.assume('notebooks-unread', message);
  return files;
}

/**
 * Removes the runs that an earlier file has too, since a copy of a notebook inherits its times.
 * Files with more runs come first, so that a backup does not take cells from the original.
 */
function withoutCopiedRuns(files: readonly NotebookFile[]): NotebookFile[] {
  const seen = new Set<string>();
  const keyOf = ({ startMs, endMs, account }: NotebookRuns['runs'][number]): string =>
    `${startMs} ${endMs} ${account ?? ''}`;
  return files
    .toSorted((a, b) => b.runs.length - a.runs.length)
    .map((file) => {
      const runs = file.runs.filter((run) => !seen.has(keyOf(run)));
      for (const run of runs) seen.add(keyOf(run));
      return { ...file, runs };
    });
}

/** The notebooks whose runs become the trace. Notes say what is left out. */
function selectFiles({ path, notes, options }: ImportContext, files: readonly NotebookFile[]) {
  const leaveOut = (code: string, count: number, noun: string, why: string): void => {
    if (count > 0) notes.assume(code, `left out: ${pluralize(count, noun)} ${why}`);
  };
  const timed = files.filter(({ runs }) => runs.length > 0);
  const which = files.some(({ incomplete }) => incomplete > 0) ? 'complete, possible' : 'recorded';
  if (timed.length === 0)
    throw new NbosError(
      'trace-empty',
      `${path}: no cell has ${which} times, in ${pluralize(files.length, 'notebook')}`,
      'Colab and papermill record them, and JupyterLab does with its setting recordTiming. Or use nbos trace recorder.',
    );
  const wanted = timed.filter(({ showsGpu }) => showsGpu || options.gpuNotebooks === 'all');
  if (wanted.length === 0)
    throw new NbosError(
      'trace-empty',
      `${path}: there is no sign of a GPU in ${pluralize(timed.length, 'notebook')} with recorded times`,
      'If they do use one, add --gpu-notebooks all.',
    );
  const distinct = withoutCopiedRuns(wanted);
  const runsIn = (list: readonly NotebookRuns[]): number =>
    list.reduce((sum, { runs }) => sum + runs.length, 0);
  const incomplete = wanted.reduce((sum, file) => sum + file.incomplete, 0);
  const noSign = 'with no sign of a GPU; --gpu-notebooks all keeps them';
  leaveOut('notebooks-untimed', files.length - timed.length, 'notebook', 'without recorded times');
  leaveOut('notebooks-without-gpus', timed.length - wanted.length, 'notebook', noSign);
  leaveOut('runs-copied', runsIn(wanted) - runsIn(distinct), 'run', 'that another file has too');
  leaveOut('runs-incomplete', incomplete, 'run', 'without an end, or with impossible times');
  return distinct;
}

/** A sitting, with a key that is the same for all sittings of its user. */
interface Attributed {
  readonly sitting: WorkSession;
  readonly userKey: string;
  /** when the previous sitting in the same notebook ended; 0 for the first */
  readonly notBeforeMs: number;
}

/**
 * Assigns each sitting to a user: its Colab account, or else the file's owner. If all files without
 * an account have the same owner, each of them counts as a separate user.
 */
function attributedSittings({ notes, options }: ImportContext, files: readonly NotebookFile[]) {
  const gapMs = (options.splitGapHours || DEFAULT_GAP_HOURS) * HOUR_MS;
  const unsigned = files.filter(({ runs }) => runs.some(({ account }) => account === undefined));
  const hasOwners = new Set(unsigned.map(({ uid }) => uid)).size > 1;
  if (unsigned.length > 1)
    notes.assume(
      'users-assumed',
      `${pluralize(unsigned.length, 'notebook')} do not say who ran them, so each ${hasOwners ? "file's owner" : 'notebook'} counts as a user`,
    );
  const all = files.flatMap(({ runs, uid }, file) =>
    splitIntoWorkSessions(runs, gapMs).map((sitting, at, sittings): Attributed => {
      const { account } = sitting[0]!;
      const fallback = hasOwners ? `owner ${uid}` : `file ${file}`;
      const notBeforeMs = sittings[at - 1]?.at(-1)?.endMs ?? 0;
      return {
        sitting,
        userKey: account === undefined ? fallback : `account ${account}`,
        notBeforeMs,
      };
    }),
  );
  return all.sort((a, b) => a.sitting[0]!.startMs - b.sitting[0]!.startMs);
}

/** Each sitting is a session with one GPU. Sessions and users are numbered in the order of time. */
async function read(context: ImportContext): Promise<ImportResult> {
  const { notes, options, name, source, licence } = context;
  const sittings = attributedSittings(context, selectFiles(context, await readFiles(context)));
  const builder = new TraceBuilder();
  const shape = defaultResourcesForGpus(1_000);
  const users = new Map<string, string>();
  for (const [at, { sitting, userKey, notBeforeMs }] of sittings.entries()) {
    if (!users.has(userKey)) users.set(userKey, `u${users.size + 1}`);
    const session = builder.addSession({
      id: `s${at + 1}`,
      user: users.get(userKey)!,
      startMs: Math.max(notBeforeMs, sitting[0]!.startMs - options.startPadMs),
      endMs: sitting.at(-1)!.endMs + options.endPadMs,
    });
    for (const { startMs, endMs } of sitting)
      builder.addCell({ session, submitMs: startMs, durationMs: endMs - startMs, shape });
  }
  const proven = sittings.reduce((sum, { sitting }) => sum + runCountFromCounters(sitting), 0);
  const lost = proven - builder.cellCount;
  const evidence =
    lost > 0 ? ` (execution counts show at least ${pluralize(lost, 'more run')})` : '';
  notes.assume(
    'last-runs-only',
    `only each cell's last run is known${evidence}, so more cells ran, with shorter pauses. ` +
      'Every cell is taken to use one GPU, and a notebook to close after its last cell (--end-pad)',
  );
  notes.concerns('last-runs-only', 'estimated', 'all');
  return { trace: builder.build({ name, source, licence, rebase: true }) };
}

/** The importer for a notebook, or a folder of them, with times from Colab, Jupyter or papermill. */
export const notebooksImporter: Importer = {
  format: 'notebooks',
  title: 'a folder of notebooks whose cells have recorded times',
  isAnonymous: true,
  recognizes: ({ headers: [header] }) =>
    header?.list === 'cells' && header.names.includes('cell_type'),
  read,
};
