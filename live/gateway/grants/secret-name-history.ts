import type { Logger } from 'pino';
import { z } from 'zod';
import type { LiveKernel } from '../control/kernels/kernel.ts';
import { type StateFile, stateFile } from '../state-file.ts';

const NAME = z.object({
  user: z.string(),
  name: z.string(),
  /** When the secret was removed or found missing, in ms since the epoch. */
  goneAt: z.number().optional(),
});
export const SECRET_NAMES_SCHEMA = z.object({ v: z.literal(1), names: z.array(NAME) });
type Name = z.infer<typeof NAME>;

/** The kernel fields that `noteFor` reads. */
export type KernelSecretFields = Pick<LiveKernel, 'meta' | 'notices'>;

/**
 * Which secrets users have and had, without the values. Backups hold this list, so that after a
 * restore the operator and the kernels can be told which secrets are missing.
 */
export class SecretNameHistory {
  readonly #file: StateFile<z.infer<typeof SECRET_NAMES_SCHEMA>>;
  readonly #maxGone: number;
  readonly #told = new WeakMap<KernelSecretFields, Set<string>>();
  #names: readonly Name[];

  /** `maxGone`: how many former secrets are remembered for each user */
  constructor(path: string, maxGone: number, log: Logger) {
    this.#file = stateFile(path, SECRET_NAMES_SCHEMA, (fields) =>
      log.error(fields, 'kernels cannot be told which secrets they lack'),
    );
    this.#maxGone = maxGone;
    this.#names = this.#file.read()?.names ?? [];
  }

  /** Records the secrets that exist now, and marks all other listed ones as gone. */
  update(present: readonly Name[]): void {
    const keyOf = ({ user, name }: Name): string => `${name} ${user}`;
    const keys = new Set(present.map(keyOf));
    const counts = new Map<string, number>();
    const gone = this.#names
      .filter((each) => !keys.has(keyOf(each)))
      .map((each) => ({ ...each, goneAt: each.goneAt ?? Date.now() }))
      .sort((a, b) => b.goneAt - a.goneAt)
      .filter(
        ({ user }) => counts.set(user, (counts.get(user) ?? 0) + 1).get(user)! <= this.#maxGone,
      );
    this.#write([...present.map(({ user, name }) => ({ user, name })), ...gone]);
  }

  forget(user: string): void {
    this.#write(this.#names.filter((each) => each.user !== user));
  }

  #write(names: Name[]): void {
    if (JSON.stringify(names) !== JSON.stringify(this.#names)) this.#file.write({ v: 1, names });
    this.#names = names;
  }

  /**
   * The note for a kernel's next cell about secrets that have gone since the kernel was created,
   * or ''. A kernel is told once, and again after its next sleep, when it surely lacks them.
   */
  notesFor(kernel: KernelSecretFields): string[] {
    const { userId, createdAt } = kernel.meta;
    const gone = this.#names.filter(
      ({ user, goneAt = 0 }) => goneAt > createdAt && user === userId,
    );
    if (gone.length === 0) return [];
    const { hasSlept } = kernel.notices;
    const told = this.#told.getOrInsert(kernel, new Set());
    const untold = gone.filter(({ name, goneAt }) => {
      const key = `${name} ${goneAt}`;
      const isTold = told.has(`${key} true`) || told.has(`${key} ${hasSlept}`);
      told.add(`${key} ${hasSlept}`);
      return !isTold;
    });
    const lacks = hasSlept ? 'lacks it now' : 'lacks it after any move, sleep or restart';
    return untold.map(
      ({ name }) =>
        `the secret ${name} was removed, or lost in a restore. This kernel ${lacks}. ` +
        `To set it again: nbos secret set ${name}`,
    );
  }
}
