import { type Measure, measureNamed } from '../../sim/record/measures.ts';
import {
  type CurvePanelData,
  curvesFigure,
  type Figure,
  isLogAxisClearer,
} from '../figures/index.ts';
import { labelWithoutRate } from '../matrix/matrix.ts';
import type { ResultRow } from '../store/result-row.ts';
import {
  createBaselineLookup,
  groupAcrossSeeds,
  measureGroup,
  type SeedGroup,
} from './comparison.ts';
import { timeUnitFor } from './time-unit.ts';

const PANELS = { delay_mean_ms: 'Mean wait', delay_p95_ms: 'Wait, 95th percentile' };
const CAPTION =
  'The time from the submission of a cell or job until it first starts, without later suspensions. Points are means over seeds, and vertical lines their 95 % confidence intervals. The policies are drawn slightly apart at each rate.';

/** The figure of waiting against the arrival rate, or none if no trace was run at several rates. */
export function arrivalRateFigures(rows: readonly ResultRow[]): Figure[] {
  const settings = Map.groupBy(groupAcrossSeeds(rows), (group) => {
    const trace = labelWithoutRate(group.rows[0]!.trace);
    return [trace, group.cluster, group.options].filter(Boolean).join(', ');
  });
  const swept = [...settings].filter(([, groups]) => new Set(groups.map(rateOf)).size > 1);
  if (swept.length === 0) return [];
  const panels = swept.flatMap(([setting, groups]) =>
    Object.entries(PANELS).map(([name, title]) =>
      panelOf(swept.length > 1 ? `${title}: ${setting}` : title, measureNamed(name), groups),
    ),
  );
  const log = isLogAxisClearer(panels);
  const axis = {
    label: `Arrival rate, as a multiple of the trace's${log ? ' (log scale)' : ''}`,
    log,
  };
  return [curvesFigure('load', 'Waiting against load', CAPTION, axis, panels)];
}

function rateOf({ rows }: SeedGroup): number {
  return rows[0]!.trace.spec.arrivalRate ?? 1;
}

function panelOf(title: string, measure: Measure, groups: readonly SeedGroup[]): CurvePanelData {
  const partner = createBaselineLookup(groups.flatMap(({ rows }) => rows));
  const waits = groups.map((group) => measureGroup(group, measure, partner).value);
  const { unit, scale } = timeUnitFor(waits);
  const values = groups.map((group, at) => ({
    policy: group.policy,
    x: rateOf(group),
    value: scale(waits[at]!),
  }));
  return { title, unit, values };
}
