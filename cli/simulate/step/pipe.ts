import { readSync, writeSync } from 'node:fs';
import { NbosError } from '../../../core/errors.ts';
import type { Program } from './program-policy.ts';

/** Lines to and from the program of `nbos step`. The scheduler cannot await, so they block. */

/** An answer may rank every waiting cell of a long log. */
const MAX_ANSWER_CHARS = 2 ** 24;
const READ_BYTES = 2 ** 16;
const HINT = 'Answer each step with one line of JSON.';

/** The program that reads our standard output and writes our standard input. */
export function pipedProgram(): Program {
  const input = inputLines();
  return {
    ask(question) {
      sendLine(question());
      return input.next().value;
    },
  };
}

export function sendLine(text: string): void {
  const bytes = Buffer.from(`${text}\n`);
  for (let at = 0; at < bytes.length;) at += blocking(() => writeSync(1, bytes, at));
}

function* inputLines(): Generator<string, undefined> {
  const buffer = Buffer.alloc(READ_BYTES);
  let rest = '';
  while (rest.length <= MAX_ANSWER_CHARS) {
    const count = blocking(() => readSync(0, buffer));
    if (count === 0) return;
    const lines = (rest + buffer.toString('latin1', 0, count)).split('\n');
    rest = lines.pop()!;
    yield* lines;
  }
  throw new NbosError('policy-failed', `an answer exceeds ${MAX_ANSWER_CHARS} bytes`, HINT);
}

/**
 * Retries a read or write while it fails with EAGAIN, so that a non-blocking pipe acts as blocking.
 */
function blocking(transfer: () => number): number {
  for (;;) {
    try {
      return transfer();
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== 'EAGAIN')
        throw new NbosError('policy-failed', `the pipe to the agent failed: ${code}`, HINT);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 0.2);
    }
  }
}
