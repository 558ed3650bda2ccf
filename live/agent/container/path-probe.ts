import { spawn } from 'node:child_process';
import { constants } from 'node:fs';
import type { Socket } from 'node:net';
import { NbosError } from '../../../core/errors.ts';
import { withTimeout } from '../../../util/async/with-timeout.ts';

/**
 * Inspects paths that may lie on a file server. A call to a server that does not answer blocks its
 * thread, and Node has four threads for all files of a host. So child processes make these calls.
 */

/** A directory entry, as `lstat` describes it. */
export interface ProbedPathEntry {
  kind: 'directory' | 'link' | 'other';
  uid: number;
  /** permission bits */
  mode: number;
}

/**
 * A blocked `stat` or `readlink` process is killed after this multiple of its timeout, so that a
 * new one can try the path, which may have been remounted.
 */
const TIMEOUTS_UNTIL_KILLED = 6;
const KINDS: Readonly<Record<number, ProbedPathEntry['kind']>> = {
  [constants.S_IFDIR]: 'directory',
  [constants.S_IFLNK]: 'link',
};

/**
 * The pending output of each running command, by command line. Callers share the promise, so once a
 * blocked command has timed out, further callers fail at once.
 */
const running = new Map<string, Promise<string>>();

/**
 * Returns the type, owner and mode of each path, in order, omitting paths that are missing or
 * inaccessible.
 * @throws NbosError kernel-failed if there is no answer within `ms`
 */
export async function statPaths(paths: readonly string[], ms: number): Promise<ProbedPathEntry[]> {
  const lines = (await outputOf('stat', ['-c', '%u %f', '--', ...paths], ms)).split('\n');
  return lines.slice(0, -1).map((line) => {
    const [uid = '', hex = ''] = line.split(' ');
    const mode = Number.parseInt(hex, 16);
    return { kind: KINDS[mode & constants.S_IFMT] ?? 'other', uid: +uid, mode: mode & 0o7777 };
  });
}

/** Where a symbolic link points. @throws NbosError as entriesAt */
export async function readLinkTarget(link: string, ms: number): Promise<string> {
  return (await outputOf('readlink', ['--', link], ms)).slice(0, -1);
}

function outputOf(program: string, words: readonly string[], ms: number): Promise<string> {
  const key = [program, ...words].join('\0');
  const known = running.get(key);
  if (known !== undefined) return known;
  const path = words.at(-1);
  const env = { PATH: `${process.env['PATH'] || '/bin'}:/usr/bin:/bin` };
  const child = spawn(program, words, { env, stdio: ['ignore', 'pipe', 'ignore'] });
  const killer = setTimeout(() => child.kill('SIGKILL'), ms * TIMEOUTS_UNTIL_KILLED).unref();
  const ended = new Promise<string>((resolve, reject) => {
    const fail = (why: string): void =>
      reject(new NbosError('kernel-failed', `${path} cannot be checked with ${program}: ${why}`));
    let text = '';
    child.on('error', ({ message }) => fail(message));
    child.on('close', (_, signal) => (signal === null ? resolve(text) : fail(signal)));
    // A blocked process must not keep the agent from exiting.
    child.unref();
    (child.stdout as Socket | null)?.unref();
    child.stdout?.setEncoding('utf8').on('data', (more: string) => (text += more));
  }).finally(() => {
    clearTimeout(killer);
    running.delete(key);
  });
  const silent = (): NbosError =>
    new NbosError(
      'kernel-failed',
      `the file system of ${path} did not answer within ${ms} ms`,
      'Check its file server, and its mount on this host.',
    );
  const output = withTimeout(ended, ms, silent);
  running.set(key, output);
  return output;
}
