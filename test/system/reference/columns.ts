import { DELAY_REASONS, HOST_REFUSALS } from '../../../core/delay-reasons.ts';
import { REPORTS, type ReportName, unitOf } from '../../../core/record/columns.ts';
import { code, joinEqualRows, page, table } from './markdown.ts';

export function columnsPage(): string {
  return page('CSV columns', [
    'Simulated and live runs write the same reports. Times count from the start of the trace, ' +
      'GPUs may be fractional, and shares range from 0 to 1. Most column names end in their unit, as `delay_ms` does. ' +
      'Where a name does not show the unit, the meaning ends in ($) for money, or in (share) for a fraction.',
    ...(Object.keys(REPORTS) as ReportName[]).flatMap((report) => [
      `## ${report}`,
      table(['Column', 'Meaning'], joinEqualRows(rowsOf(report))),
    ]),
    '## Reason codes',
    'The column `reason` of `cells.csv` says why a cell started when it did, or never ran.',
    codeTable(DELAY_REASONS, 'What happened to the cell'),
    '## Refusal codes',
    '`nbos explain` and `events.csv` use the refusal codes to say why a host did not take a cell. A replica is a copy of a kernel, and a host holds at most one replica of each kernel.',
    codeTable(HOST_REFUSALS, 'Why the host was ruled out'),
  ]);
}

function rowsOf(report: ReportName): string[][] {
  return REPORTS[report].map(({ name, meaning }) => {
    const unit = unitOf(name);
    const isInName = unit !== '$' && (unit !== 'share' || name.endsWith('share'));
    return [code(name), isInName ? sharedMeaning(meaning) : `${meaning} (${unit})`];
  });
}

/** Words a family of columns alike, so that they share a row. Their names tell them apart. */
function sharedMeaning(meaning: string): string {
  if (meaning.endsWith(': mean over completed cells'))
    return 'average over all completed cells; for example, `queue_mean_ms` is the average of `queue_ms` in [cells.csv](#cellscsv)';
  return meaning.replace(
    /^(wait for a cell to start|time from submission to reply), \d\dth percentile$/,
    '$1, percentiles',
  );
}

function codeTable(meanings: Readonly<Record<string, string>>, heading: string): string {
  const rows = Object.entries(meanings).map(([name, meaning]) => [code(name), meaning]);
  return table(['Code', heading], rows);
}
