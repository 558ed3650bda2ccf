import { createHash, randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { succeeds } from '../../../util/async/succeeds.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import type { NotebookFingerprints } from '../../protocol/notebook/fingerprints.ts';

const VERSION = 1;

/** The version of a notebook that a client last read or saved. */
export interface LastSeenVersion {
  path: string;
  /** finds the file again after a rename */
  identity: string;
  outline: NotebookFingerprints;
  /** the file's SHA-256 then, or '' if the file had changes that the client has not seen */
  hash: string;
}

function shortHash(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 16);
}

export function newReaderId(path: string): string {
  return `${randomBytes(8).toString('hex')}-${shortHash(path)}`;
}

/** Whether a reader's id was given out for this path. Works for forgotten readers too. */
export function isReaderIdForPath(id: string, path: string): boolean {
  return id.endsWith(`-${shortHash(path)}`);
}

/**
 * Remembers what each client has seen of a notebook, in a file per reader, so that a tab still
 * merges exactly after a restart of the gateway. A record that cannot be stored or read loses no
 * cell: the merge then keeps all cells of both versions.
 */
export class LastSeenVersionStore {
  readonly #folder: string | undefined;
  readonly #maxPerUser: number;

  /** Without a `folder`, nothing is remembered. */
  constructor(folder: string | undefined, maxPerUser: number) {
    this.#folder = folder;
    this.#maxPerUser = maxPerUser;
  }

  async get(user: string, id: string): Promise<LastSeenVersion | undefined> {
    if (this.#folder === undefined) return undefined;
    const stored = await readFile(this.#pathOf(user, id), 'utf8')
      .then(JSON.parse)
      .catch(() => undefined);
    return stored?.v === VERSION ? stored : undefined;
  }

  async set(user: string, id: string, reading: LastSeenVersion): Promise<void> {
    if (this.#folder === undefined) return;
    const path = this.#pathOf(user, id);
    const store = async (): Promise<void> => {
      await mkdir(dirname(path), { recursive: true, mode: 0o700 });
      await writeFileAtomically(path, JSON.stringify({ v: VERSION, ...reading }), {
        durable: false,
      });
    };
    // An outdated record would be worse than none.
    if (!(await succeeds(store()))) await succeeds(rm(path));
    await succeeds(this.#dropOldest(dirname(path)));
  }

  #pathOf(user: string, id: string): string {
    return join(this.#folder!, shortHash(user), shortHash(id));
  }

  /** Drops a quarter at once, so that the files are rarely examined. */
  async #dropOldest(folder: string): Promise<void> {
    const paths = (await readdir(folder)).map((name) => join(folder, name));
    if (paths.length <= this.#maxPerUser) return;
    const dated = await Promise.all(
      paths.map(async (path) => ({ path, changedMs: (await stat(path)).mtimeMs })),
    );
    dated.sort((a, b) => b.changedMs - a.changedMs);
    for (const { path } of dated.slice(Math.ceil(0.75 * this.#maxPerUser)))
      await rm(path, { force: true });
  }
}
