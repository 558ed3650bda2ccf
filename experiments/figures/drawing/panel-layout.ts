import * as Plot from '@observablehq/plot';
import { parseHTML } from 'linkedom';
import { LINE_HEIGHT, labelBoxSize, textWidth, wrapLabel } from './labels.ts';
import type { SeriesStyle } from './series-styles.ts';
import {
  BACKGROUND_COLOR,
  darkModeCss,
  FONT,
  GRID_COLOR,
  MUTED_COLOR,
  TEXT_COLOR,
} from './theme.ts';

/**
 * One chart within a panel. `options` go to Observable Plot, with the width and height given here.
 */
export interface Axes {
  readonly title?: string;
  /** a line of text below the chart's title that explains its bars, dots or lines */
  readonly note?: string;
  /** the chart's width in px; by default the panel's charts share its width equally */
  readonly width?: number;
  readonly height: number;
  readonly options: Plot.PlotOptions;
  /** the last point of each plotted line whose label is drawn to the right of the chart */
  readonly ends?: readonly SeriesEndLabel[];
}

export interface SeriesEndLabel {
  readonly label: string;
  readonly style: SeriesStyle;
  /** (x, y) is the last point of the series, in data units rather than px */
  readonly x: number;
  readonly y: number;
}

/** The content of one SVG image (panel) of a figure: its title, legend and charts. */
export interface PanelLayout {
  readonly title: string;
  /** alternative text with the main numbers, for screen readers */
  readonly words: string;
  /** legend entries, each drawn above the charts as a sample line and a label */
  readonly legend?: readonly { readonly label: string; readonly style: SeriesStyle }[];
  /** the panel's charts, drawn side by side */
  readonly axes: readonly Axes[];
}

/**
 * Width of a figure's panel in px: narrow enough to be legible on a phone. Report pages scale it
 * up.
 */
export const PANEL_WIDTH = 400;
const MARGIN = 6;
const LINE = 17;
/** Length in px of the short line that shows a series' colour and dash pattern in a legend. */
export const LEGEND_LINE_PX = 28;

/** Draws a panel as a standalone SVG document. */
export function drawPanel(layout: PanelLayout): string {
  const inner = PANEL_WIDTH - 2 * MARGIN;
  const legend = drawLegend(layout.legend ?? [], inner);
  const parts = [legend.svg];
  let x = MARGIN;
  let bottom = 0;
  for (const axes of layout.axes) {
    const width = axes.width ?? Math.floor(inner / layout.axes.length);
    let y = legend.bottom;
    if (axes.title) parts.push(text(x, (y += LINE), axes.title, 'font-weight="600"'));
    if (axes.note)
      parts.push(text(x, (y += LINE - 1), axes.note, `fill="${MUTED_COLOR}" font-size="11"`));
    parts.push(drawAxes(axes, x, y + 4, width));
    bottom = Math.max(bottom, y + 4 + axes.height);
    x += width;
  }
  return wrapSvg(layout, bottom + MARGIN, parts.join('\n'));
}

/** Adds a line of small text below a panel that `drawPanel` has drawn. */
export function withFootnote(svg: string, note: string): string {
  const height = Number(/^<svg[^>]* height="([\d.]+)"/.exec(svg)![1]);
  const line = text(MARGIN, height + 8, note, 'font-size="11"');
  const size = (px: number): string => `width="${PANEL_WIDTH}" height="${px}"`;
  return svg
    .replaceAll(size(height), size(height + LINE))
    .replace(/viewBox="[^"]*"/, `viewBox="0 0 ${PANEL_WIDTH} ${height + LINE}"`)
    .replace(/<\/svg>\n$/, () => `${line}\n</svg>\n`);
}

