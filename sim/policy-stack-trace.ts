const FRAME = /^\s+at (?:.*? \()?(?:file:\/\/)?(\/.+:\d+:\d+)\)?$/;
const LOADER = /\/node_modules\/esbuild\//;
/** A frame in the code with which esbuild starts a CommonJS file. The bundle's URL ends in a hash. */
const MODULE_WRAPPER = /\?[0-9a-f]{64}:/;
const BUILT_IN = /\/dist\/(core|sim|bundle)\//;

/** The source locations of an exception in a policy, for an error message of one line. */
export interface ThrowSite {
  /** innermost `file:line:column` in the user's code; undefined if the stack trace has none */
  readonly place: string | undefined;
  /** the built-in code that threw and the callers of `place`, as ' (…)'; '' if there are none */
  readonly details: string;
}

/**
 * Reads the stack trace of an exception in a policy.
 * @param entry name of the function that called the policy; its frame and its callers are ignored
 */
export function throwSite(error: unknown, entry: string): ThrowSite {
  const lines = (error instanceof Error ? (error.stack ?? '') : '').split('\n');
  const end = lines.findIndex((line) => line.includes(`${entry} `) || MODULE_WRAPPER.test(line));
  const frames = lines
    .slice(0, end < 0 ? undefined : end)
    .flatMap((line) => FRAME.exec(line)?.[1] ?? [])
    .filter((frame) => !LOADER.test(frame));
  const [place, ...callers] = new Set(frames.filter((frame) => !BUILT_IN.test(frame)));
  const parts = callers.map((caller) => `called from ${caller}`);
  if (frames[0] !== place) parts.unshift(`in built-in code at ${frames[0]}`);
  return { place, details: parts.length === 0 ? '' : ` (${parts.join('; ')})` };
}
