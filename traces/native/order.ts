const RADIX_BITS = 16;
const RADIX = 1 << RADIX_BITS;

/**
 * Sorts the indexes in `items` by `times[index]`, which must be non-negative integers. This is a
 * stable radix sort, so it takes linear time. Already sorted input is returned as is.
 */
export function sortByTime(items: Uint32Array, times: Float64Array): Uint32Array {
  let last = 0;
  let isSorted = true;
  for (let i = 0; i < items.length; i++) {
    const time = times[items[i]!]!;
    if (i > 0 && time < times[items[i - 1]!]!) isSorted = false;
    if (time > last) last = time;
  }
  if (isSorted) return items;
  let from: Uint32Array = items;
  let to: Uint32Array = new Uint32Array(items.length);
  for (let unit = 1; unit <= last; unit *= RADIX) {
    const next = new Uint32Array(RADIX + 1);
    const digit = (item: number): number => {
      const high = Math.floor(times[item]! / unit);
      return high - Math.floor(high / RADIX) * RADIX;
    };
    for (let i = 0; i < from.length; i++) next[digit(from[i]!) + 1]!++;
    for (let d = 0; d < RADIX; d++) next[d + 1]! += next[d]!;
    for (let i = 0; i < from.length; i++) to[next[digit(from[i]!)]!++] = from[i]!;
    [from, to] = [to, from === items ? new Uint32Array(items.length) : from];
  }
  return from;
}
