import {
  type PolicyDisplayNames,
  type SeriesStyles,
  seriesStylesOf,
  withDisplayNames,
} from './drawing/series-styles.ts';

/** One figure of a report: a title, a caption, and one or more panels side by side. */
export interface Figure {
  /** prefix of the figure's file names */
  readonly name: string;
  readonly title: string;
  /** a sentence or two that says what the figure shows and how to read it */
  readonly caption: string;
  /** names of the series (usually policies) that get their own colour and dashes */
  readonly policies: readonly string[];
  /** renders the figure in the policies' styles, as one self-contained SVG document per panel */
  readonly draw: (styles: SeriesStyles) => readonly string[];
}

/** A figure after rendering: its title, its caption and one SVG document per panel. */
export interface DrawnFigure extends Pick<Figure, 'name' | 'title' | 'caption'> {
  readonly panels: readonly string[];
}

export interface DrawnFigures {
  readonly figures: readonly DrawnFigure[];
  readonly styles: SeriesStyles;
}

/** Draws the figures of one report, so that a policy looks the same in all of them. */
export function drawFigures(
  figures: readonly Figure[],
  names: PolicyDisplayNames = {},
): DrawnFigures {
  const styles = withDisplayNames(
    seriesStylesOf(figures.flatMap(({ policies }) => policies)),
    names,
  );
  const drawn = figures.map(({ name, title, caption, draw }) => {
    return { name, title, caption, panels: draw(styles) };
  });
  return { figures: drawn, styles };
}
