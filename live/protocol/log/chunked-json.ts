/**
 * Parses and writes megabytes of JSON in pieces, yielding to the event loop after each. A worker
 * thread would not help: the main thread would still copy all objects in one iteration.
 */
import { setImmediate as yieldToLoop } from 'node:timers/promises';

/** Characters of JSON to process between two yields to the event loop. */
export const JSON_CHUNK_CHARS = 256 * 1024;
/** Characters added per value when estimating the length of JSON, on top of any string's length. */
const CHARS_A_VALUE = 16;
/**
 * Deepest level of JSON nesting that is split into pieces. Each level scans the same text again, so
 * deeper values are handled in one piece.
 */
const MAX_LEVELS = 6;

const [QUOTE, BACKSLASH, COMMA, OPEN_LIST, CLOSE_LIST, OPEN_OBJECT, CLOSE_OBJECT] =
  Buffer.from('"\\,[]{}');
const KEY = /^\s*("[^"\\]*(?:\\.[^"\\]*)*")\s*:/;

/** Like `JSON.parse`, but yields to the event loop while parsing large text. @throws SyntaxError */
export async function parseInChunks(json: string, level = 0): Promise<unknown> {
  if (json.length <= JSON_CHUNK_CHARS || level === MAX_LEVELS) return JSON.parse(json);
  const text = json.trim();
  const brackets = `${text.at(0)}${text.at(-1)}`;
  if (!/^[[{]/.test(brackets)) return JSON.parse(text);
  if (!['[]', '{}'].includes(brackets)) throw new SyntaxError('a bracket is not closed');
  const pieces = await piecesOf(text.slice(1, -1).trim());
  const members: unknown[] = [];
  for (const piece of pieces) {
    if (pieces.length > 1 && piece.trim() === '') throw new SyntaxError('a comma has no value');
    const parse = brackets === '[]' ? elementsIn : entriesIn;
    for (const member of await parse(piece, level + 1)) members.push(member);
    await yieldToLoop();
  }
  return brackets === '[]' ? members : Object.fromEntries(members as [string, unknown][]);
}

async function elementsIn(piece: string, level: number): Promise<unknown[]> {
  return piece.length > JSON_CHUNK_CHARS
    ? [await parseInChunks(piece, level)]
    : JSON.parse(`[${piece}]`);
}

async function entriesIn(piece: string, level: number): Promise<[string, unknown][]> {
  if (piece.length <= JSON_CHUNK_CHARS) return Object.entries(JSON.parse(`{${piece}}`));
  const [head = '', key = ''] = KEY.exec(piece) ?? [];
  return [[JSON.parse(key), await parseInChunks(piece.slice(head.length), level)]];
}

/**
 * Splits the contents of a JSON array or object into pieces at top-level commas. A piece is longer
 * than `JSON_CHUNK_CHARS` only if it is a single element or property.
 */
async function piecesOf(members: string): Promise<string[]> {
  const pieces: string[] = [];
  let [from, lastComma, depth, inString, yieldAt] = [0, -1, 0, false, JSON_CHUNK_CHARS];
  const memberEndsAt = (at: number): void => {
    if (at - from > JSON_CHUNK_CHARS && lastComma >= from) {
      pieces.push(members.slice(from, lastComma));
      from = lastComma + 1;
    }
    lastComma = at;
  };
  for (let at = 0; at < members.length; at++) {
    if (at >= yieldAt) yieldAt = await yieldToLoop(at + JSON_CHUNK_CHARS);
    const code = members.charCodeAt(at);
    if (code === QUOTE) inString = !inString;
    else if (inString) at += Number(code === BACKSLASH);
    else if (code === COMMA && depth === 0) memberEndsAt(at);
    else depth += depthChange(code);
  }
  memberEndsAt(members.length);
  return [...pieces, members.slice(from)];
}

function depthChange(code: number): number {
  if (code === OPEN_LIST || code === OPEN_OBJECT) return 1;
  return code === CLOSE_LIST || code === CLOSE_OBJECT ? -1 : 0;
}

/** Whether the value's JSON is estimated to be longer than `JSON_CHUNK_CHARS` characters. */
export function isLargeJson(value: unknown): boolean {
  return roomAfter(value, JSON_CHUNK_CHARS) < 0;
}

/**
 * Like `JSON.stringify`, but yields to the event loop while serializing a large value. The value
 * must be plain data, and must not change until the promise settles.
 */
export async function stringifyInChunks(value: unknown, level = 0): Promise<string> {
  if (typeof value !== 'object' || level === MAX_LEVELS || !isLargeJson(value))
    return JSON.stringify(value);
  const isList = Array.isArray(value);
  let [text, room] = ['', JSON_CHUNK_CHARS];
  for (const [key, member] of isList ? value.entries() : Object.entries(value!)) {
    if (member === undefined && !isList) continue;
    room = roomAfter(member, room);
    const json = room < 0 ? await stringifyInChunks(member, level + 1) : JSON.stringify(member);
    text += `${text && ','}${isList ? '' : `${JSON.stringify(key)}:`}${json ?? 'null'}`;
    if (room < 0) room = await yieldToLoop(JSON_CHUNK_CHARS);
  }
  return isList ? `[${text}]` : `{${text}}`;
}

/** Subtracts the value's estimated JSON length from `chars`. Stops counting below 0. */
function roomAfter(value: unknown, chars: number): number {
  let room = chars - CHARS_A_VALUE - (typeof value === 'string' ? value.length : 0);
  if (typeof value !== 'object' || value === null) return room;
  for (const member of Array.isArray(value) ? value : Object.values(value)) {
    if (room < 0) break;
    room = roomAfter(member, room);
  }
  return room;
}
