import { execFile, spawn } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { NbosError } from '../../../core/errors.ts';

const OUTPUT_BYTES = 16 * 1024 * 1024;

/** Runs nbos commands in child processes, so that they do not block the gateway. */
export class Program {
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
    const options = { timeout: limitMs, maxBuffer: OUTPUT_BYTES, env: environment({}) };
    return new Promise((resolve, reject) => {
      execFile(node!, [...program, ...words], options, (error, stdout, stderr) => {
        if (error === null || stdout !== '') resolve(stdout);
        else if (error.killed) {
          const message = `nbos ${words[0]} took longer than ${limitMs / 1000} s`;
          reject(new NbosError('child-failed', message, 'Choose a smaller trace.'));
        } else reject(new NbosError('child-failed', lastLine(stderr) || error.message));
      });
    });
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
        stdio: ['ignore', file, file],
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

/** The last line of a log file; '' if there is none. */
export function lastWords(log: string): string {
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
