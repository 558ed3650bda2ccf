import { quote } from 'shlex';
import { isChangedWorkNote } from '../../traces/native/import-notes.ts';
import {
  type DrawnFigure,
  type DrawnFigures,
  darkModeCss,
  escapeMarkup,
  type Figure,
  formatThreeDigits,
  LEGEND_LINE_PX,
  legendLineSample,
} from '../figures/index.ts';
import { splitMajorAndMinorRows } from './comparison-tables.ts';
import type { Verdict } from './comparison-verdicts.ts';
import type { ResultTable } from './findings.ts';
import { summarizeVerdicts } from './summary-text.ts';

/** The content of a report.html. */
export interface ReportPageContent {
  readonly title: string;
  /**
   * Each policy's headline results, for the opening sentences; empty if no policies are compared.
   */
  readonly verdicts: readonly Verdict[];
  /** a study's own main result, which precedes those sentences */
  readonly finding?: string;
  readonly remarks: readonly string[];
  readonly tables: readonly ResultTable[];
  readonly figures: readonly Figure[];
  /** the folders of the pictured runs, relative to the report's own; absent in older reports */
  readonly runs?: readonly string[];
  /** the command and configuration that reproduce the results, listed at the end of the page */
  readonly settings: readonly (readonly [name: string, value: string])[];
}

const STYLE = `
:root { color-scheme: light dark; --paper: #fff; --ink: #1f2328; --muted: #59636e;
  --line: #d1d9e0; --stripe: #f6f8fa; --link: #0969da; }
@media screen and (prefers-color-scheme: dark) { :root { --paper: #0d1117; --ink: #e6edf3;
  --muted: #9198a1; --line: #30363d; --stripe: #151b23; --link: #4493f8; } }
* { box-sizing: border-box; }
body { font: 1rem/1.5 system-ui, -apple-system, 'Segoe UI', 'Helvetica Neue', Arial, sans-serif;
  color: var(--ink); background: var(--paper); margin: 0; padding: 1.5rem clamp(1rem, 3vw, 3rem); }
h1 { font-size: 1.25rem; margin: 0 0 .5rem; overflow-wrap: anywhere; }
h2 { font-size: 1.05rem; margin: 0 0 .25rem; }
p { margin: 0 0 .5rem; max-width: 75ch; }
.result { font-size: clamp(1.15rem, 2vw, 1.5rem); line-height: 1.4; max-width: 72ch;
  margin-bottom: 1rem; }
.caveat { border-left: .25rem solid #d4a72c; padding-left: .75rem; margin-bottom: 1rem; }
.notes { columns: 32rem; column-gap: 2rem; }
.notes p { break-inside: avoid; }
.notes, figcaption p, summary small { color: var(--muted); font-size: .875rem; }
.parts, .panels { display: grid; gap: 2.5rem 2rem; grid-auto-flow: dense; align-items: start;
  grid-template-columns: repeat(auto-fill, minmax(min(100%, 25rem), 1fr)); }
.parts { margin: 2rem 0; }
.parts > * { margin: 0; min-width: 0; }
.whole, .four { grid-column: 1 / -1; }
.four .panels { grid-template-columns: repeat(auto-fill, minmax(min(100%, 21rem), 1fr)); }
@media (min-width: 56rem) { .two, .three { grid-column: span 2; } }
@media (min-width: 84rem) { .three { grid-column: span 3; } }
figure svg { display: block; width: 100%; max-width: 40rem; height: auto; }
.scroll { overflow-x: auto; }
:focus-visible { outline: 2px solid var(--link); outline-offset: 2px; }
table { border-collapse: collapse; font-size: .875rem; font-variant-numeric: tabular-nums; }
th, td { padding: .25rem .75rem; border-bottom: 1px solid var(--line); text-align: right;
  vertical-align: top; }
thead th { vertical-align: bottom; white-space: nowrap; }
thead svg { display: block; margin-left: auto; }
tbody th { font-weight: normal; }
th:first-child { position: sticky; left: 0; background: var(--paper); padding-left: 0; }
th:first-child, .text { text-align: left; }
tbody tr:hover > * { background: var(--stripe); }
details { margin: 1rem 0; }
summary { cursor: pointer; font-weight: 600; }
dt { font-weight: 600; margin-top: .75rem; } dd { margin: 0; }
code { font-size: .8rem; overflow-wrap: anywhere; white-space: pre-wrap; }
@media (max-width: 40rem) { th, td { padding: .25rem .4rem; }
  .two table, .two thead, .two tbody { display: block; }
  .two tr { display: grid; grid-template-columns: repeat(var(--columns), minmax(4.5rem, 1fr)); }
  .two td { font-size: .75rem; padding: .25rem .2rem; }
  .two tbody th { grid-column: 1 / -1; border: 0; padding-bottom: 0; color: var(--muted); }
  .two thead th { font-size: .7rem; white-space: normal; }
  .two thead th:first-child { display: none; } }
@media print { body { padding: 0; font-size: 10pt; } figure, tr { break-inside: avoid; }
  .scroll { overflow: visible; } }`;

