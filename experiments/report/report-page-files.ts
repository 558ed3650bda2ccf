import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { makeFolder, writeFileAtomicallySync } from '../../util/files/output.ts';
import { drawFigures, type PolicyDisplayNames } from '../figures/index.ts';
import { type ReportPageContent, reportPage } from './page.ts';

/** Writes figures/*.svg and report.html, the page last; returns their paths. */
export function writeReportPageFiles(
  folder: string,
  page: ReportPageContent,
  names: PolicyDisplayNames = {},
): string[] {
  const drawn = drawFigures(page.figures, names);
  makeFolder(join(folder, 'figures'));
  const files: string[] = [];
  const write = (path: string, content: string): void => {
    writeFileAtomicallySync(path, content);
    files.push(path);
  };
  for (const { name, panels } of drawn.figures) {
    for (const [at, svg] of panels.entries()) {
      const path = panelPath(folder, name, at);
      // A paper would go on showing the old results.
      if (!existsSync(path) || readFileSync(path, 'utf8') !== svg)
        rmSync(pdfBeside(path), { force: true });
      write(path, svg);
    }
  }
  write(join(folder, 'report.html'), reportPage(page, drawn));
  return files;
}

function panelPath(folder: string, figure: string, panel: number): string {
  return join(folder, 'figures', `${figure}${panel === 0 ? '' : `-${panel + 1}`}.svg`);
}

export function pdfBeside(svgPath: string): string {
  return svgPath.replace(/\.svg$/, '.pdf');
}

function panelsOf(folder: string, figure: string): string[] {
  const paths: string[] = [];
  while (existsSync(panelPath(folder, figure, paths.length)))
    paths.push(panelPath(folder, figure, paths.length));
  return paths;
}

/** Releases up to 0.8.0 wrote copies of these figures, which must not outlive their results. */
const COPIES: Readonly<Record<string, readonly string[]>> = {
  subscription: ['subscription-ratio'],
  'season-subscription': ['season-subscription-ratio'],
  'tornado-saved_share': ['tornado-saved_pct'],
};

/** The files that `writeReportPageFiles` wrote for a figure. */
export function figureFiles(folder: string, figure: string): string[] {
  return [figure, ...(COPIES[figure] ?? [])].flatMap((name) => panelsOf(folder, name));
}

/** Reads a figure's SVG files, one per panel, back from the report's figures/ folder. */
export function readPanels(folder: string, figure: string): string[] {
  return panelsOf(folder, figure).map((path) => readFileSync(path, 'utf8'));
}
