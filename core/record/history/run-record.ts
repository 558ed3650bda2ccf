import { resolveRecordedConfig } from '../../config/config.ts';
import type { JournalLine, JournalStart } from '../journal.ts';
import type {
  PastCell,
  PastHost,
  PastSession,
  RecordedRunHistory,
} from '../recorded-run-history.ts';
import { HistoryReader } from './reader.ts';

/** Lists the hosts, notebooks and cells that a reader has seen, as reports and simulations need them. */

export function readHistory(lines: Iterable<JournalLine>): HistoryReader {
  const history = new HistoryReader();
  for (const line of lines) history.take(line);
  return history;
}

export function runRecordOf(
  { policy, config, epochMs }: JournalStart,
  history: HistoryReader,
): RecordedRunHistory & { readonly cells: readonly PastCell[] } {
  const { at, fromMs } = history;
  const unfinished = history.allOpenCells().map((cell) => history.cellAt(cell, at));
  return {
    policy,
    config: resolveRecordedConfig(config),
    epochMs,
    fromMs,
    untilMs: at,
    hosts: pastHostsOf(history),
    sessions: pastSessionsOf(history),
    cells: [...history.ended, ...unfinished],
    levels: [],
    missing: '',
  };
}

function pastHostsOf({ hosts, hostNames }: HistoryReader): PastHost[] {
  return Array.from(hosts, ([host, { sizesMb, gpuType, pricePerHour, ...times }]) => ({
    host,
    name: hostNames.get(host) ?? `host ${host}`,
    gpuMillis: 1000 * sizesMb.length,
    gpuType,
    pricePerHour,
    requestedAt: times.requestedAt,
    upAt: times.upAt,
    endAt: times.endAt,
    end: times.end,
  }));
}

export function pastSessionsOf({ notebooks, names }: HistoryReader): PastSession[] {
  return Array.from(notebooks, ([session, { openedAt, closedAt, need, gpuType }]) => {
    const named = names.get(session);
    return {
      session,
      id: named?.kernel ?? `#${session}`,
      path: named?.path ?? '',
      user: named?.user ?? '',
      isKnown: named !== undefined,
      openedAt,
      closedAt,
      need,
      gpuType,
      isAdopted: named?.isAdopted,
      ...(named?.job && { job: named.job }),
    };
  });
}
