import type { MessageHeader } from './message.ts';

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COLON = 0x3a;
const decoder = new TextDecoder();

/**
 * Reads a top-level string field from UTF-8 JSON without parsing all of it, which matters for
 * headers. Undefined if the JSON is not an object or has no such string. Of duplicate keys, the
 * first counts.
 */
export function readField(json: Uint8Array, name: string): string | undefined {
  const place = placeOfField(json, name);
  return place === undefined ? undefined : textAt(json, place);
}

/** Replaces the string field `name`. Returns the JSON unchanged if it has no such field. */
export function replaceStringField(json: Uint8Array, name: string, text: string): Uint8Array {
  const place = placeOfField(json, name);
  if (place === undefined || textAt(json, place) === text) return json;
  const { open, end } = place;
  const value = Buffer.from(JSON.stringify(text));
  return Buffer.concat([json.subarray(0, open), value, json.subarray(end + 1)]);
}

/** Byte offsets of the opening and closing quotes of a string in JSON text. */
interface Quotes {
  readonly open: number;
  readonly end: number;
}

function placeOfField(json: Uint8Array, name: string): Quotes | undefined {
  let at = 0;
  let depth = 0;
  let keyNext = false;
  while (at < json.length) {
    const byte = json[at]!;
    if (byte === QUOTE) {
      const end = endOfString(json, at);
      if (end < 0) return undefined;
      if (depth === 1 && keyNext && isKey(json, at, end, name)) return valueAfter(json, end + 1);
      keyNext = false;
      at = end;
    } else if (byte === 0x7b || byte === 0x5b) {
      if (depth === 0 && byte === 0x5b) return undefined;
      depth++;
      keyNext = true;
    } else if (byte === 0x7d || byte === 0x5d) depth--;
    else if (byte === 0x2c) keyNext = true;
    at++;
  }
  return undefined;
}

/** Index of the closing quote of the string that opens at `open`, -1 when it does not close. */
function endOfString(json: Uint8Array, open: number): number {
  for (let at = open + 1; at < json.length; at++) {
    const byte = json[at]!;
    if (byte === QUOTE) return at;
    if (byte === BACKSLASH) at++;
  }
  return -1;
}

function isKey(json: Uint8Array, open: number, end: number, name: string): boolean {
  if (end - open - 1 !== name.length) return false;
  for (let at = 0; at < name.length; at++)
    if (json[open + 1 + at] !== name.charCodeAt(at)) return false;
  return true;
}

function valueAfter(json: Uint8Array, from: number): Quotes | undefined {
  const colon = skipSpace(json, from);
  if (json[colon] !== COLON) return undefined;
  const open = skipSpace(json, colon + 1);
  if (json[open] !== QUOTE) return undefined;
  const end = endOfString(json, open);
  return end < 0 ? undefined : { open, end };
}

function textAt(json: Uint8Array, { open, end }: Quotes): string | undefined {
  const raw = json.subarray(open + 1, end);
  if (!raw.includes(BACKSLASH)) return decoder.decode(raw);
  const value = parseJson(json.subarray(open, end + 1));
  return typeof value === 'string' ? value : undefined;
}

function skipSpace(json: Uint8Array, from: number): number {
  let at = from;
  while (json[at] === 0x20 || json[at] === 0x0a || json[at] === 0x0d || json[at] === 0x09) at++;
  return at;
}

/** Most strings, arrays and objects in one JSON text. Parsing time grows with their number. */
export const MAX_JSON_VALUES = 500_000;

/** Whether parsing would block the event loop: 16 MB of `[{},{},…]` take seconds. */
export function hasTooManyValues(json: Uint8Array): boolean {
  if (json.length <= MAX_JSON_VALUES) return false;
  let values = 0;
  for (let at = 0; at < json.length && values <= MAX_JSON_VALUES; at++) {
    const byte = json[at];
    if (byte === QUOTE || byte === 0x7b || byte === 0x5b) values++;
    // Estimate the count of numbers by commas, at a quarter each because numbers parse faster.
    else if (byte === 0x2c) values += 0.25;
    if (byte === QUOTE) at = endOfString(json, at);
    if (at < 0) break;
  }
  return values > MAX_JSON_VALUES;
}

/** Parses UTF-8 JSON. Undefined if it is invalid or has too many values. */
function parseJson(bytes: Uint8Array): unknown {
  if (hasTooManyValues(bytes)) return undefined;
  try {
    return JSON.parse(decoder.decode(bytes));
  } catch {
    return undefined;
  }
}

/** Parses UTF-8 JSON. Undefined unless it is an object. */
export function parseObject(bytes: Uint8Array): Record<string, unknown> | undefined {
  const value = parseJson(bytes);
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return undefined;
  return value as Record<string, unknown>;
}

/** Parses a header. Undefined without `msg_id` and `msg_type`, which every reply needs. */
export function parseHeader(bytes: Uint8Array): MessageHeader | undefined {
  const header = parseObject(bytes);
  if (typeof header?.['msg_id'] !== 'string' || typeof header['msg_type'] !== 'string')
    return undefined;
  return header as MessageHeader;
}
