import { stripVTControlCharacters } from 'node:util';
import type { NotebookOutput } from '../../../live/protocol/jupyter/output-collector.ts';
import { withSenderPrefix } from '../../../live/protocol/jupyter/user-notes.ts';
import {
  getBoolean,
  isFlagSet,
  getString as optionOf,
  type ParsedArguments,
  printNote,
} from '../../arguments.ts';
import { joinMultilineText, outputsText, withTrailingNewline } from '../inspect/outputs-text.ts';
import { CellOutputFolder } from './output-folder.ts';
import { OutputTruncator } from './output-truncator.ts';
import { RedrawnLineFilter } from './redrawn-line-filter.ts';

type Stream = 'stdout' | 'stderr';
type Bundle = Record<string, unknown>;

/** File endings by MIME type, best first. Jupyter sends all but the last two in base64. */
const PICTURES = {
  'image/png': 'png',
  'image/jpeg': 'jpg',
  'image/gif': 'gif',
  'image/webp': 'webp',
  'application/pdf': 'pdf',
  'image/svg+xml': 'svg',
  'application/vnd.plotly.v1+json': 'plotly.json',
};
/** The text of an object that only a richer type describes, as in <IPython.core.display.HTML object>. */
const PLACEHOLDER = /^<IPython\.[\w.]+ object>$/;

/** `error.value` is a summary; stderr has the whole message. */
const MAX_VALUE_CHARS = 1_000;

/** What `--json` reports of a cell's outputs. The texts are those that would be printed. */
export interface CellOutputsJson extends Record<Stream, string> {
  error: { name: string; value: string } | null;
  /** images, in the order in which the cell showed them */
  files: string[];
  /** the files with the whole text of the streams that were shortened */
  shortened: Partial<Record<Stream, string | undefined>>;
}

/** Prints a cell's outputs: text on stdout, errors on stderr, and images as paths of files. */
export class CellPrinter {
  readonly #given: ParsedArguments;
  readonly #folder: CellOutputFolder;
  readonly #shortened: Partial<Record<Stream, OutputTruncator>> = {};
  readonly #folded: Partial<Record<Stream, RedrawnLineFilter>> = {};
  readonly #printed: CellOutputsJson = {
    stdout: '',
    stderr: '',
    error: null,
    files: [],
    shortened: {},
  };

  constructor(given: ParsedArguments, cell: string) {
    this.#given = given;
    this.#folder = new CellOutputFolder(optionOf(given, 'out'), cell, (text) => this.note(text));
    for (const stream of ['stdout', 'stderr'] as const) {
      if (getBoolean(given, 'full') !== false || this.#isTerminal(stream)) continue;
      const print = (text: string): void => this.#print(stream, text);
      const shortened = new OutputTruncator(`${stream}.txt`, this.#folder, print);
      this.#shortened[stream] = shortened;
      this.#folded[stream] = new RedrawnLineFilter((text) => shortened.write(text));
    }
  }

  /** Call between two cells. Flushes held output, and forgets the previous cell's error. */
  nextCell(): void {
    for (const folded of Object.values(this.#folded)) folded.close();
    this.#printed.error = null;
  }

  get hasError(): boolean {
    return this.#printed.error !== null;
  }

  note(text: string): void {
    printNote(this.#given, withSenderPrefix(text));
  }

  add(output: NotebookOutput): void {
    if (output.output_type === 'stream')
      this.#write(output.name === 'stderr' ? 'stderr' : 'stdout', output.text);
    else if (output.output_type === 'error') {
      this.#printed.error = { name: output.ename, value: output.evalue.slice(0, MAX_VALUE_CHARS) };
      this.#writeColoured('stderr', outputsText([output]));
    } else this.#writeColoured('stdout', this.#displayed(output.data));
  }

  close(): CellOutputsJson {
    for (const stream of ['stdout', 'stderr'] as const) {
      this.#folded[stream]?.close();
      this.#shortened[stream]?.close();
      this.#printed.shortened[stream] = this.#shortened[stream]?.file;
    }
    return this.#printed;
  }

  #displayed(data: Bundle): string {
    const picture = Object.entries(PICTURES).find(([type]) => type in data);
    if (picture !== undefined) return this.#saved(data[picture[0]], picture[1]);
    const plain = joinMultilineText(data['text/plain']);
    const richer = data['text/markdown'] ?? data['text/html'] ?? data['text/latex'];
    if (richer !== undefined && (plain === '' || PLACEHOLDER.test(plain)))
      return withTrailingNewline(joinMultilineText(richer));
    return outputsText([{ output_type: 'display_data', data }]);
  }

  #saved(value: unknown, ending: string): string {
    const { files } = this.#printed;
    const text = ending.endsWith('json') ? JSON.stringify(value) : joinMultilineText(value);
    const isText = ending === 'svg' || ending.endsWith('json');
    const name = `${files.length + 1}.${ending}`;
    const path = this.#folder.write(name, isText ? text : Buffer.from(text, 'base64'));
    if (path !== undefined) files.push(path);
    return `[image: ${path ?? 'not saved'}]\n`;
  }

  /** IPython colours tracebacks and help, whoever reads them. */
  #writeColoured(stream: Stream, text: string): void {
    // A traceback or a value must not overwrite the line of a progress bar.
    this.#folded[stream]?.close();
    this.#write(stream, this.#isTerminal(stream) ? text : stripVTControlCharacters(text));
  }

  #write(stream: Stream, text: string): void {
    const folded = this.#folded[stream];
    if (folded === undefined) this.#print(stream, text);
    else folded.write(text);
  }

  #print(stream: Stream, text: string): void {
    if (isFlagSet(this.#given, 'json')) this.#printed[stream] += text;
    else process[stream].write(text);
  }

  #isTerminal(stream: Stream): boolean {
    return process[stream].isTTY === true && !isFlagSet(this.#given, 'json');
  }
}
