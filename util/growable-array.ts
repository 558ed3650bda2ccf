type NumberArray = Float64Array | Uint32Array | Uint16Array | Uint8Array;
type ArrayMaker<A extends NumberArray> = new (length: number) => A;

/**
 * A typed array that grows. `data` may be longer than `length`; pages that were never written cost
 * no memory, so doubling is cheap.
 */
export class GrowableArray<A extends NumberArray> {
  data: A;
  length = 0;
  readonly #make: ArrayMaker<A>;

  constructor(make: ArrayMaker<A>, capacity = 1024) {
    this.#make = make;
    this.data = new make(capacity);
  }

  push(value: number): void {
    if (this.length === this.data.length) this.reserve(this.length + 1);
    this.data[this.length++] = value;
  }

  /** Adds the first `count` of `values`. */
  append(values: NumberArray, count: number): void {
    this.reserve(this.length + count);
    this.data.set(values.subarray(0, count), this.length);
    this.length += count;
  }

  /** Makes room for `length` values. */
  reserve(length: number): void {
    if (length <= this.data.length) return;
    const grown = new this.#make(
      this.length === 0 ? length : Math.max(length, this.data.length * 2),
    );
    grown.set(this.data.subarray(0, this.length) as never);
    this.data = grown;
  }

  /** Returns the values, permuted by `order` if given, and empties this array. */
  take(order?: Uint32Array): A {
    let out: A;
    if (order === undefined) {
      const { data, length } = this;
      out = data.length === length ? data : (data.slice(0, length) as A);
    } else {
      out = new this.#make(order.length);
      for (let i = 0; i < order.length; i++) out[i] = this.data[order[i]!]!;
    }
    this.data = new this.#make(0);
    this.length = 0;
    return out;
  }
}

export function growableFloat64(): GrowableArray<Float64Array> {
  return new GrowableArray(Float64Array);
}
export function growableUint32(): GrowableArray<Uint32Array> {
  return new GrowableArray(Uint32Array);
}
export function growableUint16(): GrowableArray<Uint16Array> {
  return new GrowableArray(Uint16Array);
}
export function growableUint8(): GrowableArray<Uint8Array> {
  return new GrowableArray(Uint8Array);
}

/**
 * An optional column of a trace, such as job priorities. It uses no memory until some row has a
 * value other than the default, `none`.
 */
export class LazyOptionalColumn<V> {
  readonly #values: V[] = [];
  readonly #none: V;

  constructor(none: V) {
    this.#none = none;
  }

  /** Stores `value` in row number `at`, which must increase from call to call. */
  set(at: number, value: V | undefined): void {
    if (value === undefined || value === this.#none) return;
    this.#fill(at);
    this.#values[at] = value;
  }

  /** The column, permuted by `order` if given; undefined if no value was ever set. */
  take(count: number, order: Uint32Array | undefined): readonly V[] | undefined {
    const values = this.#values;
    if (values.length === 0) return undefined;
    this.#fill(count);
    return order === undefined ? values : Array.from(order, (at) => values[at]!);
  }

  #fill(length: number): void {
    while (this.#values.length < length) this.#values.push(this.#none);
  }
}
