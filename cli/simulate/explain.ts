import type { SchedulerEffect } from '../../core/effects.ts';
import { NbosError } from '../../core/errors.ts';
import type { SchedulerEvent } from '../../core/events.ts';
import {
  type HistoryFromReports,
  readHistoryFromReports,
} from '../../experiments/fidelity/run-history.ts';
import { didYouMeanHint } from '../../util/text/suggest.ts';
import { type ParsedArguments, requireString } from '../arguments.ts';
import { CellEventCollector, type Explanation, formatExplanation } from './explanation.ts';
import { explainFromRecord, readCellEvents } from './explanation-from-record.ts';
import { loadRepeatableRun, type RepeatableRun, repeatRun } from './repeat-run.ts';

/**
 * Explains one cell of a simulated run. If rerunning the simulation reproduces the recorded cells,
 * the explanation includes why each host was refused. Otherwise it uses only the reports.
 * @throws NbosError as `readHistoryFromReports`; usage for an unknown cell
 */
export async function explainSimulatedCell(given: ParsedArguments): Promise<Explanation> {
  const folder = requireString(given, 'run');
  const history = await readHistoryFromReports(folder);
  const id = requireString(given, 'session');
  const cell = Number(requireString(given, 'cell'));
  const about = {
    title: `session ${id}, cell ${cell}, policy ${history.policy}`,
    json: { session: id, cell },
  };
  const past = history.hasCells ? recordedCell(history, id, cell) : undefined;
  const run = await loadRepeatableRun(given, folder);
  const { why, watch } =
    typeof run === 'string' ? { why: run } : await repeatCell(given, run, history, id, cell);
  if (watch !== undefined && why === '')
    return formatExplanation({
      ...about,
      source: 'repeated',
      hops: watch.hops,
      cell: past ?? watch.cell,
    });
  if (past !== undefined)
    return explainFromRecord(about, history, past, why, await readCellEvents(folder, id, cell));
  if (watch?.cell === undefined)
    throw new NbosError(
      'run-incomplete',
      `${folder} kept no cells.csv and cannot be repeated, because ${why}`,
      'Explain the run of the first seed, or run the experiment with "cells": "all".',
    );
  const note = `A new simulation, not the record: the run kept no cells.csv, and ${why}.`;
  return formatExplanation({
    ...about,
    source: 'simulated',
    note,
    hops: watch.hops,
    cell: watch.cell,
  });
}

async function repeatCell(
  given: ParsedArguments,
  run: RepeatableRun,
  history: HistoryFromReports,
  id: string,
  cell: number,
): Promise<{ why: string; watch?: CellEventCollector }> {
  const { ids, firstCell } = run.trace.sessions;
  const session = ids.indexOf(id);
  if (session < 0) throw noSession(id, ids);
  const cells = firstCell[session + 1]! - firstCell[session]!;
  if (cell >= cells) throw noCell(cells, cell);
  const watch = new CellEventCollector(session, cell);
  const after = (event: SchedulerEvent, effects: readonly SchedulerEffect[]): void =>
    watch.after(event, effects);
  const explain = { session, cell };
  return { why: await repeatRun(given, run, history, { explain, watch: () => after }), watch };
}

function recordedCell({ sessions, cells }: HistoryFromReports, id: string, cell: number) {
  const ids = sessions.map((each) => each.id);
  const session = ids.indexOf(id);
  if (session < 0) throw noSession(id, ids);
  let count = 0;
  for (const past of cells) {
    if (past.session !== session) continue;
    if (past.cell === cell) return past;
    count++;
  }
  throw noCell(count, cell);
}

function noSession(id: string, ids: readonly string[]): NbosError {
  const hint = didYouMeanHint(id, ids, 'sessions.csv of the run lists them.');
  return new NbosError('usage', `--session: the run has no session "${id}"`, hint);
}

function noCell(cells: number, cell: number): NbosError {
  const has = cells === 0 ? 'no cells' : `cells 0 to ${cells - 1}`;
  return new NbosError('usage', `--cell: this session has ${has}, not ${cell}`);
}
