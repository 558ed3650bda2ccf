/**
 * A parsed `%undo`, `%states` or `%keep` cell. These commands work on the kernel's Raft log, so the
 * host's agent runs them instead of the Python process, and they get no GPU.
 */
export interface HistoryCommand {
  readonly name: 'undo' | 'states' | 'keep';
  readonly words: readonly string[];
}

export const HISTORY_MAGIC = /^%(undo|states|keep)(?=$|[\s?])([^#]*)/;
/**
 * A cheap pre-check for cells that may contain `%undo`, `%states` or `%keep`. It works on a cell's
 * code and on the unparsed JSON of an execute_request.
 */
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
