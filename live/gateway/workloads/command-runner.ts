import { type StdioOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { NbosError } from '../../../core/errors.ts';

const OWN_DESCRIPTOR = /^\/proc\/self\/fd\/(\d+)\//;

/** Runs nbos commands in child processes, so that they do not block the gateway. */
export class NbosCommandRunner {
  readonly #words: readonly string[];

  /** `words` is the command line that starts nbos: node, its options, and the program's path. */
  constructor(words: readonly string[]) {
    this.#words = words;
  }

  /**
   * Runs a command and returns its stdout, even if it fails.
   * @throws NbosError child-failed if it fails without output
   */
  async output(words: readonly string[], limitMs: number): Promise<string> {
    const [node, ...program] = this.#words;
    const child = spawn(node!, [...program, ...words], {
      timeout: limitMs,
      stdio: stdioFor(words, 'pipe'),
      env: environment({}),
    });
    const [stdout, stderr, [code]] = await Promise.all([
      text(child.stdout!),
      text(child.stderr!),
      once(child, 'close'),
    ]).catch((error: Error) => {
      throw new NbosError('child-failed', error.message);
    });
    if (code === 0 || stdout !== '') return stdout;
    if (!child.killed)
      throw new NbosError('child-failed', lastLine(stderr) || `nbos ${words[0]} has failed`);
    const message = `nbos ${words[0]} took longer than ${limitMs / 1000} s`;
    throw new NbosError('child-failed', message, 'Choose a smaller trace.');
  }

  /**
   * Starts a detached command that writes to the file `log`, and returns its pid. `onEnd` is called
   * with its exit status, if it ends while this process lives.
   */
  start(
    words: readonly string[],
    env: Record<string, string>,
    log: string,
    onEnd: (how: string) => void,
  ): number {
    const [node, ...program] = this.#words;
    const file = openSync(log, 'w', 0o600);
    try {
      const child = spawn(node!, [...program, ...words], {
        detached: true,
        stdio: stdioFor(words, file),
        env: environment(env),
      });
      child.once('error', (error) => onEnd(error.message));
      child.once('exit', (code, signal) => onEnd(signal ?? `exit ${code}`));
      child.unref();
      return child.pid ?? 0;
    } finally {
      closeSync(file);
    }
  }
}

/**
 * A gateway that has left root reaches its data directory through a descriptor. A child that gets
 * such a path inherits that descriptor, under the same number.
 */
function stdioFor(words: readonly string[], output: 'pipe' | number): StdioOptions {
  const held = words.flatMap((word) => OWN_DESCRIPTOR.exec(word)?.[1] ?? []).map(Number);
  return Array.from({ length: Math.max(2, ...held) + 1 }, (_, fd) => {
    if (fd === 1 || fd === 2) return output;
    return held.includes(fd) ? fd : 'ignore';
  });
}

/** The last line of a log file; '' if there is none. */
export function lastLogLine(log: string): string {
  try {
    return lastLine(readFileSync(log, 'utf8'));
  } catch {
    return '';
  }
}

function lastLine(text: string): string {
  return text.trim().split('\n').at(-1) ?? '';
}

/** This process's environment, without the NBOS_URL and token of the shell that started it. */
function environment(more: Record<string, string>): NodeJS.ProcessEnv {
  const { NBOS_URL: _url, NBOS_TOKEN: _token, NBOS_TOKEN_FILE: _file, ...env } = process.env;
  return { ...env, ...more };
}
