import * as assert from 'uvu/assert';
import { PROJECT_ROOT } from '../support/skip.ts';
import { complaint, type Ended } from './nbos.ts';

/**
 * The program in the process of the test, which has its modules loaded already: for the many
 * command lines of which only the answer counts. What needs a process of its own (signals, policies
 * that change, commands that serve) is run by nbos.ts.
 */

const PROGRAM = import.meta.resolve(
  `../../cli/program.${import.meta.url.endsWith('.ts') ? 'ts' : 'js'}`,
);
const LISTENED = ['SIGINT', 'SIGTERM', 'uncaughtException'] as const;
let runs = 0;

/** Runs a command line to its end, in `cwd` and with nothing but `env`; never two at a time. */
export async function nbosHere(
  words: readonly string[],
  cwd = PROJECT_ROOT,
  env: NodeJS.ProcessEnv = { ...process.env },
): Promise<Ended> {
  const { argv, exit } = process;
  const [before, folder] = [{ ...process.env }, process.cwd()];
  const listeners = LISTENED.map((name) => process.rawListeners(name));
  const [stdout, stderr] = [capture(process.stdout), capture(process.stderr)];
  process.argv = [process.execPath, PROGRAM, ...words];
  process.exit = (() => undefined) as never;
  process.chdir(cwd);
  setEnvironment(env);
  try {
    // Another address for each run: only the main module begins anew.
    await import(`${PROGRAM}?run=${runs++}`);
    const status = Number(process.exitCode ?? 0);
    return { status, stdout: stdout.end(), stderr: stderr.end() };
  } finally {
    stdout.end();
    stderr.end();
    process.exitCode = undefined;
    setEnvironment(before);
    process.chdir(folder);
    Object.assign(process, { argv, exit });
    for (const [at, name] of LISTENED.entries())
      for (const added of process.rawListeners(name))
        if (!listeners[at]!.includes(added)) process.off(name, added as never);
  }
}

/** Takes what is written to a stream until `end`, which gives all of it. */
function capture(stream: NodeJS.WriteStream): { end(): string } {
  const { write } = stream;
  const before = stream.rawListeners('error');
  let text = '';
  stream.write = ((piece: string | Uint8Array, ...rest: unknown[]) => {
    text += typeof piece === 'string' ? piece : Buffer.from(piece).toString();
    const done = rest.at(-1);
    if (typeof done === 'function') process.nextTick(done);
    return true;
  }) as typeof stream.write;
  return {
    end: () => {
      stream.write = write;
      for (const added of stream.rawListeners('error'))
        if (!before.includes(added)) stream.off('error', added as never);
      return text;
    },
  };
}

function setEnvironment(env: NodeJS.ProcessEnv): void {
  for (const name of Object.keys(process.env)) if (!(name in env)) delete process.env[name];
  for (const [name, value] of Object.entries(env))
    if (value !== undefined) process.env[name] = value;
}

/** Runs a command that must succeed; returns what it printed. */
export async function works(
  words: readonly string[],
  cwd?: string,
  env?: NodeJS.ProcessEnv,
): Promise<string> {
  const { status, stdout, stderr } = await nbosHere(words, cwd, env);
  assert.is(status, 0, `nbos ${words.join(' ')}: ${stderr}`);
  return stdout;
}

/** Runs a command that must fail as a user's mistake does; returns its one line. */
export async function refuses(
  words: readonly string[],
  expected: RegExp,
  cwd?: string,
  env?: NodeJS.ProcessEnv,
): Promise<string> {
  return complaint(words, await nbosHere(words, cwd, env), expected);
}
