const LARGEST_RADIX = 1 << 16;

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
  // Each pass visits every bucket, so use about as many buckets as there are items.
  const radix = Math.min(LARGEST_RADIX, 2 ** Math.ceil(Math.log2(items.length)));
  const next = new Uint32Array(radix + 1);
  let from: Uint32Array = items;
  let to: Uint32Array = new Uint32Array(items.length);
  for (let unit = 1; unit <= last; unit *= radix) {
    next.fill(0);
    const digit = (item: number): number => {
      const high = Math.floor(times[item]! / unit);
      return high - Math.floor(high / radix) * radix;
    };
    for (let i = 0; i < from.length; i++) next[digit(from[i]!) + 1]!++;
    for (let d = 0; d < radix; d++) next[d + 1]! += next[d]!;
    for (let i = 0; i < from.length; i++) to[next[digit(from[i]!)]!++] = from[i]!;
    [from, to] = [to, from === items ? new Uint32Array(items.length) : from];
  }
  return from;
}
