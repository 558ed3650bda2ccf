import { NbosError } from '../../core/errors.ts';
import type { PastCell, RecordedRunHistory } from '../../core/record/recorded-run-history.ts';
import {
  type JournalPart,
  journalPartHistory,
  parseJournal,
  readJournal,
  replayJournalPart,
  whyReplayDiverges,
} from '../../experiments/fidelity/read-journal.ts';
import { readHistoryFromReports } from '../../experiments/fidelity/run-history.ts';
import { AdminClient, findKernelByName } from '../../live/client/admin-client.ts';
import { findGatewayAddress } from '../../live/client/running-systems.ts';
import { JOB_ID_PATTERN, type JobStatus } from '../../live/protocol/api/job-types.ts';
import { withoutVsCodeIds } from '../../live/protocol/api/vscode-session-path.ts';
import { mergeRecordings, stripReplayPathAffixes } from '../../sim/recorded/merge-recordings.ts';
import { getNumber, getString, type ParsedArguments, requireString } from '../arguments.ts';
import { CellEventCollector, type Explanation, formatExplanation } from './explanation.ts';
import { explainFromRecord, readCellEvents } from './explanation-from-record.ts';
import { fetchLiveJournal } from './recorded-workload.ts';

/** Identifies the cell to look up in a gateway's journal of scheduler events. */
interface Wanted {
  /** id of the cell's kernel, or path of the cell's notebook */
  readonly kernel: string;
  /** the cell's sequence number within its kernel; undefined selects the kernel's latest cell */
  readonly cell: number | undefined;
}

/**
 * `nbos explain KERNEL`: why a cell of the running system waited or waits.
 * @throws NbosError system-not-found, kernel-unknown, usage for an unknown cell
 */
export async function explainLiveCell(given: ParsedArguments): Promise<Explanation> {
  const client = new AdminClient(findGatewayAddress());
  const { kernels, user } = await client.status();
  const name = requireString(given, 'run');
  if (
    JOB_ID_PATTERN.test(name) &&
    !kernels.some((each) => each.id.startsWith(name) && each.queue.length)
  ) {
    // The scheduler sees a job as a cell only from the time it is queued until it ends. At other
    // times there is no cell to explain, so show the job's state.
    const job = await client.json<JobStatus>(`/nbos/jobs/${name}`).catch(() => undefined);
    if (job) return { text: `job ${name}: ${job.state}\n${job.reason}`.trim(), json: { job } };
  }
  const { id, path, queue, hostShortage } = findKernelByName(kernels, name);
  const shown = withoutVsCodeIds(path) || id;
  const count = getNumber(given, 'cell');
  const cells = await client.cells(id);
  const cell = count === undefined ? cells.at(-1) : cells.find((each) => each.count === count);
  if (hostShortage !== undefined && count === undefined && queue.length === 0)
    return { text: `${shown} cannot run cells: ${hostShortage}`, json: { now: hostShortage } };
  if (cell === undefined)
    throw new NbosError(
      'usage',
      count === undefined ? `${shown} has run no cell yet` : `--cell: no cell [${count}]`,
      'The latest cells are known by the number that stands beside them in the notebook.',
    );
  const title = `${shown}, ${cell.count > 0 ? `cell [${cell.count}]` : 'a cell that waits'}`;
  const wanted = { kernel: id, cell: cell.cell };
  const parts = await (user?.admin === false ? partsSince(client, wanted) : fetchLiveJournal());
  const { text, json } = await explained(parts, wanted, title);
  const at = queue.findIndex((each) => each.cell === cell.cell);
  const now = queue[at]?.reason ?? '';
  const ahead = at > 0 && queue[0]!.state === 'waiting' ? queue[0]!.reason : '';
  const { gpuReason } = cell;
  return {
    text: [text, gpuReason, now && `now: ${now}`, ahead && `the first in line: ${ahead}`]
      .filter(Boolean)
      .join('\n'),
    json: {
      ...(json as object),
      ...(gpuReason && { gpuReason }),
      ...(now && { now }),
      ...(ahead && { ahead }),
    },
  };
}

/**
 * Downloads the gateway's journal files, newest first, until one contains the cell's submission.
 * Returns them oldest first. Used for users who are not administrators.
 */
async function partsSince(client: AdminClient, wanted: Wanted): Promise<JournalPart[]> {
  const parts: JournalPart[] = [];
  for await (const text of client.journalParts()) {
    parts.unshift(...(await parseJournal(text, client.url)));
    if (placeOf(parts.slice(0, 1), wanted) !== undefined) break;
  }
  return parts;
}

/**
 * Explains a cell's wait from the journal of a run that `nbos replay` recorded.
 * @throws NbosError journal-invalid, usage
 */
