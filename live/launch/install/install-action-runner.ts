import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { NbosError } from '../../../core/errors.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';

/** Installing packages may take minutes. */
const COMMAND_MS = 900_000;

/** Whether a command that changes nothing succeeds, as the user `uid` if that is given. */
export function commandSucceeds(words: readonly string[], uid?: number): boolean {
  const user = uid === undefined ? {} : { uid, gid: uid };
  const options = { ...user, cwd: '/', stdio: 'ignore', timeout: COMMAND_MS } as const;
  return spawnSync(words[0]!, words.slice(1), options).status === 0;
}

/** Makes an installation's changes to this machine and tells each. A dry run only tells them. */
export class InstallActionRunner {
  readonly isDryRun: boolean;
  /** A file in the format of `sha256sum`, with the files as they were written here. */
  readonly #checksums: string;
  readonly #notify: (text: string) => void;

  constructor(checksums: string, isDryRun: boolean, notify: (text: string) => void) {
    this.#checksums = checksums;
    this.isDryRun = isDryRun;
    this.#notify = notify;
  }

  /** @throws NbosError child-failed, with `hint` as its advice */
  run(words: readonly string[], hint = 'Correct that, and run this command again.'): void {
    this.#notify(`${this.isDryRun ? 'would run' : 'running'}: ${words.join(' ')}`);
    if (this.isDryRun) return;
    const options = { cwd: '/', encoding: 'utf8', timeout: COMMAND_MS } as const;
    const { status, error, stdout, stderr } = spawnSync(words[0]!, words.slice(1), options);
    if (status === 0) return;
    const said = error?.message ?? (stderr || stdout).trim();
    throw new NbosError('child-failed', `${words[0]} failed: ${said}`, hint);
  }

  /** Whether the file exists, and somebody else has written or changed it. */
  isChanged(path: string): boolean {
    return existsSync(path) && !this.#lines().includes(lineOf(path, readFileSync(path, 'utf8')));
  }

  /** Writes a file, unless it has that text or `isChanged`. Returns whether it was written. */
  async write(path: string, text: string): Promise<boolean> {
    if (this.isChanged(path)) {
      this.#notify(`keeping ${path}, which has your changes`);
      return false;
    }
    if (existsSync(path) && readFileSync(path, 'utf8') === text) return false;
    this.#notify(this.isDryRun ? `would write ${path}:\n${text}` : `writing ${path}`);
    if (this.isDryRun) return true;
    // List both versions meanwhile, so that an interrupted run does not look like a change.
    const line = lineOf(path, text);
    const others = this.#lines().filter((each) => !each.endsWith(`  ${path}`));
    await put(this.#checksums, [...this.#lines(), line, ''].join('\n'));
    await put(path, text);
    await put(this.#checksums, [...others, line, ''].join('\n'));
    return true;
  }

  /** Deletes a file that `write` made. One that somebody has changed is renamed instead. */
  remove(path: string): void {
    if (!existsSync(path)) return;
    const keep = ['mv', '--backup=numbered', path, `${path}.removed`];
    this.run(this.isChanged(path) ? keep : ['rm', path]);
  }

  #lines(): string[] {
    const text = existsSync(this.#checksums) ? readFileSync(this.#checksums, 'utf8') : '';
    return text.split('\n').filter(Boolean);
  }
}

function lineOf(path: string, text: string): string {
  return `${createHash('sha256').update(text).digest('hex')}  ${path}`;
}

function put(path: string, text: string): Promise<void> {
  mkdirSync(dirname(path), { recursive: true, mode: 0o755 });
  return writeFileAtomically(path, text, { mode: 0o644 });
}
