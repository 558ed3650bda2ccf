/**
 * Whether this version of Node is below `engines` in package.json. The command's entry point calls
 * this first, so the file must use no syntax that Node 12 lacks.
 */
export function isNodeTooOld(version: string): boolean {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  if (major === 20) return minor < 19;
  return major === 22 ? minor < 12 : major < 22;
}
