/** A cell as Jupyter's contents API has it. Texts are whole strings, not lists of lines. */
export interface ContentsCell {
  id?: string | undefined;
  cell_type: string;
  source: string;
  metadata: Record<string, unknown>;
  attachments?: unknown;
  outputs?: unknown[] | undefined;
  execution_count?: number | null | undefined;
}

export interface ContentsNotebook {
  cells: ContentsCell[];
  metadata: Record<string, unknown>;
  nbformat: number;
  nbformat_minor: number;
}

/** The first minor version of nbformat 4 in which cells have ids. */
export const NBFORMAT_MINOR_WITH_IDS = 5;

export function isJsonObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Puts the keys of all objects in order, as Jupyter writes them. */
export function withSortedKeys(value: unknown): unknown {
  if (Array.isArray(value))
    return value.some((each) => typeof each === 'object') ? value.map(withSortedKeys) : value;
  if (!isJsonObject(value)) return value;
  const keys = Object.keys(value).sort();
  return Object.fromEntries(keys.map((key) => [key, withSortedKeys(value[key])]));
}

export function splitIntoLines(text: string): string[] {
  return text.match(/[^\n]*\n|[^\n]+/g) ?? [];
}

/** The MIME types whose data a file has as a list of lines. */
const TEXT_TYPE = /^(text\/.*|application\/javascript|image\/svg\+xml)$/;

export function objectsIn(list: unknown): Record<string, unknown>[] {
  return Array.isArray(list) ? list.filter(isJsonObject) : [];
}

/** Adds the empty fields that people leave out when they write a cell by hand. */
export function fillMissingCellFields(cells: unknown): void {
  for (const cell of objectsIn(cells)) {
    cell['metadata'] ??= {};
    if (cell['cell_type'] === 'code') cell['outputs'] ??= [];
  }
}

/** Replaces each text of these cells, which may be malformed. */
function changeTexts(cells: unknown, change: (text: unknown) => unknown): void {
  const changeIn = (holder: Record<string, unknown>, key: string): void => {
    if (key in holder) holder[key] = change(holder[key]);
  };
  for (const cell of objectsIn(cells)) {
    changeIn(cell, 'source');
    const outputs = objectsIn(cell['outputs']);
    for (const output of outputs) changeIn(output, 'text');
    const attachments = Object.values(cell['attachments'] ?? {});
    for (const bundle of objectsIn([...outputs.map(({ data }) => data), ...attachments]))
      for (const type of Object.keys(bundle)) if (TEXT_TYPE.test(type)) changeIn(bundle, type);
  }
}

/** Turns the cells' texts into lists of lines, which keep the diffs of a file small. */
export function splitCellTextsIntoLines(cells: unknown): void {
  changeTexts(cells, (text) => (typeof text === 'string' ? splitIntoLines(text) : text));
}

export function joinCellTextLines(cells: unknown): void {
  changeTexts(cells, (text) => (Array.isArray(text) ? text.join('') : text));
}

/** The start of nbformat's schema: the mistakes for which clients cannot show a notebook. */
export function notebookSchemaError({
  nbformat,
  metadata,
  cells,
}: Partial<Record<keyof ContentsNotebook, unknown>>): string {
  if (nbformat !== 4) return 'nbformat is not 4';
  if (!isJsonObject(metadata) || !Array.isArray(cells))
    return 'it needs metadata and a list of cells';
  const isValid = (cell: unknown): boolean =>
    isJsonObject(cell) &&
    ['code', 'markdown', 'raw'].includes(cell['cell_type'] as string) &&
    isJsonObject(cell['metadata']) &&
    [cell['source']].flat().every((line) => typeof line === 'string') &&
    (cell['cell_type'] !== 'code' || Array.isArray(cell['outputs']));
  const at = cells.findIndex((cell) => !isValid(cell));
  return at === -1 ? '' : `cell ${at + 1} lacks a known cell_type, metadata, source or outputs`;
}

/** `nbos exec` gives its cells ids of this many hex digits. Jupyter's own have 8, or are UUIDs. */
export const EXEC_CELL_ID_DIGITS = 12;

export function isExecCellId(id = ''): boolean {
  return id.length === EXEC_CELL_ID_DIGITS && /^[0-9a-f]+$/.test(id);
}

const VERSION_SUFFIX = /--[0-9a-f]{8}$/;
/** nbformat allows ids of 64 characters, and the suffix needs ten. */
const MAX_ORIGIN_CHARS = 54;

/** The id for a second version of a cell. `random` begins with eight hex digits. */
export function versionIdOf(id: string, random: string): string {
  return `${originOfCellId(id)}--${random.slice(0, 8)}`;
}

/** What the ids of all versions of a cell have in common. */
export function originOfCellId(id: string): string {
  return id.replace(VERSION_SUFFIX, '').slice(0, MAX_ORIGIN_CHARS);
}
