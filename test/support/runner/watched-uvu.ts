/**
 * What test files get when they import uvu. uvu itself drops the error of a `before` hook, and
 * prints failures only at the end of a suite, which a file that hangs or crashes never reaches.
 */

import { type Callback, type Context, type Test, suite as uvuSuite } from 'uvu';

/** Sent to the runner as soon as a test has failed. */
export interface EarlyFailure {
  readonly failure: string;
}

function watched<T>(name: string, body: Callback<T>, tell: (text: string) => void): Callback<T> {
  return async (context) => {
    try {
      await body(context);
    } catch (error) {
      tell(`\n   FAIL  "${name}"\n    ${(error as Error)?.stack ?? error}\n`);
      throw error;
    }
  };
}

export function suite<T = Context>(title?: string, state?: T): Test<T> {
  const plain = uvuSuite(title, state);
  const send = (failure: string) => process.send?.({ failure } satisfies EarlyFailure);
  const print = (failure: string) => process.stdout.write(failure);
  const add = (name: string, body: Callback<T>) => plain(name, watched(name, body, send));
  const before = (hook: Callback<T>) => plain.before(watched('a before hook', hook, print));
  return Object.assign(add, plain, { before: Object.assign(before, plain.before) });
}

export const test: Test = suite();
