import { existsSync } from 'node:fs';
import { pluralize } from '../../core/number-text.ts';
import { lowerBoundApplies, minutesText } from '../../sim/record/measures.ts';
import { tablePath } from '../../traces/native/header.ts';
import { MEMORY_CAPTION, type MemoryTimeline, memoryFigure } from '../figures/gpu-memory-figure.ts';
import {
  completionTimeFigure,
  costFigure,
  delayFigure,
  type Figure,
  gpuHoursFigure,
  gpusOverTimeFigure,
  moneyFigure,
  overheadStepsFigure,
  overviewFigure,
  type RunPlotData,
  subscriptionFigure,
  withFootnote,
} from '../figures/index.ts';
import type { ResultRow } from '../store/result-row.ts';
import { groupAcrossSeeds, type SeedGroup } from './comparison.ts';
import { comparisonLabel } from './comparison-verdicts.ts';
import { loadRun } from './load-run.ts';
import { readMemoryTimeline } from './memory-timeline.ts';

const MAX_POLICIES = 8;

/**
 * The figures that compare policies on the first trace, cluster and options of `shownRows`. Summary
 * figures show means over all seeds; time series and distributions show the first seed.
 */
export async function policyFigures(
  rows: readonly ResultRow[],
  shownRows = rows,
): Promise<Figure[]> {
  const groups = groupsShownInFigures(shownRows);
  const runs: RunPlotData[] = [];
  for (const { policy, rows: seeds } of groups)
    if (seeds[0]!.folder !== '') {
      const run = await loadRun(seeds[0]!.folder, policy);
      runs.push({ ...run, seeds: seeds.map(({ summary }) => summary) });
    }
  const [first] = groups;
  if (first === undefined || runs.length === 0) return [];
  const means = runs.map((run, i) => ({ ...run, summary: meanSummary(groups[i]!) }));
  const isBounded = groups.every((group) =>
    group.rows.every((row) => lowerBoundApplies(row.summary, row.config)),
  );
  const seeds = first.rows.length;
  const where = [`trace ${first.trace}`, `cluster ${first.cluster}`, first.options];
  const place = where.filter(Boolean).join(', ');
  const ofFirstSeed = `Seed ${first.rows[0]!.seed}, ${place}.`;
  const ofAllSeeds = seeds > 1 ? `Means over ${seeds} seeds, ${place}.` : ofFirstSeed;
  // An exported figure has no caption, so it says itself which seeds and which setting it shows.
  const setting = comparisonLabel(first, groupAcrossSeeds(rows));
  const footnote = (text: string): string[] => [
    ...(setting === '' ? [] : `Only ${setting}`.split(', ')),
    ...(seeds > 1 ? [text] : []),
  ];
  const seed = `seed ${first.rows[0]!.seed}`;
  const allSeeds = withNote(ofAllSeeds, footnote(`Means of ${seeds} seeds, with 95 % intervals`));
  const oneSeed = withNote(ofFirstSeed, footnote(`Only ${seed} of ${seeds}`));
  const bothSeeds = withNote(
    ofFirstSeed,
    footnote(`Curves: ${seed}. Dots: means of ${seeds} seeds, with 95 % intervals`),
  );
  const withTimeline = runs.filter((run) => run.timeline.timeMs.length > 1);
  const subscribing = withTimeline.filter((run) =>
    run.timeline.subscriptionRatio.some((ratio) => ratio > 0),
  );
  const withCells = runs.filter((run) => run.delaysMs.length > 0);
  const money = first.rows[0]!.config.fixed ? costFigure : moneyFigure;
  const of = (
    shown: readonly RunPlotData[],
    ...figures: ((all: readonly RunPlotData[]) => Figure)[]
  ) => (shown.length > 0 ? figures.map((figure) => figure(shown)) : []);
  const summed = means.filter((run) => Object.keys(run.summary).length > 0);
  return [
    ...of(summed, (all) => overviewFigure(all, isBounded)).map(allSeeds),
    ...(await memoryFigures(groups)).map(oneSeed),
    ...of(withTimeline, gpusOverTimeFigure, (all) => gpuHoursFigure(all, isBounded)).map(oneSeed),
    ...of(withCells, delayFigure, completionTimeFigure).map(bothSeeds),
    ...of(subscribing, subscriptionFigure).map(oneSeed),
    ...of(withTimeline, money).map(oneSeed),
    ...of(summed, overheadStepsFigure).map(allSeeds),
  ];
}

/** The runs that a report's figures show: those of its first trace, cluster and options. */
export function groupsShownInFigures(rows: readonly ResultRow[]): SeedGroup[] {
  return groupAcrossSeeds(rowsOfFirstSetting(rows)).slice(0, MAX_POLICIES);
}

/** The picture of GPU memory for the runs that share GPUs, if there are any. */
async function memoryFigures(groups: readonly SeedGroup[]): Promise<Figure[]> {
  const courses: MemoryTimeline[] = [];
  for (const { policy, rows } of groups) {
    const { folder, config, summary } = rows[0]!;
    const shares = folder !== '' && config.gpuSharing !== 'none';
    if (!shares || !existsSync(tablePath(folder, 'gpus.csv'))) continue;
    const samples = await readMemoryTimeline(folder);
    if (samples.length > 1 && samples.some(({ totalGb }) => totalGb > 0))
      courses.push({ name: policy, result: userLossText(summary), samples });
  }
  const caption = `The memory that notebooks and jobs hold or wait for. ${MEMORY_CAPTION}`;
  return courses.length === 0 ? [] : [memoryFigure("The GPUs' memory", caption, courses)];
}

/** What a run cost its users; '' for a run without a summary. */
export function userLossText(summary: ResultRow['summary']): string {
  const minutes = Number(summary['daily_lost_minutes']);
  const errors = pluralize(Number(summary['oom_errors']), 'out-of-memory error');
  return Number.isFinite(minutes) ? `${minutesText(minutes)} minutes lost per user, ${errors}` : '';
}

function withNote(note: string, footnotes: readonly string[]): (figure: Figure) => Figure {
  return (figure) => ({
    ...figure,
    caption: `${figure.caption} ${note}`,
    draw: (styles) =>
      figure
        .draw(styles)
        .map((svg) => footnotes.reduce((drawn, line) => withFootnote(drawn, line), svg)),
  });
}

/** The results whose parameters differ from those of the first result only in policy and seed. */
export function rowsOfFirstSetting(rows: readonly ResultRow[]): ResultRow[] {
  const [first] = rows;
  return rows.filter(
    (row) =>
      row.matrix === first?.matrix &&
      row.trace.label === first.trace.label &&
      row.cluster.label === first.cluster.label &&
      row.options.label === first.options.label,
  );
}

/**
 * Averages each numeric summary column over a group's seeds. Text columns come from the first seed.
 */
function meanSummary({ rows }: SeedGroup): ResultRow['summary'] {
  const [{ summary }] = rows as [ResultRow];
  return Object.fromEntries(
    Object.entries(summary).map(([column, value]) => {
      const values = rows.map((row) => row.summary[column]).filter(Number.isFinite) as number[];
      if (values.length === 0) return [column, value];
      return [column, values.reduce((sum, each) => sum + each, 0) / values.length];
    }),
  );
}
