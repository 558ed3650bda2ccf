import * as Plot from '@observablehq/plot';
import { drawPanel } from './drawing/document.ts';
import { GRID, INK, LOWERED, RAISED } from './drawing/theme.ts';
import type { Figure } from './figure.ts';

const ACTIVITIES = {
  idle: { label: 'idle', color: GRID },
  runs: { label: 'runs', color: LOWERED },
  slowed: { label: 'runs slowed', color: RAISED },
  waits: { label: 'waits', color: '#c83603' },
} as const;

export type Activity = keyof typeof ACTIVITIES;

/** What a GPU or a person did from one hour of the day to another. */
export interface Stretch {
  readonly lane: string;
  readonly activity: Activity;
  readonly from: number;
  to: number;
}

/** One day on one server under one policy. */
export interface Day {
  readonly gpus: readonly string[];
  readonly people: readonly string[];
  readonly stretches: readonly Stretch[];
  readonly errors: readonly { readonly lane: string; readonly hour: number }[];
}

const LANE_HEIGHT = 13;

/** A panel for each policy, with a lane for each GPU and each person. */
export function dayFigure(
  title: string,
  caption: string,
  days: readonly (Day & { readonly name: string; readonly result: string })[],
): Figure {
  const active = days
    .flatMap(({ stretches }) => stretches)
    .filter(({ activity }) => activity !== 'idle');
  const hours = Math.ceil(active.reduce((most, { to }) => Math.max(most, to), 1));
  const legend = Object.values(ACTIVITIES).map(({ label, color }) => ({
    label,
    style: { color, dash: '' },
  }));
  const draw = ({
    name,
    result,
    gpus,
    people,
    stretches,
    errors,
  }: (typeof days)[number]): string => {
    const lanes = [...gpus, ' ', ...people];
    const shown = stretches.filter(({ from }) => from < hours);
    const bars = Object.entries(ACTIVITIES).map(([activity, { color }]) =>
      Plot.barX(
        shown.filter((each) => each.activity === activity),
        {
          y: 'lane',
          x1: 'from',
          x2: ({ to }: Stretch) => Math.min(to, hours),
          fill: color,
          shapeRendering: 'crispEdges',
        },
      ),
    );
    const crosses = Plot.dot([...errors], {
      x: 'hour',
      y: 'lane',
      symbol: 'times',
      stroke: INK,
      strokeWidth: 2,
      r: 4,
    });
    const options = {
      marginLeft: 60,
      marginRight: 8,
      marginTop: 2,
      marginBottom: 36,
      x: { domain: [0, hours], label: 'hours since the day began' },
      y: { domain: lanes, label: null, tickSize: 0, padding: 0.2 },
      marks: [...bars, crosses],
    };
    const height = LANE_HEIGHT * lanes.length + 38;
    return drawPanel({
      title: `${title}: ${name}`,
      words: result,
      legend,
      axes: [{ title: name, note: result, height, options }],
    });
  };
  return { name: 'day', title, caption, policies: [], draw: () => days.map(draw) };
}
