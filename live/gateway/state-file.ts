import { readFileSync } from 'node:fs';
import { NbosError } from '../../core/errors.ts';
import { writeWholeFile } from '../../traces/files/output.ts';
import { refuseNewer } from '../format-version.ts';

const FORMAT = 1;

/** Something that a gateway keeps for the next gateway, because no agent knows it. */
export interface StateFile<State> {
  /** undefined when the file is missing or damaged. @throws NbosError format-version */
  read(): State | undefined;
  /** Throws when the file cannot be written. */
  write(state: State): void;
}

/** As a JSON file of the given shape. `onUnusable` hears of a file that is damaged. */
export function stateFile<State>(
  path: string,
  shape: { parse(value: unknown): State },
  onUnusable: (fields: { err: unknown; path: string }) => void,
): StateFile<State> {
  return {
    read() {
      try {
        const stored: unknown = JSON.parse(readFileSync(path, 'utf8'));
        refuseNewer(path, stored, FORMAT);
        return shape.parse(stored);
      } catch (error) {
        if (error instanceof NbosError) throw error;
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') onUnusable({ err: error, path });
        return undefined;
      }
    },
    write: (state) => writeWholeFile(path, `${JSON.stringify(state)}\n`),
  };
}
