import { NbosError } from '../../../core/errors.ts';

/** The position of a value in a JSON text. */
export interface JsonSpan {
  /** undefined for the elements of an array */
  readonly key: string | undefined;
  readonly from: number;
  readonly to: number;
  /** the values directly inside; empty if they were not asked for */
  readonly inner: readonly JsonSpan[];
}

/** Which values to look into, by key. EACH stands for the elements of an array. */
export interface JsonScanFilter {
  readonly [key: string]: JsonScanFilter | undefined;
}

export const EACH_ELEMENT = '[]';

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const OPEN_OBJECT = 0x7b;
const OPEN_ARRAY = 0x5b;
/** Each closing bracket comes this far after its opening bracket in ASCII. */
const TO_CLOSING = 2;

type Kind = 'space' | 'scalar' | 'separator' | 'open' | 'close';
const KINDS: (Kind | undefined)[] = Array(256).fill(undefined);
for (const [kind, chars] of [
  ['space', ' \t\r\n'],
  ['scalar', '0123456789+-.eEtruefalsn'],
  ['separator', ',:'],
  ['open', '{['],
  ['close', '}]'],
] as const)
  for (const byte of Buffer.from(chars)) KINDS[byte] = kind;

/**
 * Finds the values of a JSON text in one pass, and builds none of them. Outside `shape`, it checks
 * only quotes, the depth of brackets, and that each character may occur in JSON.
 * @throws NbosError file-corrupt
 */
export function scanJsonSpans(json: Buffer, shape: JsonScanFilter): JsonSpan {
  let at = 0;
  const damaged = (): NbosError => new NbosError('file-corrupt', `no valid JSON at byte ${at}`);
  const next = (): number | undefined => {
    while (KINDS[json[at]!] === 'space') at++;
    return json[at];
  };
  const expect = (char: string): void => {
    if (next() !== char.charCodeAt(0)) throw damaged();
    at++;
  };
  const skipString = (): void => {
    for (let isEscaped = true; isEscaped;) {
      at = json.indexOf(QUOTE, at + 1);
      if (at < 0) throw damaged();
      isEscaped = false;
      for (let back = at - 1; json[back] === BACKSLASH; back--) isEscaped = !isEscaped;
    }
    at++;
  };
  const skipValue = (): void => {
    let depth = 0;
    do {
      const kind = KINDS[json[at]!];
      if (json[at] === QUOTE) skipString();
      else if (kind === 'scalar') while (KINDS[json[at]!] === 'scalar') at++;
      else if (kind === undefined || (depth === 0 && kind !== 'open')) throw damaged();
      else {
        depth += Number(kind === 'open') - Number(kind === 'close');
        at++;
      }
    } while (depth > 0);
  };
  const readKey = (): string => {
    if (next() !== QUOTE) throw damaged();
    const from = at;
    skipString();
    const key: string = JSON.parse(json.toString('utf8', from, at));
    expect(':');
    return key;
  };
  const read = (key: string | undefined, within: JsonScanFilter | undefined): JsonSpan => {
    const opening = next();
    const from = at;
    const inner: JsonSpan[] = [];
    if (within === undefined || (opening !== OPEN_OBJECT && opening !== OPEN_ARRAY)) skipValue();
    else {
      for (at++; next() !== opening + TO_CLOSING;) {
        if (inner.length > 0) expect(',');
        const name = opening === OPEN_OBJECT ? readKey() : undefined;
        inner.push(
          read(
            name,
            Object.hasOwn(within, name ?? EACH_ELEMENT) ? within[name ?? EACH_ELEMENT] : undefined,
          ),
        );
      }
      at++;
    }
    return { key, from, to: at, inner };
  };
  const top = read(undefined, shape);
  if (next() !== undefined) throw damaged();
  return top;
}

/** Of duplicate keys the last counts, as with `JSON.parse`. */
export function findMemberSpan(span: JsonSpan | undefined, name: string): JsonSpan | undefined {
  return span?.inner.findLast(({ key }) => key === name);
}
