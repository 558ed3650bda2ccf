import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomicallySync } from '../../../util/files/output.ts';

const ENDING = '.json';

/**
 * A folder with one file for each entry that is not in a journal yet. Adding an entry needs no
 * lock, whereas locking the journal takes several syncs of the disk. Only the holder of the
 * journal's lock may remove entries.
 */
export class JournalInbox<Entry extends { id: string }> {
  readonly folder: string;

  constructor(folder: string) {
    this.folder = folder;
  }

  /** @throws NbosError file-unwritable */
  add(entry: Entry): void {
    writeFileAtomicallySync(this.#pathOf(entry.id), JSON.stringify(entry));
  }

  read(): Entry[] {
    const names = existsSync(this.folder) ? readdirSync(this.folder) : [];
    return names
      .filter((name) => name.endsWith(ENDING))
      .flatMap((name) => {
        try {
          return JSON.parse(readFileSync(join(this.folder, name), 'utf8')) as Entry;
        } catch {
          // A power failure can leave an empty file, which must not block later commands.
          return [];
        }
      });
  }

  remove(ids: readonly string[]): void {
    for (const id of ids) rmSync(this.#pathOf(id), { force: true });
  }

  #pathOf(id: string): string {
    return join(this.folder, encodeURIComponent(id) + ENDING);
  }
}
