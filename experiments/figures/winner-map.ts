import * as Plot from '@observablehq/plot';
import { drawPanel } from './drawing/panel-layout.ts';
import type { SeriesStyles } from './drawing/series-styles.ts';
import { GRID_COLOR, TEXT_COLOR } from './drawing/theme.ts';
import type { Figure } from './figure.ts';

/** One field of a map of winners. */
export interface WinnerMapCell {
  readonly panel: string;
  readonly row: string;
  readonly column: string;
  /** the policy whose colour and name the field gets; undefined for a tie */
  readonly winner: string | undefined;
  /** up to two short lines below the winner's name */
  readonly lines: readonly string[];
  readonly isFramed: boolean;
}

const ROW_HEIGHT = 70;

/** A grid for each panel, whose fields name the policy that wins there. */
export function winnerMapFigure(
  title: string,
  caption: string,
  fields: readonly WinnerMapCell[],
): Figure {
  const panels = [...new Set(fields.map(({ panel }) => panel))];
  return {
    name: 'map',
    title,
    caption,
    policies: fields.flatMap(({ winner }) => winner ?? []),
    draw: (styles) =>
      panels.map((name) =>
        drawGrid(
          title,
          fields.filter(({ panel }) => panel === name),
          styles,
        ),
      ),
  };
}

function drawGrid(title: string, fields: WinnerMapCell[], styles: SeriesStyles): string {
  const axis = (key: 'row' | 'column') => ({
    domain: [...new Set(fields.map((field) => field[key]))],
    label: null,
    tickSize: 0,
    padding: 0.06,
  });
  const nameOf = ({ winner }: WinnerMapCell): string =>
    winner === undefined ? 'tie' : (styles.get(winner)!.name ?? winner);
  const fill = ({ winner }: WinnerMapCell): string =>
    winner === undefined ? GRID_COLOR : styles.get(winner)!.color;
  const wordsOf = (field: WinnerMapCell): string =>
    `${field.row}, ${field.column}: ${nameOf(field)}; ${field.lines.join(', ')}.`;
  const at = { x: 'column', y: 'row' };
  const text = ({ lines }: WinnerMapCell): string => lines.join('\n');
  // A field is about ten letters wide.
  const wrappedName = (field: WinnerMapCell): string => nameOf(field).replace('-', '-\n');
  const { panel } = fields[0]!;
  return drawPanel({
    title: `${title}: ${panel}`,
    words: fields.map(wordsOf).join(' '),
    axes: [
      {
        title: panel,
        height: ROW_HEIGHT * axis('row').domain.length + 24,
        options: {
          marginLeft: 68,
          marginRight: 0,
          marginTop: 0,
          marginBottom: 24,
          x: axis('column'),
          y: { ...axis('row'), tickFormat: (row: string) => row.replace('/', '\nper ') },
          marks: [
            Plot.cell(fields, { ...at, fill, fillOpacity: 0.3 }),
            Plot.cell(
              fields.filter(({ isFramed }) => isFramed),
              { ...at, stroke: TEXT_COLOR, strokeWidth: 2 },
            ),
            Plot.text(fields, {
              ...at,
              text: wrappedName,
              dy: -16,
              fontWeight: 600,
              fontSize: 10.5,
            }),
            Plot.text(fields, { ...at, text, dy: 13, fontSize: 10.5, lineHeight: 1.2 }),
          ],
        },
      },
    ],
  });
}
