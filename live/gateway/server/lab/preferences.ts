import { createHash } from 'node:crypto';
import { mkdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../../core/errors.ts';
import { KeyedQueue } from '../../../../util/async/keyed-queue.ts';
import { writeFileAtomically } from '../../../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../../../util/files/format-version.ts';

const FORMAT = 1;
const MAX_BYTES = 2_000_000;

export const LAB_WORKSPACE_SCHEMA = z.object({
  data: z.record(z.string(), z.unknown()),
  metadata: z.looseObject({ id: z.string() }),
});
const STORED = z.object({
  settings: z.array(z.tuple([z.string(), z.string()])),
  workspaces: z.array(z.tuple([z.string(), LAB_WORKSPACE_SCHEMA])),
});

/** What one user has set in JupyterLab. Workspaces hold the layout and the recent files. */
export interface Preferences {
  /** JSON5 text, by plugin */
  settings: Map<string, string>;
  workspaces: Map<string, z.infer<typeof LAB_WORKSPACE_SCHEMA>>;
}

/**
 * One file for each user. They lie outside the workspace, because whoever can change a user's
 * settings can run script in that user's page.
 */
export class PreferenceFiles {
  readonly #folder: string;
  readonly #queue = new KeyedQueue<string>();

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** @throws NbosError file-corrupt, format-version */
  async read(user: string): Promise<Preferences> {
    const path = this.#pathOf(user);
    const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error;
    });
    if (text === undefined) return { settings: new Map(), workspaces: new Map() };
    const { data } = STORED.safeParse(parseVersionedJson(path, text, FORMAT));
    if (data === undefined)
      throw new NbosError('file-corrupt', `${path} is damaged`, 'The operator can delete it.');
    return { settings: new Map(data.settings), workspaces: new Map(data.workspaces) };
  }

  /** @throws NbosError quota, and as `read` */
  change(user: string, edit: (preferences: Preferences) => void): Promise<void> {
    return this.#queue.run(user, async () => {
      const own = await this.read(user);
      edit(own);
      const [settings, workspaces] = [[...own.settings], [...own.workspaces]];
      const text = JSON.stringify({ v: FORMAT, user, settings, workspaces });
      if (Buffer.byteLength(text) > MAX_BYTES)
        throw new NbosError(
          'quota',
          `your settings and workspaces would take more than ${MAX_BYTES / 1e6} MB`,
          'Delete workspaces that you no longer use.',
        );
      await mkdir(this.#folder, { recursive: true, mode: 0o700 });
      await writeFileAtomically(this.#pathOf(user), `${text}\n`);
    });
  }

  remove(user: string): Promise<void> {
    return this.#queue.run(user, () => rm(this.#pathOf(user), { force: true }));
  }

  #pathOf(user: string): string {
    return join(this.#folder, `${createHash('sha256').update(user).digest('hex')}.json`);
  }
}
