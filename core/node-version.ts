/**
 * The oldest Node that works, as in `engines` of package.json. Early releases of Node 26 take a
 * truncated zstd file for a whole one, and their `JSON.parse` confuses some keys.
 */
export const MIN_NODE_VERSION = '26.15';

/** The command's entry point calls this first, so the file must use no syntax that Node 12 lacks. */
export function isNodeTooOld(version: string): boolean {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  const [minMajor = 0, minMinor = 0] = MIN_NODE_VERSION.split('.').map(Number);
  return major === minMajor ? minor < minMinor : major < minMajor;
}
