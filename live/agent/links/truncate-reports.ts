import { encodeUtf8 } from '../../protocol/jupyter/headers.ts';
import { readField } from '../../protocol/jupyter/json-fields.ts';
import { ownErrorIn, ownErrorMetadata } from '../../protocol/jupyter/own-errors.ts';
import { withSenderPrefix } from '../../protocol/jupyter/user-notes.ts';
import type { EndedCellSummary, KernelReport } from '../../protocol/wire/messages.ts';

const SHORT_REPLY_CHARS = 1_000;
const NAMES_KEPT = 100;
const NAME_CHARS = 200;
const LAST_CELLS = 4;

/**
 * The reports of a host's kernels, with at most about `maxBytes` of what user code can inflate:
 * old replies and names of variables. The largest reports are shortened first, so other notebooks
 * keep theirs whole. Waiting cells are never left out; the gateway limits them for each user.
 */
export function truncateReports(
  reports: readonly KernelReport[],
  maxBytes: number,
): KernelReport[] {
  const sized = reports.map((report) => ({ report, bytes: sizeOf(report) }));
  let total = sized.reduce((sum, { bytes }) => sum + bytes, 0);
  for (const shorten of [withoutDetails, withLastCells])
    for (const each of sized.toSorted((a, b) => b.bytes - a.bytes)) {
      if (total <= maxBytes) break;
      each.report = shorten(each.report);
      total -= each.bytes;
      each.bytes = sizeOf(each.report);
      total += each.bytes;
    }
  return sized.map(({ report }) => report);
}

function sizeOf(report: KernelReport): number {
  const { decided, unreplicated, pinned, pinKinds = [], pinVariables = [] } = report;
  let chars = 0;
  for (const { header, session, msgId, entry } of decided)
    chars += header.length + session.length + msgId.length + replyChars(entry);
  for (const { name, reason } of unreplicated) chars += name.length + reason.length + 24;
  for (const name of [...pinned, ...pinKinds, ...pinVariables]) chars += name.length + 3;
  return chars;
}

function replyChars(entry: EndedCellSummary['entry']): number {
  return entry.type === 'end' ? entry.reply.content.length + entry.reply.metadata.length : 0;
}

function withoutDetails(report: KernelReport): KernelReport {
  const { decided, unreplicated, pinned, pinKinds, pinVariables } = report;
  const cut = (text: string): string =>
    text.length > NAME_CHARS ? `${text.slice(0, NAME_CHARS)}…` : text;
  const rest = ({ length }: readonly unknown[]): string[] =>
    length > NAMES_KEPT ? [`${length - NAMES_KEPT} more`] : [];
  return {
    ...report,
    decided: decided.map(withShortReply),
    pinned: [...pinned.slice(0, NAMES_KEPT).map(cut), ...rest(pinned)],
    ...(pinKinds && { pinKinds: pinKinds.slice(0, NAMES_KEPT).map(cut) }),
    ...(pinVariables && { pinVariables: pinVariables.slice(0, NAMES_KEPT).map(cut) }),
    unreplicated: [
      ...unreplicated
        .slice(0, NAMES_KEPT)
        .map((each) => ({ ...each, name: cut(each.name), reason: cut(each.reason) })),
      ...rest(unreplicated).map((name) => ({ name, reason: 'left out for reportBytes' })),
    ],
  };
}

function withShortReply(cell: EndedCellSummary): EndedCellSummary {
  const { entry, count } = cell;
  if (entry.type !== 'end' || replyChars(entry) <= SHORT_REPLY_CHARS) return cell;
  const whole = encodeUtf8(entry.reply.content);
  const field = (name: string): string | undefined => readField(whole, name)?.slice(0, NAME_CHARS);
  const [status = 'ok', ename, evalue = ''] = ['status', 'ename', 'evalue'].map(field);
  const note = withSenderPrefix(
    "this reply's details were left out: its host's report exceeded reportBytes.",
  );
  const content = JSON.stringify({
    status,
    execution_count: count,
    ...(ename === undefined ? {} : { ename, evalue, traceback: [] }),
    payload: [{ source: 'page', data: { 'text/plain': note }, start: 0 }],
    user_expressions: {},
  });
  const metadata = ownErrorMetadata(ownErrorIn(entry.reply.metadata));
  return { ...cell, entry: { ...entry, reply: { content, metadata } } };
}

function withLastCells(report: KernelReport): KernelReport {
  return { ...report, decided: report.decided.slice(-LAST_CELLS) };
}
