import { DEPRECATED_IN_COMMANDS } from '../../cli/deprecated.ts';
import { DEPRECATED_FIGURES } from '../../experiments/figures/deprecated.ts';
import { DEPRECATED_COMPARISON_FILES } from '../../experiments/report/deprecated-files.ts';
import { DEPRECATED_MEASURES } from '../../experiments/report/deprecated-measures.ts';
import { DEPRECATED_INTERVAL_COLUMNS } from '../../experiments/report/deprecated-tables.ts';
import { DEPRECATED_LIBRARY_FIELDS } from '../../experiments/run/deprecated.ts';
import { DEPRECATED_RUN_FIELDS } from '../../traces/runs/run-version-1.ts';
import { code, page, table } from './markdown.ts';

const SECTIONS: Readonly<Record<string, readonly { name: string; use: string }[]>> = {
  Commands: DEPRECATED_IN_COMMANDS,
  'JavaScript API': DEPRECATED_LIBRARY_FIELDS,
  'Files of a comparison': DEPRECATED_COMPARISON_FILES,
  'Fields of run.json': DEPRECATED_RUN_FIELDS,
  Measures: DEPRECATED_MEASURES,
  'Columns of intervals.csv': DEPRECATED_INTERVAL_COLUMNS,
  Figures: DEPRECATED_FIGURES,
};

export function deprecatedPage(): string {
  return page('Deprecated names', [
    'These names keep working, but new programs should use their successors. Deprecated ' +
      'columns of a run are marked under [CSV columns](columns.md). Deprecated columns keep ' +
      'their positions, and deprecated rows come last. ' +
      'Deprecated savings are always against `reservation`, and ' +
      '`differences.csv` is in seconds and percent.',
    ...Object.entries(SECTIONS).flatMap(([heading, names]) => [
      `## ${heading}`,
      table(
        ['Deprecated', 'Successor'],
        names.map(({ name, use }) => [code(name), code(use)]),
      ),
    ]),
  ]);
}
