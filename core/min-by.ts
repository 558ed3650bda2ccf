/** The first item with the lowest cost. Costs are lists that are compared element by element. */
export function minBy<T>(items: readonly T[], costOf: (item: T) => number[]): T | undefined {
  let best: { item: T; cost: number[] } | undefined;
  for (const item of items) {
    const cost = costOf(item);
    const at = cost.findIndex((each, index) => each !== best?.cost[index]);
    if (best === undefined || (at !== -1 && cost[at]! < best.cost[at]!)) best = { item, cost };
  }
  return best?.item;
}
