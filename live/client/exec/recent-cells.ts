import type { CellRecord } from '../../protocol/api/admin-types.ts';
import { type ExecJournal, isCellInCurrentState } from './cell-journal.ts';

/** Reads what the gateway's list of a kernel's recent cells says about the notebook. */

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

/** The undos among these cells, and each `%restore` that has taken back one whole cell. */
export function undosIn(records: readonly CellRecord[]): ExecJournal['undos'] {
  return records.flatMap(({ count, undo }) => {
    if (undo?.undoneTo !== undefined) return { count, to: undo.undoneTo };
    const without = undo?.restored?.takenBack;
    return without === undefined ? [] : { count, to: count, without };
  });
}

/** Adds the undos of all clients to the journal. Returns whether any of them is new. */
export function recordUndosInJournal(
  journal: ExecJournal,
  records: readonly CellRecord[],
): boolean {
  const fresh = undosIn(records.filter(({ undo }) => undo?.restarts === journal.restarts)).filter(
    ({ count }) => !journal.undos.some((known) => known.count === count),
  );
  journal.undos.push(...fresh);
  // An undone cell that somebody has run again from the notebook is in effect again.
  const counts = countsByCellId(records);
  for (const entry of journal.appended) {
    const count = counts.get(entry.id) ?? 0;
    if (count > entry.count && !isCellInCurrentState(journal, entry.count, Infinity))
      entry.count = count;
  }
  return fresh.length > 0;
}
