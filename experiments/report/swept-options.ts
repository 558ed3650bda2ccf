import type { Config, PartialConfig } from '../../core/config/options.ts';
import type { ResultRow } from '../store/result-row.ts';
import type { ResultTable } from './findings.ts';

/** A column with the value that one option had in each run. */
export interface SweptOption {
  readonly column: string;
  readonly valueIn: (run: ResultRow) => string | number;
}

const ARRIVAL_RATE: SweptOption = {
  column: 'arrival_rate',
  valueIn: ({ trace }) => trace.spec.arrivalRate ?? 1,
};

/** The columns of intervals.csv that say which runs a row is about. */
const LABEL_COLUMNS = ['trace', 'cluster', 'options', 'policy'];

/**
 * The options that the experiment sets and that differ between its runs, sorted by name. Each
 * member of `policyOptions` counts as an option, and the trace's arrival rate comes last.
 */
export function sweptOptions(runs: readonly ResultRow[]): SweptOption[] {
  const sets = new Set<PartialConfig>(
    runs.flatMap(({ cluster, policy, options }) => [cluster.config, policy.config, options.config]),
  );
  const readers = new Map<string, (config: Config) => unknown>();
  for (const { policyOptions = {}, ...others } of sets) {
    for (const name of Object.keys(others) as (keyof Config)[])
      readers.set(name, (config) => config[name]);
    for (const name of Object.keys(policyOptions))
      readers.set(`policyOptions.${name}`, (config) => config.policyOptions[name]);
  }
  const options = [...readers.keys()].sort().map((name) => ({
    column: `option_${name}`,
    valueIn: (run: ResultRow) => fieldOf(readers.get(name)!(run.config)),
  }));
  return [...options, ARRIVAL_RATE].filter(({ valueIn }) => new Set(runs.map(valueIn)).size > 1);
}

function fieldOf(value: unknown): string | number {
  if (typeof value === 'object') return JSON.stringify(value);
  if (typeof value === 'boolean') return Number(value);
  return (value as string | number | undefined) ?? '';
}

/** Appends the swept options to a table whose rows are named by labels, such as intervals.csv. */
export function withSweptOptions(table: ResultTable, runs: readonly ResultRow[]): ResultTable {
  if (!LABEL_COLUMNS.every((name, at) => table.columns[at] === name)) return table;
  const swept = sweptOptions(runs);
  const byLabels = new Map(
    runs.map((run) => {
      const labels = [run.trace, run.cluster, run.options, run.policy].map(({ label }) => label);
      return [JSON.stringify(labels), run];
    }),
  );
  return {
    ...table,
    columns: [...table.columns, ...swept.map(({ column }) => column)],
    rows: table.rows.map((row) => {
      const run = byLabels.get(JSON.stringify(row.slice(0, LABEL_COLUMNS.length)));
      return [...row, ...swept.map((option) => (run === undefined ? '' : option.valueIn(run)))];
    }),
  };
}