export async function explainFromJournal(given: ParsedArguments): Promise<Explanation> {
  const kernel = getString(given, 'session') ?? '';
  const cell = getNumber(given, 'cell');
  const folder = requireString(given, 'run');
  const parts = await readJournal(folder);
  return explained(parts, { kernel, cell }, `${kernel}, cell ${cell ?? '(latest)'}`, folder);
}

/**
 * Explains a cell's wait by replaying the journal's events through the scheduler, which reveals why
 * each host was refused. If the replay does not reproduce the recorded decisions, uses only the CSV
 * reports in `folder`, or the outcomes in the journal.
 */
async function explained(
  all: readonly JournalPart[],
  wanted: Wanted,
  title: string,
  folder?: string,
): Promise<Explanation> {
  const place = placeOf(all, wanted);
  if (place === undefined)
    throw new NbosError(
      'usage',
      `the journal has no such cell of ${wanted.kernel || 'any notebook'}`,
      'It keeps 30 days, and cells that were not run for the scheduler are not in it.',
    );
  const { at: first, session, cell } = place;
  const { policy, hosts: names, start } = all[first]!;
  const about = {
    title: `${title}, policy ${policy instanceof NbosError ? start.policy : policy.name}`,
    json: { cell },
    names,
    epochMs: start.epochMs,
  };
  // The cell may end in a later journal part, so include all later parts that the same scheduler
  // instance wrote (same `epochMs`).
  const parts = all.slice(first).filter((each) => each.start.epochMs === start.epochMs);
  const watch = new CellEventCollector(session, cell);
  const observer = {
    watch: () => undefined,
    before: () => undefined,
    after: watch.after.bind(watch),
  };
  let why = '';
  for (const part of parts) {
    why = whyReplayDiverges(part);
    if (why === '') replayJournalPart(part, observer, { session, cell });
    if (why !== '' || watch.cell !== undefined) break;
  }
  if (why === '')
    return formatExplanation({ ...about, source: 'repeated', hops: watch.hops, cell: watch.cell });
  const { history, past } = inJournal(parts, session, cell);
  const reported = folder === undefined ? undefined : await inReports(folder, history, past);
  if (reported === undefined) return explainFromRecord(about, history, past, why);
  return explainFromRecord(about, reported.history, reported.past, why, reported.events);
}

/** The cell's latest state in the journal. `parts[0]` must contain the cell's submission. */
function inJournal(parts: readonly JournalPart[], session: number, cell: number) {
  let found: { history: RecordedRunHistory; past: PastCell } | undefined;
  for (const part of parts) {
    const history = journalPartHistory(part);
    const past = history.cells.findLast((each) => each.session === session && each.cell === cell);
    if (past === undefined) break;
    found = { history, past };
    if (past.endedAt !== -1) break;
  }
  return found!;
}

/**
 * Finds a journal's cell in the run's CSV reports. Undefined if it is not there: the reports cover
 * only the time since the gateway's last start.
 */
async function inReports(folder: string, journal: RecordedRunHistory, wanted: PastCell) {
  const history = await readHistoryFromReports(folder);
  if (history.epochMs !== journal.epochMs || history.hosts.length === 0) return undefined;
  // Try both names that the session can have in the reports: the kernel id, which a gateway uses,
  // and the notebook's name, which `nbos replay` uses.
  const kernel = journal.sessions.find(({ session }) => session === wanted.session)?.id;
  const names = [kernel, mergeRecordings([journal]).sessions.get(wanted.session)?.id];
  for (const past of history.cells) {
    const { id } = history.sessions[past.session]!;
    if (past.cell === wanted.cell && past.submittedAt === wanted.submittedAt && names.includes(id))
      return { history, past, events: await readCellEvents(folder, id, past.cell) };
  }
  return undefined;
}

/**
 * Finds the cell's latest submission in the journal. Returns the index in `parts` and the
 * scheduler's session and cell numbers, or undefined if the cell was never submitted.
 */
function placeOf(parts: readonly JournalPart[], { kernel, cell: wanted }: Wanted) {
  for (let at = parts.length - 1; at >= 0; at--) {
    const part = parts[at]!;
    const isIt = (each: { kernel: string; path: string; name: string }): boolean =>
      [each.kernel, each.path, each.name, stripReplayPathAffixes(each.path)].includes(kernel);
    const sessions = new Set([...part.sessions.values()].filter(isIt).map((each) => each.session));
    const event = part.events.findLast(
      (each) =>
        each.kind === 'cell-submitted' &&
        sessions.has(each.session) &&
        (wanted === undefined || each.cell === wanted),
    );
    if (event?.kind === 'cell-submitted') return { at, session: event.session, cell: event.cell };
  }
  return undefined;
}
