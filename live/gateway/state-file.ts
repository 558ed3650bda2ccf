import { readFileSync } from 'node:fs';
import { writeWholeFile } from '../../traces/files/output.ts';

/** Something that a gateway keeps for the next gateway, because no agent knows it. */
export interface StateFile<State> {
  /** undefined when there is no file, or none that can be used */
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
        return shape.parse(JSON.parse(readFileSync(path, 'utf8')));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') onUnusable({ err: error, path });
        return undefined;
      }
    },
    write: (state) => writeWholeFile(path, `${JSON.stringify(state)}\n`),
  };
}
