import fs from 'node:fs';
import { promisify } from 'node:util';

/** A call of node:fs, by the name of its callback form. */
type Call = [
  name: 'open' | 'fchmod' | 'writeFile' | 'fsync' | 'close' | 'rename' | 'link' | 'rm',
  ...words: unknown[],
];

/**
 * File operations that the caller performs with `runFileOperationsSync` or `runFileOperationsAsync`. The simulator writes from
 * synchronous code, while a server must not block its event loop on a slow disk.
 */
export type FileOperationSteps = Generator<Call, void, unknown>;

export function runFileOperationsSync(steps: FileOperationSteps): void {
  for (let step = steps.next(); !step.done;) {
    const [name, ...words] = step.value;
    let result: unknown;
    try {
      result = Reflect.apply(fs[`${name}Sync`], fs, words);
    } catch (error) {
      step = steps.throw(error);
      continue;
    }
    step = steps.next(result);
  }
}

export async function runFileOperationsAsync(steps: FileOperationSteps): Promise<void> {
  for (let step = steps.next(); !step.done;) {
    const [name, ...words] = step.value;
    const call = async (): Promise<unknown> => Reflect.apply(promisify(fs[name]), fs, words);
    step = await call().then(
      (result) => steps.next(result),
      (error: unknown) => steps.throw(error),
    );
  }
}

/**
 * A file that gets its name only when it is whole. Until then its bytes are in a temporary file in
 * the same directory, which a failed step removes.
 */
export class AtomicFile {
  readonly #temporary: string;
  #fd: number | undefined;

  constructor(temporary: string) {
    this.#temporary = temporary;
  }

  /** Creates the temporary file. A `mode` applies exactly, regardless of the umask. */
  *open(mode?: number): FileOperationSteps {
    this.#fd = (yield ['open', this.#temporary, 'wx', mode ?? 0o666]) as number;
    if (mode !== undefined) yield* this.#orDiscard(['fchmod', this.#fd, mode]);
  }

  write(content: string | Uint8Array): FileOperationSteps {
    return this.#orDiscard(['writeFile', this.#fd, content]);
  }

  /** Gives the file its name. `link` fails with EEXIST where `rename` replaces another file. */
  *finish(path: string, how: { by: 'rename' | 'link'; durable: boolean }): FileOperationSteps {
    if (how.durable) yield* this.#orDiscard(['fsync', this.#fd]);
    yield* this.#orDiscard(['close', this.#takeFd()]);
    yield* this.#orDiscard([how.by, this.#temporary, path]);
    if (how.by === 'link') yield* this.discard();
  }

  /** Removes the temporary file. Safe to call at any time, and more than once. */
  *discard(): FileOperationSteps {
    try {
      if (this.#fd !== undefined) yield ['close', this.#takeFd()];
    } finally {
      yield ['rm', this.#temporary, { force: true }];
    }
  }

  #takeFd(): number | undefined {
    const fd = this.#fd;
    this.#fd = undefined;
    return fd;
  }

  *#orDiscard(call: Call): FileOperationSteps {
    try {
      yield call;
    } catch (error) {
      yield* this.discard();
      throw error;
    }
  }
}
