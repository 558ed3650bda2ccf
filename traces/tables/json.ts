import { NbosError } from '../../core/errors.ts';
import type { OnProgress } from '../../util/files/input.ts';
import { JSON_TOO_DEEP_TEXT, parseJson } from '../../util/files/json.ts';
import type { Header } from './header.ts';
import { MAX_JSON_ELEMENT_CHARS, streamJsonLists } from './json-stream.ts';
import { RowError, RowErrorList } from './row-errors.ts';
import { readText } from './text.ts';

export type JsonObject = Record<string, unknown>;
/** Where a JSON file holds its table: an object on each line, or in one array. */
type JsonTable = Pick<Header, 'json' | 'list' | 'parseLine'>;

const SAMPLED_OBJECTS = 100;
/** If a JSON row contains an array, this many of its elements become columns (`list.0`, …). */
const ELEMENTS_NAMED = 8;
const MAX_COLUMNS = 10_000;
/** Preferred names of the array of rows. Otherwise the longest array is used. */
const USUAL_LISTS = ['sessions', 'items', 'jobs'];
const SURELY_LONGEST = 1_000;

export interface JsonTableSearchOptions {
  /** dotted path of the JSON array that holds the table's rows; '' to detect the array */
  readonly list?: string;
  /** look for columns in all rows, not only in the first ones */
  readonly isThorough?: boolean;
}

/** Thrown to stop reading early. */
const ENOUGH = new Error('seen enough');

async function untilEnough(reading: Promise<unknown>): Promise<void> {
  await reading.catch((error: unknown) => {
    if (error !== ENOUGH) throw error;
  });
}

async function tableIn(path: string, text: string, list: string): Promise<JsonTable | undefined> {
  const start = text.trimStart();
  if (start.startsWith('[')) return { json: 'array' };
  if (!start.startsWith('{')) return undefined;
  if (list !== '') return { json: 'array', list };
  // Detect JSON Lines by a whole object on a line, allowing up to two truncated lines before it.
  if (/^(\{[^\n]*\n){0,2}\{.*\}[^\S\n]*\n\s*\{/.test(start)) return { json: 'lines' };
  let longest = { list: '', position: -1 };
  const onElement = (_: JsonObject, position: number, name: string): void => {
    const isSure = USUAL_LISTS.includes(name) || position === SURELY_LONGEST;
    if (isSure || position > longest.position) longest = { list: name, position };
    if (isSure) throw ENOUGH;
  };
  await untilEnough(streamJsonLists(path, { list: undefined, many: true, onElement }));
  return longest.position === -1 ? undefined : { json: 'array', list: longest.list };
}

/**
 * The columns of a JSON table: all members of its first objects, those of inner objects as
 * `outer.inner`, and elements of lists as `list.0`. Undefined for a file that is no such table.
 * @throws NbosError file-corrupt
 */
export async function inferJsonTableHeader(
  path: string,
  text: string,
  { list = '', isThorough = false }: JsonTableSearchOptions = {},
): Promise<Header | undefined> {
  const table = await tableIn(path, text, list);
  if (table === undefined) return undefined;
  const paths = new Map<string, readonly string[]>();
  const name = (value: unknown, steps: readonly string[]): void => {
    const isNested = typeof value === 'object' && value !== null;
    if (!isNested || Array.isArray(value)) paths.set(steps.join('.'), steps);
    if (paths.size > MAX_COLUMNS)
      throw new NbosError(
        'trace-bad-header',
        `${path}: its objects have more than ${MAX_COLUMNS} different members`,
        'Expected one object for each job, all with the same members.',
      );
    if (!isNested) return;
    const inner = Array.isArray(value) ? value.slice(0, ELEMENTS_NAMED) : value;
    for (const [key, member] of Object.entries(inner)) name(member, [...steps, key]);
  };
  let seen = 0;
  const sample = (object: JsonObject): void => {
    name(object, []);
    if (!isThorough && ++seen === SAMPLED_OBJECTS) throw ENOUGH;
  };
  // Skip invalid lines while sampling column names: `readJsonRows` reports them later.
  await untilEnough(readJson(path, table, sample, new RowErrorList(true)));
  const steps = [...paths.values()];
  const member = (object: JsonObject, column: number): unknown => memberAt(object, steps[column]!);
  return { line: 0, separator: ',', names: [...paths.keys()], mark: '.', ...table, member };
}

/** Follows the property names in `steps` into nested JSON; undefined if a property is missing. */
export function memberAt(value: unknown, steps: readonly string[]): unknown {
  let inner = value;
  for (const step of steps) {
    if (typeof inner !== 'object' || inner === null || !Object.hasOwn(inner, step))
      return undefined;
    inner = (inner as JsonObject)[step];
  }
  return inner;
}

/**
 * Calls `onRow` for each object of a JSON table, with its fields as strings and its line number or
 * array position, from 1. Only the columns whose indexes are in `wanted` are filled.
 */
export async function readJsonRows(
  path: string,
  header: Header,
  wanted: readonly number[],
  onRow: (texts: readonly string[], line: number) => void,
  faults: RowErrorList,
  onProgress?: OnProgress,
): Promise<void> {
  const texts = header.names.map(() => '');
  const read = (object: JsonObject, position: number): void => {
    for (const column of wanted) texts[column] = textOf(header.member!(object, column));
    onRow(texts, position + 1);
  };
  await readJson(path, header, read, faults, onProgress);
}

async function readJson(
  path: string,
  { json, list = '', parseLine }: JsonTable,
  onElement: (object: JsonObject, position: number) => void,
  faults: RowErrorList,
  onProgress?: OnProgress,
): Promise<void> {
  if (json === 'array') {
    await streamJsonLists(path, { list, onElement, onProgress });
    return;
  }
  const parse = parseLine ?? ((line, number) => parsed(line, `${path}:${number}`, faults));
  let rest = '';
  let position = 0;
  const read = (line: string): void => {
    const object = line.trim() === '' ? undefined : parse(line, position + 1);
    if (object !== undefined) onElement(object, position);
    position++;
  };
  const decoder = new TextDecoder();
  for await (const chunk of readText(path, { onProgress })) {
    const lines = decoder.decode(chunk, { stream: true }).split('\n');
    lines[0] = rest + lines[0]!;
    rest = lines.pop()!;
    lines.forEach(read);
    if (rest.length > MAX_JSON_ELEMENT_CHARS)
      throw corruptLine(
        `${path}:${position + 1}`,
        `a line is longer than ${MAX_JSON_ELEMENT_CHARS} characters`,
      );
  }
  read(rest);
}

function parsed(line: string, where: string, faults: RowErrorList): JsonObject | undefined {
  try {
    const value = parseJson(line);
    if (typeof value === 'object' && value !== null) return value as JsonObject;
  } catch (error) {
    if ((error as Error).message === JSON_TOO_DEEP_TEXT)
      throw corruptLine(where, JSON_TOO_DEEP_TEXT);
  }
  faults.take(new RowError('file-corrupt', where, 'expected a JSON object, as on the other lines'));
  return undefined;
}

function corruptLine(where: string, why: string): NbosError {
  return new NbosError('file-corrupt', `${where}: ${why}`, 'Get the file again or correct it.');
}

function textOf(value: unknown): string {
  if (value === null || value === undefined) return '';
  return typeof value === 'object' ? JSON.stringify(value) : String(value);
}
