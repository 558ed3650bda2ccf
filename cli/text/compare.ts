import type { Comparison } from '../../experiments/report/comparison.ts';
import {
  comparisonFootnotes,
  comparisonTablesOf,
  HEADLINE_MEASURES,
  traceNotesOf,
  unfinishedWorkRemarks,
} from '../../experiments/report/comparison-tables.ts';
import { verdictsOf } from '../../experiments/report/comparison-verdicts.ts';
import type { ResultTable } from '../../experiments/report/findings.ts';
import { summarizeVerdicts } from '../../experiments/report/summary-text.ts';
import { isChangedWorkNote } from '../../traces/native/import-notes.ts';
import { textTable } from '../../util/text/text-table.ts';

/**
 * Formats a policy comparison as a table, with measures as rows and policies as columns. With
 * several seeds, values are means with 95 % intervals, and a second table shows the differences
 * from the first policy, paired by seed.
 */
export function comparisonText(comparison: Comparison, differingOptions?: ResultTable): string {
  const { values, differences } = comparisonTablesOf(comparison);
  const tables = [values, differences, differingOptions].filter((table) => table !== undefined);
  const all = [comparison];
  const notes = [
    ...unfinishedWorkRemarks(all),
    ...traceNotesOf(all),
    ...comparisonFootnotes(comparison),
  ];
  const lines = (texts: readonly string[]): string => texts.map((text) => `${text}\n`).join('');
  const below = lines(notes.filter((note) => !isChangedWorkNote(note)));
  return lines(notes.filter(isChangedWorkNote)) + [...tables.map(tableText), below].join('\n');
}

/**
 * Suggests adding the culling policies when the baseline is `reservation`. Savings against that
 * baseline alone overstate the gain for a site that already stops idle kernels.
 */
export function cullingBaselineHint(policies: readonly string[]): string {
  if (policies[0] !== 'reservation' || policies.some((name) => name.startsWith('culling')))
    return '';
  return `To compare with stopping idle kernels: --policies ${policies.join(',')},culling,culling-saved\n`;
}

function mainMeasures({ policies }: Comparison): Comparison['policies'] {
  return policies.map((each) => ({
    ...each,
    measures: each.measures.filter(({ measure }) => HEADLINE_MEASURES.has(measure.name)),
  }));
}

/** A comparison's main measures, the finding that opens its report, and any caveats. */
export function briefComparisonText(comparison: Comparison): string {
  const all = [comparison];
  const { values } = comparisonTablesOf({ ...comparison, policies: mainMeasures(comparison) });
  const { findings, caveats } = summarizeVerdicts(verdictsOf(all));
  const remarks = [...unfinishedWorkRemarks(all), ...traceNotesOf(all).filter(isChangedWorkNote)];
  return [tableText(values), ...findings.slice(0, 1), ...caveats, ...remarks, ''].join('\n');
}

export const DEMO_CAVEAT =
  'This is one synthetic day. Over ten others, notebookos and culling-saved tie in GPU-hours: see docs/performance.md.';

/** The finding that opens the demo's report, the main measures, and a key to the policies. */
export function demoText(comparison: Comparison): string {
  const policies = mainMeasures(comparison);
  return (
    `${summarizeVerdicts(verdictsOf([comparison])).findings[0]!.replace(/([;.]) /g, '$1\n')}\n` +
    `${DEMO_CAVEAT}\n\n` +
    `${tableText(comparisonTablesOf({ ...comparison, policies }).values)}\n` +
    'The table shows savings against reservation, which holds GPUs for whole sessions.\n' +
    'batch-fcfs starts a container for each cell, lcp takes one from a warm pool, and culling stops idle kernels.\n'
  );
}

function tableText({ columns, rows }: ResultTable): string {
  const right = columns.map((_, column) => column).slice(1);
  return textTable(columns, rows, { right });
}
