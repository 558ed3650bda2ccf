import { randomInt } from 'node:crypto';
import { createServer } from 'node:net';
import { NbosError } from '../../../core/errors.ts';

/**
 * Lowest port of the range to search. The range is below the OS's ephemeral ports, so that the OS
 * does not hand out the chosen port before the caller binds it.
 */
const FIRST = 20_000;
const COUNT = 10_000;
const MAX_TRIES = 100;

/** Finds a loopback TCP port that is free right now. Rejects `port-taken` if there is none. */
export async function findFreePort(): Promise<number> {
  for (let tried = 0; tried < MAX_TRIES; tried++) {
    const port = FIRST + randomInt(COUNT);
    if (await isFree(port)) return port;
  }
  throw new NbosError(
    'port-taken',
    `none of ${MAX_TRIES} ports from ${FIRST} to ${FIRST + COUNT - 1} is free`,
    'Name a free one.',
  );
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}