/** Tables with more rows than this are shown collapsed, except for the report's main table. */
const SHORT_ROWS = 12;
const MAIN_ROWS = 40;

/** Renders a report as one self-contained HTML file, without scripts or external resources. */
export function reportPage(page: ReportPageContent, { figures, styles }: DrawnFigures): string {
  const [first, ...others] = figures.map(figureHtml);
  const main = page.tables.find((table) => splitMajorAndMinorRows(table).major.length <= MAIN_ROWS);
  // The differences decide what a comparison shows, so they stand beside its main table.
  const next = main && page.tables[page.tables.indexOf(main) + 1];
  const leading = [main, next?.name === 'differences' ? next : undefined].flatMap((t) => t ?? []);
  const rest = page.tables.filter((table) => !leading.includes(table));
  const html = (table: ResultTable): string => tableHtml(table, styles);
  const parts = [first, ...leading.map(html), ...others, ...rest.filter(isShort).map(html)];
  const body = [
    headerHtml(page),
    `<main><div class="parts">${parts.join('\n')}</div>`,
    ...rest.filter((table) => !isShort(table)).map((table) => foldedTable(table, styles)),
    settingsHtml(page.settings),
    viewHtml(page.runs ?? []),
    '</main>',
  ].join('\n');
  return htmlDocument(page.title, body, darkModeCss(body));
}

/**
 * Renders the top of report.html: the title, the main result, and all caveats and notes. Further
 * results go into a collapsed <details> element.
 */
function headerHtml({ title, verdicts, remarks, finding: own }: ReportPageContent): string {
  const { findings, caveats } = summarizeVerdicts(verdicts);
  const [finding, ...more] = (own === undefined ? findings : [own, ...findings]).map((text) =>
    text.replace(/(\d) /g, '$1\u00a0'),
  );
  const paragraphs = (texts: readonly string[]): string =>
    texts.map((text) => `<p>${escapeMarkup(text)}</p>`).join('');
  return [
    '<header>',
    `<h1>${escapeMarkup(title)}</h1>`,
    ...(finding === undefined ? [] : [`<p class="result">${escapeMarkup(finding)}</p>`]),
    ...[...caveats, ...remarks.filter(isCaveat)].map(
      (text) => `<p class="caveat">${escapeMarkup(text)}</p>`,
    ),
    ...(more.length === 0
      ? []
      : [`<details><summary>More findings</summary>${paragraphs(more)}</details>`]),
    `<div class="notes">${paragraphs(remarks.filter((remark) => !isCaveat(remark)))}</div>`,
    '</header>',
  ].join('\n');
}

/** Wraps HTML in a page with the style of all reports, followed by the rules in `style`. */
export function htmlDocument(title: string, body: string, style: string): string {
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escapeMarkup(title)}</title>
<style>${STYLE}
${style}</style>
</head>
<body>
${body}
</body>
</html>
`;
}

function isCaveat(remark: string): boolean {
  return isChangedWorkNote(remark) || remark.startsWith('Warning: ');
}

export function figureHtml({ title, caption, panels }: DrawnFigure): string {
  // Strip each SVG's dark-mode style sheet: the page includes those rules once for all figures.
  const drawn = panels.map((svg) => svg.trim().replace(/<style>.*?<\/style>\n/s, ''));
  const size = ['one', 'two', 'three', 'four'][drawn.length - 1] ?? 'whole';
  return `<figure class="${size}">
