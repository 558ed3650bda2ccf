import { NbosError } from '../../../core/errors.ts';
import type { StateUnit } from '../../protocol/log/entries.ts';
import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { HistoryBudget } from '../../protocol/log/undo-history-budget.ts';
import {
  type HistoryCommand,
  restoreArgumentsOf,
} from '../../protocol/log/undo-history-command.ts';
import type { OtherNotebookVariables } from '../../protocol/wire/messages.ts';
import type { UndoCommandResult } from '../supervisor/events.ts';
import {
  assertVariablesSaved,
  partialRestoreTarget,
  UNIT_SELECTION_SCHEMA,
} from './partial-restore.ts';
import {
  incompleteStateRefusal,
  prepareUndoOrRestore,
  type StateChangeDependencies,
} from './prepare-undo-or-restore.ts';
import { refuseReplayedUndo, refuseUndoOfOtherClient } from './refuse-accidental-undo.ts';
import {
  describeStateGaps,
  findTarget,
  sizeText,
  type TargetState,
  targetBeforeCell,
  truncatedListText,
} from './target-state.ts';
import { statesTableText, UNDO_USAGE_TEXT } from './undo-magic-texts.ts';

/** The parts of a replica that the `%undo`, `%restore`, `%keep` and `%states` commands need. */
export interface UndoCommandDependencies extends StateChangeDependencies {
  /** See `KernelRuntime.select`. */
  select(names: readonly string[], units: readonly StateUnit[]): Promise<unknown>;
  /** The variables of the notebook that the running `%restore` names, if it names one. */
  readonly lent?: OtherNotebookVariables | undefined;
}

const NAME = /^[\p{L}_][\p{L}\p{N}_.=-]{0,63}$/u;

/**
 * Works out the output and the changes of a command such as `%undo`. The changes take effect
 * only when the caller commits the result to the log.
 */
export async function runUndoCommand(
  parts: UndoCommandDependencies,
  command: HistoryCommand,
): Promise<UndoCommandResult> {
  const { name, words } = command;
  try {
    if (words.some((word) => /^(\?\??|-h|--help)$/.test(word))) return answer(UNDO_USAGE_TEXT);
    const hasShutdownState = name !== 'keep' && parts.table.log.history.ofShutdowns.length > 0;
    if (parts.whyOff !== undefined && !hasShutdownState) throw refusal(parts.whyOff);
    if (name === 'states') return states(parts.table.log, words);
    if (name === 'keep') return await keep(parts, words);
    return await (name === 'undo' ? undo : restore)(parts, command);
  } catch (error) {
    if (!(error instanceof NbosError)) throw error;
    return { ...answer(`${error.message}\n${error.hint ?? ''}`.trim()), isRefused: true };
  }
}

function answer(text: string): UndoCommandResult {
  return { text, change: { is: 'none' } };
}

function refusal(message: string, hint?: string): NbosError {
  return new NbosError('request-refused', message, hint);
}

function states(log: KernelLogStateMachine, words: readonly string[]): UndoCommandResult {
  const [verb, name = ''] = words;
  if (verb === undefined) return answer(statesTableText(log));
  if (verb === 'clear' && words.length === 1)
    return { text: 'All earlier states are dropped.', change: { is: 'drop' } };
  if (verb !== 'drop' || words.length !== 2 || !NAME.test(name))
    throw refusal('Expected one of these:', UNDO_USAGE_TEXT);
  findTarget(log, name);
  return { text: `"${name}" is dropped.`, change: { is: 'drop', name } };
}

async function keep(
  parts: UndoCommandDependencies,
  words: readonly string[],
): Promise<UndoCommandResult> {
  const [name = ''] = words;
  if (words.length !== 1 || !NAME.test(name))
    throw refusal('Expected one name that begins with a letter, as in "%keep baseline".');
  // The replica verifies the state after this command, and before the next cell.
  await parts.saving.flush();
  const { log, historyLimits: limits } = parts.table;
  const { named } = log.history;
  const isTaken = named.some(({ label }) => label.name === name);
  const others = named.filter(({ label }) => label.name !== name && label.until === undefined);
  const room = new HistoryBudget(limits, [log.units]);
  if (
    others.length >= limits.states ||
    !others.every((state) => room.admits(log.history.tableOf(state)))
  )
    throw refusal(
      `Named states fill the history, which has room for ${limits.states} states (undoStates) and ${sizeText(limits.bytes)} (undoMb).`,
      `Drop one first, as with "%states drop ${others[0]!.label.name}".`,
    );
  const gaps = describeStateGaps(log);
  const instead = isTaken ? ', in place of the state that had this name' : '';
  const lacks =
    gaps.length === 0 ? '' : `\nIt is not saved whole: ${truncatedListText(gaps, '; ')}.`;
  const text = `Kept${instead}. "%undo ${name}" returns to this state.${lacks}`;
  return { text, change: { is: 'keep', name } };
}

async function undo(
  parts: UndoCommandDependencies,
  command: HistoryCommand,
): Promise<UndoCommandResult> {
  const words = command.words.filter((word) => word !== '--force');
  const [word, cellId] = words;
  const isBefore = word === '--before' && words.length === 2;
  if (!isBefore && (words.length > 1 || word?.startsWith('-')))
    throw refusal('Expected one of these:', UNDO_USAGE_TEXT);
  const { log } = parts.table;
  refuseReplayedUndo(log, command.name);
  if (word === undefined && log.history.head.count === 0)
    throw refusal('There is no cell to undo.');
  if (word === undefined) refuseUndoOfOtherClient(log);
  // JupyterLab's cell menu uses `--before CELL_ID`.
  const targetIn = (now: KernelLogStateMachine): TargetState =>
    isBefore
      ? targetBeforeCell(now, cellId!)
      : findTarget(now, word ?? `${now.history.head.count - 1}`);
  return (
    incompleteStateRefusal(log, command, targetIn(log)) ??
    prepareUndoOrRestore(parts, command, async () => targetIn(parts.table.log))
  );
}

async function restore(
  parts: UndoCommandDependencies,
  command: HistoryCommand,
): Promise<UndoCommandResult> {
  const given = restoreArgumentsOf(command);
  if (given === undefined) throw refusal('Expected names and a source:', UNDO_USAGE_TEXT);
  const { table, lent, ensure, select } = parts;
  const { names, source: word, isNotebook } = given;
  refuseReplayedUndo(table.log, command.name);
  if (isNotebook && lent === undefined)
    throw refusal(`The variables of ${word} have not arrived.`, 'Run the cell again.');
  if (lent?.runningCell !== undefined && !command.words.includes('--force'))
    throw refusal(
      `Nothing was restored, because ${word} is still running cell [${lent.runningCell}].`,
      'Wait for that cell, or add --force to get what was saved before it.',
    );
  const sourceNow = (): TargetState => (lent ? lentTarget(lent) : findTarget(table.log, word));
  const lagging = lent ? undefined : incompleteStateRefusal(table.log, command, sourceNow());
  if (lagging !== undefined) return lagging;
  return prepareUndoOrRestore(parts, command, async () => {
    const source = sourceNow();
    assertVariablesSaved(source, names);
    const units = [...source.units.values()].filter(({ kind }) => kind !== 'ambient');
    await ensure(units);
    return partialRestoreTarget(
      table.log,
      source,
      names,
      UNIT_SELECTION_SCHEMA.parse(await select(names, units)),
    );
  });
}

function lentTarget({ when, units, condition }: OtherNotebookVariables): TargetState {
  const byId = new Map(units.map((unit) => [unit.id, unit]));
  return { when, count: 0, isLent: true, units: byId, condition };
}
