import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { SITE_CHANGES, type SiteChange } from '../protocol/api/site-changes.ts';
import { type StateFile, stateFile } from './state-file.ts';
import type { User } from './users/known-users.ts';

const MAX_CHANGES = 1_000;

const STORED = z.object({
  v: z.literal(1),
  changes: z.array(
    z.object({
      at: z.number(),
      by: z.string(),
      action: z.enum(Object.keys(SITE_CHANGES) as SiteChange['action'][]),
      subject: z.string(),
      label: z.string().optional(),
      isAdmin: z.boolean().optional(),
      quota: z.record(z.string(), z.number().nullable()).optional(),
    }),
  ),
});

/** Records what administrators change about people and hosts. */
export class SiteChangeLog {
  readonly #file: StateFile<{ v: 1; changes: SiteChange[] }>;
  readonly #log: Logger;
  #changes: SiteChange[];

  constructor(folder: string, log: Logger) {
    this.#file = stateFile(join(folder, 'site-changes.json'), STORED, (fields) =>
      log.warn(fields, "administrators' earlier changes are not known"),
    );
    this.#log = log;
    this.#changes = this.#file.read()?.changes ?? [];
  }

  add(change: Omit<SiteChange, 'at'>): void {
    const at = Math.max(Date.now(), this.latestAt + 1);
    this.#changes = [...this.#changes, { at, ...change }].slice(-MAX_CHANGES);
    this.#log.info(change, 'an administrator changes the site');
    try {
      this.#file.write({ v: 1, changes: this.#changes });
    } catch (error) {
      this.#log.warn({ err: error }, "administrators' changes were not stored");
    }
  }

  /** When the latest change was, in ms since the epoch; 0 if there was none. */
  get latestAt(): number {
    return this.#changes.at(-1)?.at ?? 0;
  }

  /** Oldest first. An ordinary user sees only the changes to her own account. */
  seenBy({ id, admin }: User): SiteChange[] {
    if (admin) return this.#changes;
    const own = this.#changes.filter(
      ({ action, subject }) => SITE_CHANGES[action].of === 'user' && subject === id,
    );
    // Changes from before the user name was released are about its previous owner.
    return own.slice(own.findLastIndex(({ action }) => action === 'release-name') + 1);
  }
}
