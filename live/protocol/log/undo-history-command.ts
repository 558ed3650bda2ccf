/**
 * A parsed `%undo`, `%restore`, `%states` or `%keep` cell. These work on the kernel's Raft log, so
 * the host's agent runs them instead of the Python process, and they get no GPU.
 */
export interface HistoryCommand {
  readonly name: 'undo' | 'restore' | 'states' | 'keep';
  readonly words: readonly string[];
}

export const HISTORY_MAGIC_PATTERN = /^%(undo|restore|states|keep)(?=$|[\s?])([^#]*)/;
/** A cheap pre-check, which works on a cell's code and on the JSON of an execute_request. */
export const HISTORY_COMMAND_PRECHECK = /%(undo|restore|states|keep)/;

/** Parses a cell that has only one such command and comments. Undefined for others. */
export function historyCommandOf(code: string): HistoryCommand | undefined {
  if (!HISTORY_COMMAND_PRECHECK.test(code)) return undefined;
  const lines = code
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'));
  const found = lines.length === 1 ? HISTORY_MAGIC_PATTERN.exec(lines[0]!) : null;
  if (found === null) return undefined;
  return { name: found[1] as HistoryCommand['name'], words: found[2]!.match(/\S+/g) ?? [] };
}

/** The arguments of `%restore NAMES from SOURCE`. */
export interface RestoreArguments {
  readonly names: readonly string[];
  /** A cell's number, a state's name or a notebook's path. */
  readonly source: string;
  readonly isNotebook: boolean;
}

/** Undefined if the command is no `%restore`, or lacks its names or its source. */
export function restoreArgumentsOf({ name, words }: HistoryCommand): RestoreArguments | undefined {
  const given = words.filter((word) => word !== '--force');
  const at = given.indexOf('from');
  const names = given
    .slice(0, at)
    .join(' ')
    .match(/[^\s,]+/g);
  const source = given
    .slice(at + 1)
    .join(' ')
    .replace(/^(["'])(.*)\1$/, '$2');
  if (name !== 'restore' || at < 1 || names === null || source === '') return undefined;
  return { names, source, isNotebook: source.endsWith('.ipynb') };
}
