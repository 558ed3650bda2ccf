import type { Config } from '../../core/config/options.ts';
import { workRemarks } from '../../sim/record/completed-work.ts';
import {
  formatMeasure,
  isLowerBoundMeasure,
  isRevenueMeasure,
  lowerBoundApplies,
  MEASURES,
} from '../../sim/record/measures.ts';
import type { RunSummary } from '../../sim/record/summary.ts';
import { textTable } from '../../util/text/text-table.ts';

const COUNTS = ['sessions', 'cells', 'completed', 'aborted', 'rejected', 'unfinished'] as const;

/** A run's summary as a two-column table, followed by remarks on late or unfinished work. */
export function summaryText(summary: RunSummary, config: Config): string {
  const counts = COUNTS.filter((name) => name === 'cells' || summary[name] !== 0);
  const rows = [
    ...['trace', 'policy', ...counts].map((name) => [name, formatMeasure(summary[name], name)]),
    ...MEASURES.filter(
      ({ needsSameWork, isRare, of }) => !needsSameWork && (!isRare || of(summary) > 0),
    )
      .filter(({ name }) => !(config.fixed && isRevenueMeasure(name)))
      .filter(({ name }) => !isLowerBoundMeasure(name) || lowerBoundApplies(summary, config))
      .map(({ name, label, of }) => [label, formatMeasure(of(summary), name)]),
  ];
  const remarks = workRemarks(summary).map(({ text }) => `${summary['policy']} ${text}.\n`);
  return textTable(['measure', 'value'], rows, { right: [1] }) + remarks.join('');
}
