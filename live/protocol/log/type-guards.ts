/** Type guards for validating untrusted values. */

export type UnknownRecord = Readonly<Record<string, unknown>>;

export function isObject(value: unknown): value is UnknownRecord {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

export function isText(value: unknown): value is string {
  return typeof value === 'string';
}

/** A non-negative safe integer. */
export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

export function isDuration(value: unknown): value is number {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0;
}

export function isArrayOf(value: unknown, is: (each: unknown) => boolean): value is unknown[] {
  return Array.isArray(value) && value.every((each) => is(each));
}

/** Whether the value is an object that passes the check of every field in `shape`. */
export function hasShape(
  value: unknown,
  shape: Readonly<Record<string, (field: unknown) => boolean>>,
): value is UnknownRecord {
  if (!isObject(value)) return false;
  for (const name in shape) if (!shape[name]!(value[name])) return false;
  return true;
}

export function optional(is: (field: unknown) => boolean): (field: unknown) => boolean {
  return (field) => field === undefined || is(field);
}
