import type { ResultRow } from '../store/result.ts';
import { comparisonsOf } from './comparison.ts';
import { intervalTable } from './conclude.ts';
import { COMPARED, DEPRECATED_MEASURES, RESERVATION } from './deprecated-measures.ts';
import type { Table } from './findings.ts';

/** Columns that intervals.csv still has, because programs of users read them. */
export const DEPRECATED_INTERVAL_COLUMNS = [
  { name: 'bootstrap_low', use: 'low' },
  { name: 'bootstrap_high', use: 'high' },
] as const;

type Row = Table['rows'][number];

/**
 * Matches the names of result columns that hold a metric's value, such as `mean` or `low`. These
 * columns are multiplied by 100 when a row is converted from fractions to percent.
 */
const IN_UNIT_OF_MEASURE = /^(mean|min|max|change|with_defaults|difference|(\w+_)?(low|high))$/;

/** Appends the deprecated measures and columns to a table, for its CSV file. */
export function withDeprecatedCells(table: Table, results: readonly ResultRow[]): Table {
  if (!table.columns.includes('measure')) return table;
  const rows = [...table.rows, ...inPercent(table)];
  if (!isIntervals(table)) return { ...table, rows };
  // Recompute the rows of deprecated measures instead of converting them: their savings are against
  // `reservation`, while this table's are against whichever policy is first.
  const isCompared = (row: Row) => COMPARED.some(({ name }) => row[measureIn(table)] === name);
  const all = [...rows.filter((row) => !isCompared(row)), ...comparedRows(table, results)];
  const sources = DEPRECATED_INTERVAL_COLUMNS.map(({ use }) => table.columns.indexOf(use));
  return {
    ...table,
    columns: [...table.columns, ...DEPRECATED_INTERVAL_COLUMNS.map(({ name }) => name)],
    rows: all.map((row) => [...row, ...sources.map((column) => row[column]!)]),
  };
}

/**
 * Whether a table is the built-in intervals.csv. Compares columns rather than the name, because a
 * user's study may call its own table "intervals".
 */
function isIntervals({ columns }: Table): boolean {
  return columns.join() === intervalTable([]).columns.join();
}

function measureIn(table: Table): number {
  return table.columns.indexOf('measure');
}

/**
 * Copies each row whose measure has a deprecated `_pct` name, with that name and values in percent.
 */
function inPercent(table: Table): Row[] {
  return table.rows.flatMap((row) => {
    const earlier = DEPRECATED_MEASURES.find(({ use }) => use === row[measureIn(table)]);
    if (earlier === undefined || !earlier.name.endsWith('_pct')) return [];
    const cells = table.columns.map((column, at) => {
      if (column === 'measure') return earlier.name;
      if (column === 'unit') return '%';
      return IN_UNIT_OF_MEASURE.test(column) ? 100 * Number(row[at]) : row[at]!;
    });
    return [cells];
  });
}

/**
 * Computes the extra rows of intervals.csv that hold deprecated metrics, for each combination of
 * trace, cluster, options and policy in `table`.
 */
function comparedRows(table: Table, results: readonly ResultRow[]): Row[] {
  const isReserved = (row: ResultRow) => row.policy.label === RESERVATION;
  const placeOf = (row: Row) => JSON.stringify(row.slice(0, measureIn(table)));
  const shown = new Set(table.rows.map(placeOf));
  const parts = [...new Set(results.map(({ matrix }) => matrix))];
  return parts.flatMap((part) => {
    const own = results.filter(({ matrix }) => matrix === part);
    const reservedFirst = [...own.filter(isReserved), ...own.filter((row) => !isReserved(row))];
    const measures = COMPARED.filter((each) => !each.needsSameWork || own.some(isReserved));
    const unit = table.columns.indexOf('unit');
    const unitOf = (row: Row) => measures.find(({ name }) => name === row[measureIn(table)])!.unit;
    return intervalTable(comparisonsOf(reservedFirst, measures))
      .rows.filter((row) => shown.has(placeOf(row)))
      .map((row) => row.with(unit, unitOf(row)));
  });
}
