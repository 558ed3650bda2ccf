/**
 * Parses the cells `%undo`, `%states` and `%keep`. They work on the kernel's log, so the executor's
 * agent runs them in place of the Python process, and the gateway gives them no GPU.
 */
export interface HistoryCommand {
  readonly name: 'undo' | 'states' | 'keep';
  readonly words: readonly string[];
}

export const HISTORY_MAGIC = /^%(undo|states|keep)(?=$|[\s?])([^#]*)/;
/** A quick test that rules out nearly all other cells, also on the JSON text of a request. */
export const MAY_BE_COMMAND = /%(undo|states|keep)/;

/** Parses a cell that has only `%undo`, `%states` or `%keep` and comments. Undefined for others. */
export function historyCommandOf(code: string): HistoryCommand | undefined {
  if (!MAY_BE_COMMAND.test(code)) return undefined;
  const lines = code
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'));
  const found = lines.length === 1 ? HISTORY_MAGIC.exec(lines[0]!) : null;
  if (found === null) return undefined;
  return { name: found[1] as HistoryCommand['name'], words: found[2]!.match(/\S+/g) ?? [] };
}
