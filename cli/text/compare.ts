import type { Comparison } from '../../experiments/report/comparison.ts';
import type { Table } from '../../experiments/report/findings.ts';
import {
  notesOf,
  overviewOf,
  traceNotesOf,
  workRemarksOf,
} from '../../experiments/report/overview.ts';
import { textTable } from '../../traces/files/text-table.ts';
import { isAboutWork } from '../../traces/native/notes.ts';

/**
 * Measures as rows, policies as columns, ending with a newline. Several seeds show means with 95 %
 * intervals, and a second table has the differences to the first policy, seed by seed.
 */
export function comparisonText(comparison: Comparison, differingOptions?: Table): string {
  const { values, differences } = overviewOf(comparison);
  const tables = [values, differences, differingOptions].filter((table) => table !== undefined);
  const all = [comparison];
  const notes = [...workRemarksOf(all), ...traceNotesOf(all), ...notesOf(comparison)];
  const lines = (texts: readonly string[]): string => texts.map((text) => `${text}\n`).join('');
  const below = lines(notes.filter((note) => !isAboutWork(note)));
  return lines(notes.filter(isAboutWork)) + [...tables.map(tableText), below].join('\n');
}

function tableText({ columns, rows }: Table): string {
  const right = columns.map((_, column) => column).slice(1);
  return textTable(columns, rows, { right });
}
