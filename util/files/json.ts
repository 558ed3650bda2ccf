/** Maximum nesting depth. Real files have about ten levels. */
export const MAX_JSON_DEPTH = 200;
export const JSON_TOO_DEEP_TEXT = `it nests more than ${MAX_JSON_DEPTH} levels deep`;

/**
 * `JSON.parse` with a depth limit, so that recursing over a user's file cannot overflow the stack.
 * @throws SyntaxError
 */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (text.length > 2 * MAX_JSON_DEPTH && isDeeperThan(value, MAX_JSON_DEPTH))
    throw new SyntaxError(JSON_TOO_DEEP_TEXT);
  return value;
}

function isDeeperThan(value: unknown, levels: number): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return levels === 0 || Object.values(value).some((inner) => isDeeperThan(inner, levels - 1));
}
