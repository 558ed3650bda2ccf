/** The difference between two JSON values: `[value]` replaces, and an object changes members. */
export type JsonChange = [value: unknown] | { [key: string]: JsonChange };

type Container = Record<string, unknown>;

/** The change that turns `before` into `after`; undefined if they are equal. */
export function jsonChangeBetween(before: unknown, after: unknown): JsonChange | undefined {
  if (before === after) return undefined;
  if (!isContainer(before) || !isContainer(after)) return [after];
  const keys = Object.keys(after);
  const hasSameKeys =
    Array.isArray(before) === Array.isArray(after) &&
    keys.length === Object.keys(before).length &&
    keys.every((key) => Object.hasOwn(before, key));
  if (!hasSameKeys) return [after];
  const changes: [string, JsonChange][] = [];
  for (const key of keys) {
    const change = jsonChangeBetween(before[key], after[key]);
    if (change !== undefined) changes.push([key, change]);
  }
  return changes.length === 0 ? undefined : Object.fromEntries(changes);
}

/** Returns the changed value, which shares its unchanged parts with `before`. */
export function applyJsonChange(before: unknown, change: JsonChange): unknown {
  if (Array.isArray(change)) return change[0];
  const members = Object.entries(before as Container).map(([key, value]): [string, unknown] => [
    key,
    Object.hasOwn(change, key) ? applyJsonChange(value, change[key]!) : value,
  ]);
  return Array.isArray(before) ? members.map(([, value]) => value) : Object.fromEntries(members);
}

function isContainer(value: unknown): value is Container {
  return typeof value === 'object' && value !== null;
}