<figcaption><h2>${escapeMarkup(title)}</h2><p>${escapeMarkup(caption)}</p></figcaption>
<div class="panels">${drawn.join('\n')}</div></figure>`;
}

function isShort(table: ResultTable): boolean {
  return table.rows.length <= SHORT_ROWS;
}

export function tableHtml(table: ResultTable, styles: DrawnFigures['styles']): string {
  const size = table.columns.length > 7 ? 'whole' : 'two';
  const { major, minor } = splitMajorAndMinorRows(table);
  const more = { ...table, title: `${minor.length} more measures`, rows: minor };
  const folded = minor.length === 0 ? '' : foldedTable(more, styles);
  return `<section class="${size}"><h2>${escapeMarkup(table.title)}</h2>
${gridHtml({ ...table, rows: major }, styles)}${folded}</section>`;
}

function foldedTable(table: ResultTable, styles: DrawnFigures['styles']): string {
  const file = table.isForPeople ? '' : `${table.rows.length} rows, also in ${table.name}.csv`;
  const summary = `${escapeMarkup(table.title)} <small>${escapeMarkup(file)}</small>`;
  return `<details><summary>${summary}</summary>
${gridHtml(table, styles)}</details>`;
}

function gridHtml(table: ResultTable, styles: DrawnFigures['styles']): string {
  const isText = table.columns.map((_, c) => table.rows.every((row) => isWord(row[c])));
  const kind = (c: number) => (isText[c] ? ' class="text"' : '');
  const head = table.columns.map((column, c) => {
    const style = styles.get(column);
    const sample = style
      ? `<svg width="${LEGEND_LINE_PX}" height="6" aria-hidden="true">${legendLineSample(style, 0, 3)}</svg>`
      : '';
    return `<th scope="col"${kind(c)}>${sample}${escapeMarkup(column)}</th>`;
  });
  const rows = table.rows.map(([name, ...cells]) => {
    const values = cells.map((value, c) => `<td${kind(c + 1)}>${cellHtml(value)}</td>`);
    return `<tr><th scope="row">${cellHtml(name!)}</th>${values.join('')}</tr>`;
  });
  return `<div class="scroll" role="region" tabindex="0" aria-label="${escapeMarkup(table.title)}">
<table style="--columns:${table.columns.length - 1}"><thead><tr>${head.join('')}</tr></thead>
<tbody>${rows.join('\n')}</tbody></table></div>`;
}

/** Whether a table cell holds words, rather than a number (with or without a unit) or a dash. */
function isWord(value: string | number | null | undefined): boolean {
  return typeof value === 'string' && !/^([-−+–]?\$?[\d.,]|[-–]?$)/.test(value);
}

/**
 * Formats a table cell as HTML. NaN shows as a dash, and so does null, which is NaN stored as JSON.
 */
function cellHtml(value: string | number | null): string {
  if (value === null || Number.isNaN(value)) return '–';
  return typeof value === 'number' ? formatThreeDigits(value) : escapeMarkup(value);
}

function viewHtml(runs: readonly string[]): string {
  if (runs.length === 0) return '';
  const commands = runs.map((run) => `<br><code>npx nbos view ${escapeMarkup(quote(run))}</code>`);
  return `<p>To see any moment of a run in a browser, type in this report's folder:${commands.join('')}</p>`;
}

function settingsHtml(settings: ReportPageContent['settings']): string {
  if (settings.length === 0) return '';
  const entries = settings.map(
    ([name, value]) => `<dt>${escapeMarkup(name)}</dt><dd><code>${escapeMarkup(value)}</code></dd>`,
  );
  return `<details><summary>How to repeat it: configuration</summary>
<dl>${entries.join('\n')}</dl></details>`;
}
