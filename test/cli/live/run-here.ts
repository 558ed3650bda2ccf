import * as here from '../here.ts';

/** As run-nbos.ts, in the process of the test: for commands that ask, answer and end. */

export function works(
  words: readonly string[],
  env: NodeJS.ProcessEnv,
  cwd?: string,
): Promise<string> {
  return here.works(words, cwd, env);
}

export function refuses(
  words: readonly string[],
  env: NodeJS.ProcessEnv,
  expected: RegExp,
): Promise<string> {
  return here.refuses(words, expected, undefined, env);
}