function wrapSvg({ title, words }: PanelLayout, height: number, body: string): string {
  const paper = `<rect width="${PANEL_WIDTH}" height="${height}" fill="${BACKGROUND_COLOR}"/>`;
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${PANEL_WIDTH}" height="${height}" viewBox="0 0 ${PANEL_WIDTH} ${height}" font-family="${FONT}" font-size="12" fill="${TEXT_COLOR}" role="img">
<title>${escapeMarkup(title)}</title>
<desc>${escapeMarkup(words)}</desc>
<style>${darkModeCss(`fill="${TEXT_COLOR}"${paper}${body}`)}</style>
${paper}
${body}
</svg>
`;
}

function drawAxes(axes: Axes, x: number, y: number, width: number): string {
  const { document } = parseHTML('<!doctype html><html><body></body></html>');
  const plot = Plot.plot({
    ...axes.options,
    x: { labelArrow: 'none', labelAnchor: 'center', ...axes.options.x },
    y: { labelArrow: 'none', ...axes.options.y },
    width,
    height: axes.height,
    document: document as never,
  });
  // Replace Observable Plot's style sheet with SVG attributes, so that the figure looks the same in
  // every viewer and inside any page.
  const drawn = (plot as unknown as { toString(): string })
    .toString()
    .replace(/<style>[\s\S]*?<\/style>/g, '')
    .replace(
      /^<svg[^>]*>/,
      `<svg x="${x}" y="${y}" width="${width}" height="${axes.height}" viewBox="0 0 ${width} ${axes.height}" text-anchor="middle" fill="${TEXT_COLOR}">`,
    )
    .replaceAll('currentColor', TEXT_COLOR)
    // Strip the ARIA labels of bars, lines and dots: screen readers use the SVG's <desc>.
    .replace(/ aria-[a-z]+="[^"]*"/g, '')
    .replace(/<[^>]+>/g, rounded);
  if (axes.ends === undefined) return drawn;
  const right = x + width - (axes.options.marginRight ?? 0);
  const [across, down] = [plot.scale('x')!, plot.scale('y')!];
  const ends = axes.ends.map((end) => ({
    ...end,
    x: x + Number(across.apply(end.x)),
    y: y + Number(down.apply(end.y)),
  }));
  return `${drawn}\n${nameEnds(ends, right, y + 8, y + axes.height - 8)}`;
}

/** Rounds a tag's coordinates to 0.01 px, for smaller files that are the same on every CPU. */
function rounded(tag: string): string {
  return tag.replace(/\d+\.\d{3,}(e-?\d+)?/g, (long) =>
    String(Math.round(Number(long) * 100) / 100),
  );
}

/** The right margin needed for the series labels. */
export function labelMarginPx(labels: readonly string[]): number {
  return 22 + labelBoxSize(labels).width;
}

/** Draws each series' label beside the end of its line, and moves overlapping labels apart. */
function nameEnds(
  ends: readonly SeriesEndLabel[],
  right: number,
  top: number,
  bottom: number,
): string {
  const sorted = [...ends].sort((a, b) => a.y - b.y);
  const names = sorted.map(({ label }) => wrapLabel(label));
  // Minimum distance between the centres of two adjacent labels.
  const apart = (i: number) => (LINE_HEIGHT * (names[i]!.length + names[i - 1]!.length)) / 2 + 1;
  const places = sorted.map(({ y }) => y);
  for (let i = 1; i < places.length; i++)
    places[i] = Math.max(places[i]!, places[i - 1]! + apart(i));
  let max = bottom;
  for (let i = places.length - 1; i >= 0; i--) {
    places[i] = Math.max(top, Math.min(places[i]!, max));
    if (i > 0) max = places[i]! - apart(i);
  }
  return sorted
    .map(({ style, x, y }, i) => {
      const place = places[i]!;
      const path = `M${x.toFixed(1)},${y.toFixed(1)}H${right + 1}L${right + 14},${place.toFixed(1)}`;
      const leader = `<path d="${path}" fill="none" stroke="${style.color}" stroke-width="1"/>`;
      const first = place + 4 - (LINE_HEIGHT * (names[i]!.length - 1)) / 2;
      return (
        leader +
        names[i]!.map((line, n) => text(right + 18, first + n * LINE_HEIGHT, line)).join('')
      );
    })
    .join('\n');
}

function drawLegend(
  entries: NonNullable<PanelLayout['legend']>,
  width: number,
): { svg: string; bottom: number } {
  if (entries.length === 0) return { svg: '', bottom: MARGIN };
  const parts: string[] = [];
  let x = MARGIN;
  let y = MARGIN + 10;
  for (const { style, ...entry } of entries) {
    const label = style.name ?? entry.label;
    const size = LEGEND_LINE_PX + 18 + textWidth(label);
    if (x > MARGIN && x + size > MARGIN + width) {
      x = MARGIN;
      y += 18;
    }
    parts.push(legendLineSample(style, x, y), text(x + LEGEND_LINE_PX + 6, y + 4, label));
    x += size;
  }
  return { svg: parts.join('\n'), bottom: y + 12 };
}

/** A short sample line in a series' style, for legends. */
export function legendLineSample({ color, dash }: SeriesStyle, x: number, y: number): string {
  const dashes = dash === '' ? '' : ` stroke-dasharray="${dash}"`;
  return `<line x1="${x}" x2="${x + LEGEND_LINE_PX}" y1="${y}" y2="${y}" stroke="${color}" stroke-width="2.5"${dashes}/>`;
}

function text(x: number, y: number, value: string, attributes = ''): string {
  const given = attributes === '' ? '' : ` ${attributes}`;
  return `<text x="${x}" y="${y.toFixed(1).replace('.0', '')}"${given}>${escapeMarkup(value)}</text>`;
}

export function escapeMarkup(value: string): string {
  return value
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replaceAll('"', '&quot;');
}

/**
 * Creates a chart's grid lines. List them first in Observable Plot's `marks`, so that they are
 * drawn behind the data. `ticks` gives the positions of the vertical lines.
 */
export function gridLines(axis: 'x' | 'y' | 'both', ticks?: readonly number[]): Plot.Markish[] {
  const grid = { stroke: GRID_COLOR, strokeOpacity: 1 };
  const marks: Plot.Markish[] = [];
  if (axis !== 'y') marks.push(ticks ? Plot.gridX([...ticks], grid) : Plot.gridX(grid));
  if (axis !== 'x') marks.push(Plot.gridY(grid));
  return marks;
}

export interface Point {
  readonly x: number;
  readonly y: number;
}

/** Plots a series as a line, in the colour and dash pattern of `style`. */
export function seriesLine(
  points: readonly Point[],
  style: SeriesStyle,
  curve: 'linear' | 'step-after' = 'linear',
  dx = 0,
): Plot.Markish {
  return Plot.line(points as Point[], {
    dx,
    x: 'x',
    y: 'y',
    stroke: style.color,
    strokeWidth: 2,
    curve,
    ...(style.dash === '' ? {} : { strokeDasharray: style.dash }),
  });
}
