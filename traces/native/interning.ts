import { NbosError } from '../../core/errors.ts';
import { hashFourIntegers } from '../../core/hash.ts';
import type { ResourceVector } from '../../core/state/resources.ts';

/** Slots in the cache of recently seen names. Must be a power of 2, because hashes are masked. */
const RECENT_NAMES = 1 << 14;

/** Interns strings: assigns each distinct name an index into `names`. Index 0 is '' (not given). */
export class NameInterner {
  readonly names: string[] = [''];
  readonly #numbers = new Map<string, number>([['', 0]]);
  /** cache of recently seen names' numbers, indexed by a hash of their bytes */
  readonly #recent = new Uint32Array(RECENT_NAMES);
  readonly #what: string;
  readonly #max: number;

  /**
   * @param what plural noun for the names, such as 'users', used in the error message
   * @param most maximum number of distinct names, including the empty name
   */
  constructor(what: string, max: number) {
    this.#what = what;
    this.#max = max;
  }

  /**
   * Returns the index of `name` in `names`, adding the name if it is new.
   * @throws NbosError trace-bad-value when there are too many distinct names
   */
  numberOf(name: string): number {
    const known = this.#numbers.get(name);
    if (known !== undefined) return known;
    if (this.names.length >= this.#max)
      throw new NbosError(
        'trace-bad-value',
        `more than ${this.#max - 1} different ${this.#what}`,
        'Group them into fewer names.',
      );
    this.#numbers.set(name, this.names.length);
    this.names.push(name);
    return this.names.length - 1;
  }

  /** Like `numberOf` for UTF-8 bytes. Avoids creating a string for a recently seen name. */
  numberOfBytes(buffer: Buffer, start: number, end: number): number {
    if (start === end) return 0;
    let hash = end - start;
    for (let at = start; at < end; at++) hash = (Math.imul(hash, 31) + buffer[at]!) | 0;
    const slot = (hash ^ (hash >>> 13)) & (RECENT_NAMES - 1);
    const recent = this.#recent[slot]!;
    if (isWritten(this.names[recent]!, buffer, start, end)) return recent;
    const number = this.numberOf(buffer.toString('utf8', start, end));
    this.#recent[slot] = number;
    return number;
  }
}

/** Whether the bytes equal `name`. Always false for non-ASCII text. */
function isWritten(name: string, buffer: Buffer, start: number, end: number): boolean {
  if (name.length !== end - start) return false;
  for (let i = 0; i < name.length; i++)
    if (name.charCodeAt(i) !== buffer[start + i] || buffer[start + i]! > 127) return false;
  return true;
}

/** Interns resource requests (CPU, memory, GPUs, VRAM): each distinct request gets an index. */
export class ResourceInterner {
  readonly shapes: Readonly<ResourceVector>[] = [];
  readonly #byHash = new Map<number, number[]>();
  #last = -1;

  numberOf(v: Readonly<ResourceVector>): number {
    // Fast path: consecutive rows of a trace usually request the same resources.
    if (this.#last >= 0 && sameShape(this.shapes[this.#last]!, v)) return this.#last;
    const hash = hashFourIntegers(v.cpuMillis, v.memoryMb, v.gpuMillis, v.vramMb);
    let numbers = this.#byHash.get(hash);
    if (numbers === undefined) this.#byHash.set(hash, (numbers = []));
    for (const number of numbers) {
      if (sameShape(this.shapes[number]!, v)) return (this.#last = number);
    }
    const number = this.shapes.length;
    const { cpuMillis, memoryMb, gpuMillis, vramMb } = v;
    this.shapes.push(Object.freeze({ cpuMillis, memoryMb, gpuMillis, vramMb }));
    numbers.push(number);
    return (this.#last = number);
  }
}

function sameShape(a: Readonly<ResourceVector>, b: Readonly<ResourceVector>): boolean {
  return (
    a.gpuMillis === b.gpuMillis &&
    a.cpuMillis === b.cpuMillis &&
    a.memoryMb === b.memoryMb &&
    a.vramMb === b.vramMb
  );
}

/** Renumbers indexes in order of first use. The first `fixed` indexes keep their values. */
export class Renumbering {
  readonly used: number[] = [];
  readonly #to: Int32Array;

  constructor(size: number, fixed = 0) {
    this.#to = new Int32Array(size).fill(-1);
    for (let i = 0; i < fixed; i++) this.#number(i);
  }

  apply(column: Uint32Array | Uint16Array): void {
    for (let i = 0; i < column.length; i++) {
      const old = column[i]!;
      const known = this.#to[old]!;
      column[i] = known >= 0 ? known : this.#number(old);
    }
  }

  #number(old: number): number {
    this.used.push(old);
    return (this.#to[old] = this.used.length - 1);
  }
}

const MAX_PREFIXES = 8;
const MAX_DIGITS = 7;
const DIGIT_0 = 48;

/**
 * A memory-efficient set for detecting duplicate job or session ids. Most ids are a number with an
 * optional prefix such as `job-`, and such an id takes only one bit.
 */
export class DuplicateIdDetector {
  /**
   * The ids seen so far, as one bit set for each prefix and number of digits. For example,
   * `job-042` sets bit 42 in the set for the prefix `job-` and three digits.
   */
  readonly #numbers: { readonly prefix: string; readonly digits: number; bits: Uint32Array }[] = [];
  readonly #others = new Set<string>();

  /** Whether `text` was seen before; remembers it. */
  seen(text: string): boolean {
    let at = text.length;
    let number = 0;
    for (let unit = 1; at > 0 && text.length - at < MAX_DIGITS; at--, unit *= 10) {
      const digit = text.charCodeAt(at - 1) - DIGIT_0;
      if (digit < 0 || digit > 9) break;
      number += digit * unit;
    }
    const bits = this.#bitsFor(text, at);
    if (bits === undefined) {
      const before = this.#others.size;
      return this.#others.add(text).size === before;
    }
    const bit = 1 << (number & 31);
    const isKnown = (bits[number >>> 5]! & bit) !== 0;
    bits[number >>> 5]! |= bit;
    return isKnown;
  }

  /**
   * The bit set for names with this prefix and digit count; undefined if there are too many sets.
   */
  #bitsFor(text: string, length: number): Uint32Array | undefined {
    const digits = text.length - length;
    for (const known of this.#numbers) {
      const isSame = known.digits === digits && known.prefix.length === length;
      if (isSame && text.startsWith(known.prefix)) return known.bits;
    }
    if (this.#numbers.length >= MAX_PREFIXES) return undefined;
    const bits = new Uint32Array(Math.ceil(10 ** digits / 32));
    this.#numbers.push({ prefix: text.slice(0, length), digits, bits });
    return bits;
  }
}
