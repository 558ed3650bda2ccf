import type { KernelLogStateMachine } from '../../protocol/log/kernel-log.ts';
import { pinsOf } from '../../protocol/log/reasons-to-keep-process.ts';
import { HistoryBudget } from '../../protocol/log/undo-history-budget.ts';
import { describeStateGaps, sizeText, truncatedListText } from './target-state.ts';
import type { UndoCommandDependencies } from './undo-magic-commands.ts';

/**
 * Saves the changes of earlier cells that are still unsaved, so that the next cell can be undone.
 * Returns a warning if the next cell may still not be undoable, and otherwise ''. Never rejects.
 */
export async function saveBeforeCellForUndo(
  { table, saving }: Pick<UndoCommandDependencies, 'table' | 'saving'>,
  isSaved: boolean,
): Promise<string> {
  const limits = table.historyLimits;
  if (limits.states === 0) return '';
  try {
    if (!isSaved) await saving.flush();
  } catch (error) {
    return `this cell cannot be undone, because the cells before it could not be saved (${(error as Error).message}).`;
  }
  const { history, units, stateBytes } = table.log;
  const named = history.named.map((state) => history.tableOf(state));
  if (new HistoryBudget(limits, named).admits(units)) return '';
  return `the variables take ${sizeText(stateBytes)}, and the undo history holds ${sizeText(limits.bytes)} (undoMb). A cell that changes more than that cannot be undone. "%keep NAME" keeps a state of any size.`;
}

/**
 * Returns a warning if the verification after `%keep` found a faulty variable, or could not finish
 * because of `problem`. Otherwise returns ''.
 */
export function warningAfterKeepCheck(
  log: KernelLogStateMachine,
  name: string,
  problem: string,
): string {
  if (problem !== '') return `"${name}" is kept, but ${problem}.`;
  if (!pinsOf(log).some(({ kind }) => kind === 'unverified')) return '';
  return `the state "${name}" is not saved whole: ${truncatedListText(describeStateGaps(log), '; ')}.`;
}
