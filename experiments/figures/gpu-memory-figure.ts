import * as Plot from '@observablehq/plot';
import { drawPanel } from './drawing/panel-layout.ts';
import { BACKGROUND_COLOR, GRID_COLOR, OPTION_LOWERED_COLOR, TEXT_COLOR } from './drawing/theme.ts';
import type { Figure } from './figure.ts';

/** What becomes of GPU memory, from the bottom of the chart to its top, in the dashboard's hues. */
const LAYERS = {
  running: { label: 'running', color: '#107f63' },
  idle: { label: 'idle', color: GRID_COLOR },
  outside: { label: 'outside NotebookOS', color: '#8a63b8' },
  parked: { label: 'parked in RAM', color: OPTION_LOWERED_COLOR },
  waiting: { label: 'waiting for memory', color: '#c83603' },
} as const;

type Layer = keyof typeof LAYERS;

/** The memory of all GPUs at one moment. */
export interface MemorySample {
  readonly hour: number;
  readonly totalGb: number;
  readonly gb: Readonly<Record<Layer, number>>;
  /** out-of-memory errors since the previous sample */
  readonly errors: number;
}

export interface MemoryTimeline {
  readonly name: string;
  /** a few words on the outcome of the run */
  readonly result: string;
  readonly samples: readonly MemorySample[];
}

const MAX_POINTS = 600;
export const MEMORY_CAPTION =
  'The dashed line is all that the GPUs have. A cross marks a sample with out-of-memory errors.';

/** A panel for each run, with the GPUs' memory over time. The first `alike` share their axes. */
export function memoryFigure(
  title: string,
  caption: string,
  runs: readonly MemoryTimeline[],
  alike = runs.length,
): Figure {
  const draw: Figure['draw'] = (styles) =>
    runs.map((run, at) => {
      const name = styles.get(run.name)?.name ?? run.name;
      return panel(title, { ...run, name }, at < alike ? runs.slice(0, alike) : [run]);
    });
  return { name: 'gpu-memory', title, caption, policies: [], draw };
}

function panel(title: string, run: MemoryTimeline, peers: readonly MemoryTimeline[]): string {
  const all = peers.flatMap(({ samples }) => samples);
  const highest = (value: (sample: MemorySample) => number): number =>
    all.reduce((max, sample) => Math.max(max, value(sample)), 0);
  const hours =
    highest(({ hour, gb }) => (gb.running + gb.waiting > 0 ? hour : 0)) ||
    highest(({ hour }) => hour);
  const stackGb = highest(({ gb }) => Object.values(gb).reduce((sum, each) => sum + each));
  const topGb =
    1.08 *
    Math.max(
      stackGb,
      highest(({ totalGb }) => totalGb),
    );
  const shown = thinned(run.samples.filter(({ hour }) => hour <= hours));
  const used = (Object.keys(LAYERS) as Layer[]).filter((layer) => all.some(({ gb }) => gb[layer]));
  const areas = used.flatMap((layer) =>
    shown.map(({ hour, gb }) => ({ hour, color: LAYERS[layer].color, gb: gb[layer] })),
  );
  // The line of the total needs a point only where it changes.
  const totals = shown.filter(
    ({ totalGb }, at) => totalGb !== shown[at - 1]?.totalGb || at === shown.length - 1,
  );
  const total = { x: 'hour', y: 'totalGb', curve: 'step-after' } as const;
  const options = {
    marginLeft: 44,
    marginRight: 58,
    marginTop: 24,
    marginBottom: 36,
    x: { domain: [0, hours], label: 'hours since the start' },
    y: { domain: [0, topGb], label: 'GPU memory, GB', ticks: 5 },
    marks: [
      Plot.areaY(areas, { x: 'hour', y: 'gb', fill: 'color' }),
      Plot.line(totals, { ...total, stroke: BACKGROUND_COLOR, strokeWidth: 3 }),
      Plot.line(totals, { ...total, strokeDasharray: '4 3', strokeWidth: 1.5 }),
      Plot.text(['all GPUs'], { x: hours, y: totals.at(-1)!.totalGb, textAnchor: 'start', dx: 4 }),
      Plot.dot(
        shown.filter(({ errors }) => errors > 0),
        { x: 'hour', y: 0.98 * topGb, symbol: 'times', stroke: TEXT_COLOR, r: 4 },
      ),
    ],
  };
  return drawPanel({
    title: `${title}: ${run.name}`,
    words: run.result,
    legend: used.map((layer) => {
      const { label, color } = LAYERS[layer];
      return { label, style: { color, dash: '' } };
    }),
    axes: [{ title: run.name, note: run.result, height: 230, options }],
  });
}

/** Replaces runs of samples by their means, so that at most `MAX_POINTS` are left. */
function thinned(samples: readonly MemorySample[]): MemorySample[] {
  const size = Math.max(1, Math.ceil(samples.length / MAX_POINTS));
  return Array.from({ length: Math.ceil(samples.length / size) }, (_, at) => {
    const own = samples.slice(at * size, (at + 1) * size);
    const sum = (value: (sample: MemorySample) => number): number =>
      own.reduce((all, sample) => all + value(sample), 0);
    const gb = { ...own[0]!.gb };
    for (const layer of Object.keys(gb) as Layer[])
      gb[layer] = sum((each) => each.gb[layer]) / own.length;
    const totalGb = sum((each) => each.totalGb) / own.length;
    return { hour: own[0]!.hour, totalGb, gb, errors: sum(({ errors }) => errors) };
  });
}
