import { createHash } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { NbosError } from '../../../core/errors.ts';
import { writeFileAtomically } from '../../../util/files/atomic-write.ts';
import { parseVersionedJson } from '../../../util/files/format-version.ts';

const FORMAT = 1;
const ID = /^[0-9a-f]{12}$/;
const STORED = z.object({ createdAt: z.iso.datetime(), endsAt: z.iso.datetime() });

/** The id and validity period of an invitation, as `nbos invite --list` shows them. */
export interface ListedInvitation extends z.infer<typeof STORED> {
  id: string;
}

/**
 * The list of invitations with which new hosts may join. Each invitation has its own file, because
 * `nbos invite` adds them while the gateway runs. The files do not contain the secrets.
 */
export class InvitationList {
  readonly #folder: string;

  /**
   * `keys` is the gateway's key directory. Invitations are kept in its subdirectory `invitations`.
   */
  constructor(keys: string) {
    this.#folder = join(keys, 'invitations');
  }

  /**
   * Creates the invitations directory. The gateway calls this at startup, because it could not
   * delete invitations if `nbos invite`, run as root, created the directory first.
   */
  makeFolder(): void {
    mkdirSync(this.#folder, { recursive: true, mode: 0o755 });
  }

  /** Records an invitation and returns its id. Also deletes expired invitations. */
  async add(secret: string, endsAt: number): Promise<string> {
    this.makeFolder();
    for (const each of await this.#all()) if (hasEnded(each)) await this.withdraw(each.id);
    const times = { createdAt: new Date().toISOString(), endsAt: new Date(endsAt).toISOString() };
    const id = idOf(secret);
    // World-readable, because the gateway may run as a different user than `nbos invite`.
    await writeFileAtomically(join(this.#folder, id), JSON.stringify({ v: FORMAT, ...times }), {
      mode: 0o644,
    });
    return id;
  }

  has(secret: string): boolean {
    return existsSync(join(this.#folder, idOf(secret)));
  }

  /** The invitations that are still valid, the oldest first. */
  async valid(): Promise<ListedInvitation[]> {
    const valid = (await this.#all()).filter((each) => !hasEnded(each));
    return valid.sort((a, b) => a.createdAt.localeCompare(b.createdAt));
  }

  /**
   * Deletes the invitation with this id, so that no more hosts can join with it.
   * @throws NbosError usage
   */
  async withdraw(id: string): Promise<void> {
    if (ID.test(id) && existsSync(join(this.#folder, id)))
      return rm(join(this.#folder, id), { force: true });
    throw new NbosError(
      'usage',
      `no invitation has the id ${id}`,
      'nbos invite --list shows them.',
    );
  }

  async withdrawAll(): Promise<void> {
    for (const id of await this.#ids()) await rm(join(this.#folder, id), { force: true });
  }

  async #ids(): Promise<string[]> {
    const names = existsSync(this.#folder) ? await readdir(this.#folder) : [];
    return names.filter((name) => ID.test(name));
  }

  async #all(): Promise<ListedInvitation[]> {
    const all = (await this.#ids()).map(async (id) => {
      const path = join(this.#folder, id);
      const stored = STORED.safeParse(
        parseVersionedJson(path, await readFile(path, 'utf8'), FORMAT),
      );
      if (stored.success) return { id, ...stored.data };
      throw new NbosError('file-corrupt', `${path} is no invitation`, 'Delete the file.');
    });
    return Promise.all(all);
  }
}

function hasEnded({ endsAt }: ListedInvitation): boolean {
  return Date.parse(endsAt) <= Date.now();
}

function idOf(secret: string): string {
  return createHash('sha256').update(secret).digest('hex').slice(0, 12);
}
