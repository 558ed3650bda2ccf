import type { CellRecord } from '../../protocol/api/admin-types.ts';
import type { ExecJournal } from './sent-cells-journal.ts';

/** Reads what the gateway's list of a kernel's recent cells says about the notebook. */

/** Runs of one cell that the journal keeps; no fewer than the gateway lists. */
const MAX_RERUNS = 64;

/** The cells that have an execution count from after the kernel's last restart. */
export function cellsSinceRestart(records: readonly CellRecord[]): CellRecord[] {
  const ran = records.filter(({ count }) => count > 0);
  const restartAt = ran.findLastIndex(({ count }, at) => count <= (ran[at - 1]?.count ?? 0));
  return ran.slice(Math.max(0, restartAt));
}

/** The execution count of each cell's latest run, by the cell's id in the notebook. */
export function countsByCellId(records: readonly CellRecord[]): Map<string | undefined, number> {
  const recent = cellsSinceRestart(records).filter(({ cellId }) => cellId);
  return new Map(recent.map(({ cellId, count }) => [cellId, count]));
}

/** The `%undo` and `%restore` cells among these that have changed the variables. */
export function undosIn(records: readonly CellRecord[]): ExecJournal['undos'] {
  return records.flatMap(({ count, undo }) => {
    if (undo?.undoneTo !== undefined) return { count, to: undo.undoneTo };
    return undo?.restored ? { count, to: count, without: undo.restored.takenBack } : [];
  });
}

/** Adds all clients' undos, and their runs of appended cells, to the journal. Returns the new undos. */
export function recordUndosInJournal(
  journal: ExecJournal,
  records: readonly CellRecord[],
): ExecJournal['undos'] {
  const first = Math.min(...journal.appended.map(({ count }) => count));
  const fresh = undosIn(records.filter(({ undo }) => undo?.restarts === journal.restarts)).filter(
    ({ count }) => count > first && !journal.undos.some((known) => known.count === count),
  );
  journal.undos.push(...fresh);
  for (const { cellId, count } of cellsSinceRestart(records)) {
    const entry = journal.appended.find(({ id }) => id === cellId);
    if (entry !== undefined && count > entry.count && !entry.reruns?.includes(count))
      entry.reruns = [...(entry.reruns ?? []), count].slice(-MAX_RERUNS);
  }
  return fresh;
}
