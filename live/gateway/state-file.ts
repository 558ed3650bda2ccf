import { readFileSync } from 'node:fs';
import { NbosError } from '../../core/errors.ts';
import { assertSupportedVersion } from '../../util/files/format-version.ts';
import { writeFileAtomicallySync } from '../../util/files/output.ts';

const FORMAT = 1;

/** State that must survive a gateway restart and that no agent can report. */
export interface StateFile<State> {
  /**
   * Reads the stored state; undefined if the file is missing or damaged.
   * @throws NbosError format-version
   */
  read(): State | undefined;
  /** Throws when the file cannot be written. */
  write(state: State): void;
}

/** A StateFile stored as JSON of the given shape. Calls `onUnusable` if the file is damaged. */
export function stateFile<State>(
  path: string,
  shape: { parse(value: unknown): State },
  onUnusable: (fields: { err: unknown; path: string }) => void,
): StateFile<State> {
  return {
    read() {
      try {
        const stored: unknown = JSON.parse(readFileSync(path, 'utf8'));
        assertSupportedVersion(path, stored, FORMAT);
        return shape.parse(stored);
      } catch (error) {
        if (error instanceof NbosError) throw error;
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') onUnusable({ err: error, path });
        return undefined;
      }
    },
    write: (state) => writeFileAtomicallySync(path, `${JSON.stringify(state)}\n`),
  };
}
