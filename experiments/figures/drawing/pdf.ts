import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { NbosError } from '../../../core/errors.ts';
import { writeFileAtomicallySync } from '../../../util/files/output.ts';

export interface PdfOptions {
  /** page width in points; the figure fills the page */
  readonly widthPt: number;
  /** path of a TrueType or OpenType font to embed; default: Arimo, which has Helvetica's widths */
  readonly font?: string | undefined;
}

/** The methods of pdfkit's document that this file uses. pdfkit ships no type declarations. */
interface Document extends Readable {
  end(): void;
}

const require = createRequire(import.meta.url);

const POINTS: Readonly<Record<string, number>> = { pt: 1, in: 72, cm: 72 / 2.54, mm: 72 / 25.4 };
/** The largest page width that the PDF format allows, in points (200 inches). */
const MAX_POINTS = 14_400;

/** '3.33in' or '84mm' in points. @throws NbosError usage */
export function parseWidthInPoints(width: string): number {
  const [, number, unit = ''] = /^([\d.]+) ?([a-z]+)$/.exec(width) ?? [];
  const points = Number(number) * (POINTS[unit] ?? Number.NaN);
  if (points >= 3 && points <= MAX_POINTS) return points;
  throw new NbosError(
    'usage',
    `--width: expected a length up to 200in, in pt, in, cm or mm, found "${width}"`,
    'A column of a paper is about 3.33in wide.',
  );
}

/**
 * Writes a PDF beside each SVG of a report's figures/, and returns their paths.
 * @throws NbosError file-not-found, file-corrupt, file-unwritable; usage if the font lacks a letter
 */
export async function writePdfs(folder: string, options: PdfOptions): Promise<string[]> {
  const { font } = options;
  if (font !== undefined && !existsSync(font))
    throw new NbosError('file-not-found', `--font: ${font}: no such file`, 'Check the path.');
  const glyphs = openFont(font ?? defaultFont(false));
  const figures = join(folder, 'figures');
  const paths: string[] = [];
  for (const name of readdirSync(figures).filter((each) => each.endsWith('.svg'))) {
    const path = join(figures, name.replace(/svg$/, 'pdf'));
    const svg = readFileSync(join(figures, name), 'utf8');
    checkLetters(svg, name, glyphs);
    writeFileAtomicallySync(path, await pdfOf(svg, options));
    paths.push(path);
  }
  return paths;
}

function defaultFont(isBold: boolean): string {
  const weight = isBold ? '700Bold' : '400Regular';
  return require.resolve(`@expo-google-fonts/arimo/${weight}/Arimo_${weight}.ttf`);
}

/** The part of a fontkit font that this file uses. */
interface Glyphs {
  hasGlyphForCodePoint(code: number): boolean;
}

function openFont(path: string): Glyphs {
  try {
    const font: Glyphs = require('fontkit').create(readFileSync(path));
    // A collection of fonts, or a damaged one, fails only when it is used.
    font.hasGlyphForCodePoint(0x41);
    return font;
  } catch (error) {
    const why = `--font: ${path}: ${(error as Error).message}`;
    throw new NbosError('file-corrupt', why, 'Name a .ttf or .otf file.');
  }
}

/** Refuses a figure with letters that the PDF would silently leave out. */
function checkLetters(svg: string, name: string, glyphs: Glyphs): void {
  const texts = svg.match(/<text\b.*?<\/text>/gs) ?? [];
  const letters = new Set(texts.join('').replace(/<[^>]*>|\s/g, ''));
  const missing = [...letters].filter((each) => !glyphs.hasGlyphForCodePoint(each.codePointAt(0)!));
  if (missing.length === 0) return;
  throw new NbosError(
    'usage',
    `${name}: the font lacks the characters ${missing.join(' ')}`,
    'Name a font that has them with --font, or change the label with --name.',
  );
}

function pdfOf(svg: string, { widthPt: width, font }: PdfOptions): Promise<Buffer> {
  const [, across = 1, down = 1] = /viewBox="0 0 ([\d.]+) ([\d.]+)"/.exec(svg) ?? [];
  const height = (width * Number(down)) / Number(across);
  // With a fixed date, the same figure gives the same file.
  const page = { size: [width, height], margin: 0, info: { CreationDate: new Date(0) } };
  const document: Document = new (require('pdfkit'))(page);
  const onPaper = svg
    .replace(/<style>.*?<\/style>/s, '')
    .replace(/^(<svg[^>]*?) width="[^"]*" height="[^"]*"/, '$1')
    // Remove the white outline of labels, because svg-to-pdfkit would draw it over the letters.
    .replace(/<g [^>]*paint-order[^>]*>/g, (tag) => tag.replace(/ stroke(-width)?="[^"]*"/g, ''));
  const fontCallback = (_: string, isBold: boolean): string => font ?? defaultFont(isBold);
  require('svg-to-pdfkit')(document, onPaper, 0, 0, { width, height, fontCallback });
  document.end();
  return buffer(document);
}
