import * as Plot from '@observablehq/plot';
import { drawPanel } from './drawing/document.ts';
import { GRID, INK, LOWERED, PAPER } from './drawing/theme.ts';
import type { Figure } from './figure.ts';

/** What notebooks do with GPU memory, from the bottom of the chart to its top. */
const USES = {
  running: { label: 'running', color: LOWERED },
  idle: { label: 'idle', color: GRID },
  parked: { label: 'moved off the GPUs', color: '#107f63' },
  waiting: { label: 'waiting for memory', color: '#c83603' },
} as const;

export type MemoryUse = keyof typeof USES;

export interface MemorySample {
  readonly hour: number;
  readonly gb: Readonly<Record<MemoryUse, number>>;
}

/** One day on one server under one policy. */
export interface Day {
  readonly capacityGb: number;
  readonly samples: readonly MemorySample[];
  readonly errorHours: readonly number[];
}

interface NamedDay extends Day {
  readonly name: string;
  readonly result: string;
}

/** A panel for each policy, with the GPUs' memory over time. The first two share their axes. */
export function dayFigure(title: string, caption: string, days: readonly NamedDay[]): Figure {
  const draw = (): string[] =>
    days.map((day, at) => panel(title, day, at < 2 ? days.slice(0, 2) : [day]));
  return { name: 'day', title, caption, policies: [], draw };
}

function panel(title: string, day: NamedDay, peers: readonly Day[]): string {
  const all = peers.flatMap(({ samples }) => samples);
  const hours = Math.max(1, ...all.map(({ hour, gb }) => (gb.running + gb.waiting > 0 ? hour : 0)));
  const totals = all.map(({ gb }) => Object.values(gb).reduce((sum, each) => sum + each));
  const topGb = 1.08 * Math.max(day.capacityGb, ...totals);
  const shown = day.samples.filter(({ hour }) => hour <= hours);
  const layers = Object.entries(USES).flatMap(([use, { color }]) =>
    shown.map(({ hour, gb }) => ({ hour, color, gb: gb[use as MemoryUse] })),
  );
  const options = {
    marginLeft: 36,
    marginRight: 58,
    marginTop: 24,
    marginBottom: 36,
    x: { domain: [0, hours], label: 'hours since the day began' },
    y: { domain: [0, topGb], label: 'GPU memory, GB', ticks: 5 },
    marks: [
      Plot.areaY(layers, { x: 'hour', y: 'gb', fill: 'color' }),
      Plot.ruleY([day.capacityGb], { stroke: PAPER, strokeWidth: 3 }),
      Plot.ruleY([day.capacityGb], { strokeDasharray: '4 3', strokeWidth: 1.5 }),
      Plot.text(['all GPUs'], { x: hours, y: day.capacityGb, textAnchor: 'start', dx: 4 }),
      Plot.dot([...day.errorHours], {
        x: Plot.identity,
        y: 0.98 * topGb,
        symbol: 'times',
        stroke: INK,
        r: 4,
      }),
    ],
  };
  return drawPanel({
    title: `${title}: ${day.name}`,
    words: day.result,
    legend: Object.values(USES).map(({ label, color }) => ({ label, style: { color, dash: '' } })),
    axes: [{ title: day.name, note: day.result, height: 230, options }],
  });
}
